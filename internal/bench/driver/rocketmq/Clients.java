import static java.nio.charset.StandardCharsets.ISO_8859_1;

import com.alibaba.fastjson2.JSON;
import com.alibaba.fastjson2.JSONObject;
import java.io.BufferedReader;
import java.io.Closeable;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Consumer;

/**
 * Runs Apache's producers and push consumers for rmqbench. The arguments are a port and the class of a {@link Library}.
 * Each connection to the port carries the requests open, make, send, follow and close of package exec. The JVM outlives
 * the connections, so that it stays warm.
 */
public class Clients {
    /** One of Apache's client libraries. */
    interface Library {
        /** A stall must count as latency. Nor does a producer retry: the audit would blame a duplicate on the broker. */
        int TIMEOUT_MILLIS = 30_000;

        /** Starts a producer, which may also send to other topics than this one. */
        Sender producer(String address, String topic) throws Exception;

        /** Starts a push consumer. queues maps each topic to the numbers of its queues; take is called concurrently. */
        Closeable consumer(String address, String group, JSONObject queues, Consumer<byte[]> take) throws Exception;
    }

    /** A producer that many threads share. */
    interface Sender extends Closeable {
        /** Returns once the broker has acknowledged the message. */
        void send(String topic, byte[] body) throws Exception;
    }

    private final Library library;
    private final BlockingQueue<String> responses = new LinkedBlockingQueue<>();
    private final Map<String, ExecutorService> senders = new HashMap<>(); // a thread for each synchronous producer
    private final Set<String> topics = new HashSet<>();
    private String address;
    private Sender producer;
    private Closeable consumer;

    private Clients(Library library) {
        this.library = library;
    }

    public static void main(String[] args) throws IOException, ReflectiveOperationException {
        var library = (Library) Class.forName(args[1]).getDeclaredConstructor().newInstance();
        try (var listener = new ServerSocket(Integer.parseInt(args[0]), 1024, InetAddress.getLoopbackAddress())) {
            System.out.println("boot success");
            while (true) {
                Socket socket = listener.accept();
                socket.setTcpNoDelay(true);
                new Thread(() -> new Clients(library).serve(socket)).start();
            }
        }
    }

    private void serve(Socket socket) {
        var writer = new Thread(() -> respond(socket));
        writer.start();
        try (socket) {
            var in = new BufferedReader(new InputStreamReader(socket.getInputStream(), ISO_8859_1), 1 << 16);
            try {
                for (String line; (line = in.readLine()) != null && !line.equals("close"); ) {
                    handle(line.split(" "));
                }
            } finally {
                shutdown(); // before the socket closes, which lets the next measurement begin
            }
        } catch (IOException e) {
            e.printStackTrace();
        } finally {
            writer.interrupt();
        }
    }

    /** Writes all waiting responses with one system call. */
    private void respond(Socket socket) {
        try {
            for (var lines = new ArrayList<String>(); ; lines.clear()) {
                lines.add(responses.take());
                responses.drainTo(lines);
                lines.add("");
                socket.getOutputStream().write(String.join("\n", lines).getBytes(ISO_8859_1));
            }
        } catch (IOException | InterruptedException e) {
            // The connection has ended.
        }
    }

    private void handle(String[] words) {
        try {
            switch (words[0]) {
                case "open" -> open(JSON.parseObject(words[1]).getString("address"));
                case "make" -> make(words[1]);
                case "send" -> sender(words[2], words[3]).execute(() -> send(words[1], words[3], words[5]));
                case "follow" -> follow(words[1], JSON.parseObject(words[2]));
                default -> responses.add("error unknown request " + words[0]);
            }
        } catch (Exception e) {
            responses.add("error " + oneLine(e));
        }
    }

    private void open(String address) {
        this.address = address;
        responses.add("ready {}");
    }

    /** Starts the producer. The topic must exist. */
    private void make(String topic) throws Exception {
        if (producer == null) {
            producer = library.producer(address, topic);
        }
        responses.add("made");
    }

    /** The first message of a topic goes alone. Otherwise every thread would look the route up, one after the other. */
    private Executor sender(String lane, String topic) {
        if (topics.add(topic)) {
            return Runnable::run;
        }
        return senders.computeIfAbsent(lane, unused -> Executors.newSingleThreadExecutor());
    }

    private void send(String id, String topic, String body) {
        try {
            producer.send(topic, Base64.getDecoder().decode(body));
            responses.add("ack " + id);
        } catch (Exception e) {
            responses.add("fail " + id + " " + oneLine(e));
        }
    }

    private void follow(String group, JSONObject queues) throws Exception {
        consumer = library.consumer(address, group, queues, body -> responses.add("body " + Base64.getEncoder().encodeToString(body)));
    }

    /** Describes an exception by its first cause, which the outer ones often leave out. */
    private static String oneLine(Throwable e) {
        return e.getCause() != null ? oneLine(e.getCause()) : e.toString().replace('\n', ' ');
    }

    private void shutdown() throws IOException {
        senders.values().forEach(ExecutorService::shutdownNow);
        if (producer != null) {
            producer.close();
        }
        if (consumer != null) {
            consumer.close();
        }
    }
}
