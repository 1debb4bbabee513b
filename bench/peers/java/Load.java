import java.io.IOException;
import java.lang.management.ManagementFactory;
import java.lang.management.ThreadMXBean;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;

/** Makes the load of one ring. It is the twin of internal/lab/guest/thread.go. System.nanoTime is CLOCK_MONOTONIC. */
final class Load extends Thread {
    private static final int MAX_VECTOR = 256, VECTOR_BYTES = 1 << 20, SAMPLED_SENDS = 16;
    private static final long MAX_SLEEP = 50_000, COUNT_EVERY = 1_000_000;
    private static final ThreadMXBean CPU = ManagementFactory.getThreadMXBean();

    volatile String failure;

    private final Ring ring;
    private final Guest.Appender appender;
    private final Bodies bodies;
    private final SizedBodies sized; // null unless sizes vary
    private final ByteBuffer[] vector;
    private final long thread, threads, window;
    private final boolean paced;
    private final AtomicLong completed = new AtomicLong();
    private volatile boolean idle, ended;

    private long base, sent, vectors;
    private boolean dense;
    private long otherCpu; // before the load, and in the log
    private long busy, full, counted; // when the thread last left the log, found the window full, and published its CPU time

    Load(Guest.Args load, Guest.Log log) throws IOException {
        super("load");
        ring = new Ring(load.text("ring"));
        bodies = new Bodies(load);
        sized = load.number("pieces") == 0 ? new SizedBodies(load) : null;
        thread = load.number("thread");
        threads = load.number("threads");
        window = load.number("window");
        paced = load.is("paced");
        vector = new ByteBuffer[Math.min(MAX_VECTOR, Math.max(1, VECTOR_BYTES / bodies.size))];
        Arrays.setAll(vector, i -> ByteBuffer.allocate(bodies.size));
        appender = log.appender(load, this);
    }

    long seq(long n) { return n * threads + thread; }

    /** Completes a message, from any thread. error is null for an acknowledgement. */
    void done(long n, String error) {
        long now = System.nanoTime();
        if (error != null) {
            failure = error;
            now = -now;
        }
        ring.setAcked(n, now);
        completed.incrementAndGet();
        if (idle) {
            idle = false;
            LockSupport.unpark(this);
        }
    }

    void end() throws InterruptedException {
        ended = true;
        LockSupport.unpark(this);
        join();
    }

    @Override
    public void run() {
        exactTimers();
        while (!ended && (base == 0 || System.nanoTime() < base)) {
            LockSupport.parkNanos(MAX_SLEEP);
            base = ring.get(Ring.BASE);
        }
        dense = ring.due(MAX_VECTOR) / MAX_VECTOR < MAX_SLEEP;
        otherCpu = CPU.getCurrentThreadCpuTime();
        // The steps are methods, so that their compiled code serves the next load too.
        boolean more = true;
        while (more && !ended) {
            long now = System.nanoTime();
            long end = ring.get(Ring.END);
            more = paced ? !planned() || due(sent) < end : now < end;
            if (more && paced) {
                stepOpen(now, end);
            } else if (more) {
                stepClosed(now);
            }
        }
        ring.set(Ring.DONE, 1);
    }

    private static void exactTimers() {
        try {
            Path id = Files.readSymbolicLink(Path.of("/proc/thread-self")).getFileName();
            Files.writeString(Path.of("/proc/" + id + "/timerslack_ns"), "1");
        } catch (IOException e) {
            // Sleeps are coarser then, which shows in the pacing error of the result.
        }
    }

    private boolean planned() { return sent < ring.get(Ring.PLANNED); }

    private long due(long n) { return base + ring.due(n); }

    private long free() { return window - sent + completed.get(); }

    private int room() { return (int) Math.min(Math.min(free(), vector.length), ring.get(Ring.PLANNED) - sent); }

    private void stepClosed(long now) {
        if (free() == 0) {
            idle = true;
            if (free() == 0) {
                LockSupport.park();
            }
            return;
        }
        int n = room();
        if (n == 0) {
            LockSupport.parkNanos(MAX_SLEEP); // for rmqbench, so it counts as time of the generator
        }
        build(n, now);
        ring.set(Ring.MAKE_NANOS, ring.get(Ring.MAKE_NANOS) + System.nanoTime() - now);
        send(n);
    }

    private void stepOpen(long now, long end) {
        if (free() == 0) {
            full = now;
        }
        int n = 0;
        for (int room = room(); n < room && due(sent + n) <= Math.min(now, end - 1); n++) {
            long due = due(sent + n);
            ring.setLate(sent + n, due <= full ? Ring.DELAYED : (int) Math.min(now - Math.max(due, busy), Integer.MAX_VALUE));
        }
        if (n > 0) {
            build(n, now);
            sendSampled(n);
            busy = System.nanoTime();
            return;
        }

        if (now - counted > COUNT_EVERY) {
            counted = now;
            ring.set(Ring.MAKE_NANOS, CPU.getCurrentThreadCpuTime() - otherCpu);
        }
        long wait = planned() ? due(sent) - now : 0;
        LockSupport.parkNanos(dense || wait <= 0 ? MAX_SLEEP : Math.min(MAX_SLEEP, wait));
    }

    private void build(int n, long now) {
        for (int i = 0; i < n; i++) {
            long due = paced ? due(sent + i) : now;
            if (sized == null) {
                bodies.fill(vector[i], seq(sent + i), due);
            } else {
                vector[i] = sized.make(ring.size(sent + i), seq(sent + i), due);
            }
            ring.setSent(sent + i, now);
        }
        ring.set(Ring.SENT, sent + n);
    }

    private void send(int n) {
        for (int i = 0; i < n; i++, sent++) {
            try {
                appender.append(sent, ring.queue(sent), vector[i].array());
            } catch (RuntimeException e) {
                done(sent, e.toString());
            }
        }
    }

    private void sendSampled(int n) {
        boolean sampled = ++vectors % SAMPLED_SENDS == 0;
        long before = sampled ? CPU.getCurrentThreadCpuTime() : 0;
        send(n);
        if (sampled) {
            otherCpu += SAMPLED_SENDS * (CPU.getCurrentThreadCpuTime() - before);
        }
    }
}
