import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedOutputStream;
import java.io.BufferedReader;
import java.io.DataOutputStream;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.URLDecoder;
import java.net.URLEncoder;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;

/** Runs a log for rmqbench. The Go package internal/lab/guest explains the requests and the methods of a log. */
final class Guest {
    static final int SCAN = -1;
    private static final int END = -2;
    private static final String PROTOCOL = "1";

    interface Log {
        /** Returns about how many bytes a record adds to its body. */
        int open(Args options) throws Exception;

        Appender appender(Args args, Load load);

        void count(Args counts);

        void close() throws Exception;

        void read(Args options, Guest to) throws Exception;
    }

    interface Appender {
        void append(long n, int queue, byte[] body);
    }

    /** The values of a request or a response. */
    record Args(Map<String, String> values) {
        static Args parse(String line) {
            Args args = new Args(new HashMap<>());
            for (String pair : line.split("&")) {
                String[] parts = pair.split("=", 2);
                args.set(parts[0], URLDecoder.decode(parts[1], UTF_8));
            }
            return args;
        }

        String text(String key) { return values.get(key); }

        long number(String key) { return Long.parseLong(text(key)); }

        boolean is(String key) { return "true".equals(text(key)); }

        void set(String key, Object value) { values.put(key, value.toString()); }

        String line() {
            StringJoiner line = new StringJoiner("&", "", "\n");
            values.forEach((key, value) -> line.add(key + "=" + URLEncoder.encode(value, UTF_8)));
            return line.toString();
        }
    }

    private final Log log;
    private final List<Load> loads = new ArrayList<>();
    private final DataOutputStream out;

    Guest(Log log) throws IOException {
        this.log = log;
        out = new DataOutputStream(new BufferedOutputStream(new FileOutputStream("/proc/self/fd/3"), 64 << 10));
    }

    /** Responds to requests until standard input ends, and exits. */
    void serve() throws IOException {
        Thread.setDefaultUncaughtExceptionHandler((thread, e) -> {
            System.err.println(thread.getName() + ": " + e);
            Runtime.getRuntime().halt(1);
        });
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line; (line = in.readLine()) != null; ) {
            Args response = new Args(new HashMap<>());
            try {
                handle(Args.parse(line), response);
            } catch (Exception e) {
                response.set("error", e);
            }
            out.writeBytes(response.line());
            out.flush();
        }
        System.exit(0);
    }

    private void handle(Args request, Args response) throws Exception {
        switch (request.text("do")) {
            case "open" -> {
                response.set("protocol", PROTOCOL);
                response.set("sizes", "vary");
                response.set("overhead", log.open(request));
            }
            case "load" -> {
                Load load = new Load(request, log);
                loads.add(load);
                load.start();
            }
            case "count" -> {
                log.count(response);
                loads.stream().filter(load -> load.failure != null).forEach(load -> response.set("failure", load.failure));
            }
            case "close" -> {
                for (Load load : loads) {
                    load.end();
                }
                loads.clear();
                log.close();
                System.gc(); // unmaps the rings, and spares the next load the garbage of this one
            }
            case "read" -> {
                try {
                    log.read(request, this);
                } finally {
                    record(END, 0, new byte[0]);
                }
            }
            default -> throw new IllegalArgumentException("unknown request");
        }
    }

    void record(int queue, long offset, byte[] body) throws IOException {
        out.writeInt(queue);
        out.writeLong(offset);
        out.writeInt(body.length);
        out.write(body);
    }
}
