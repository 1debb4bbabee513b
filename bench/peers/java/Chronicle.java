import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicLong;
import net.openhft.chronicle.core.io.BackgroundResourceReleaser;
import net.openhft.chronicle.queue.ChronicleQueue;
import net.openhft.chronicle.queue.ExcerptAppender;
import net.openhft.chronicle.queue.ExcerptTailer;
import net.openhft.chronicle.wire.DocumentContext;

/** Chronicle Queue: one queue of raw bytes, with an appender for each thread. */
public final class Chronicle implements Guest.Log {
    private static final int HEADER_BYTES = 4;

    private final List<AtomicLong> written = new ArrayList<>();
    private ChronicleQueue queue;

    public static void main(String[] args) throws IOException {
        new Guest(new Chronicle()).serve();
    }

    @Override
    public int open(Guest.Args options) {
        queue = ChronicleQueue.singleBuilder(options.text("dir")).blockSize(options.number("blockSize")).build();
        written.clear();
        return HEADER_BYTES;
    }

    @Override
    public Guest.Appender appender(Guest.Args args, Load load) {
        ExcerptAppender appender = queue.createAppender();
        try (DocumentContext first = appender.writingDocument()) {
            first.rollbackOnClose(); // only makes the file
        }
        appender.singleThreadedCheckReset(); // the load has another thread
        AtomicLong bytes = new AtomicLong();
        written.add(bytes);
        return (n, unused, body) -> {
            try (DocumentContext document = appender.writingDocument()) {
                document.wire().bytes().write(body);
            }
            load.done(n, null);
            bytes.lazySet(bytes.get() + HEADER_BYTES + body.length);
        };
    }

    @Override
    public void count(Guest.Args counts) {
        counts.set("bytes", written.stream().mapToLong(AtomicLong::get).sum());
    }

    @Override
    public void close() {
        queue.close();
        BackgroundResourceReleaser.releasePendingResources();
    }

    @Override
    public void read(Guest.Args options, Guest to) throws IOException {
        open(options);
        ExcerptTailer tailer = queue.createTailer();
        while (true) {
            try (DocumentContext document = tailer.readingDocument()) {
                if (!document.isPresent()) {
                    return;
                }
                byte[] body = new byte[(int) document.wire().bytes().readRemaining()];
                document.wire().bytes().read(body);
                to.record(Guest.SCAN, document.index(), body);
            }
        }
    }
}
