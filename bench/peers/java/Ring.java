import java.io.IOException;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.VarHandle;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.nio.channels.FileChannel;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;

/** The memory that a thread shares with rmqbench. The Go package internal/lab/ring explains the fields. */
final class Ring {
    // Offsets in the header.
    static final int BASE = 0, END = 8, PLANNED = 16, SENT = 64, DONE = 72, MAKE_NANOS = 80;
    static final int DELAYED = -1;

    private static final int HEADER_BYTES = 128, SLOT_BYTES = 32;
    private static final VarHandle LONGS = MethodHandles.byteBufferViewVarHandle(long[].class, ByteOrder.nativeOrder());

    private final ByteBuffer memory;
    private final int slots;

    Ring(String path) throws IOException {
        try (FileChannel file = FileChannel.open(Path.of(path), StandardOpenOption.READ, StandardOpenOption.WRITE)) {
            memory = file.map(FileChannel.MapMode.READ_WRITE, 0, file.size()).order(ByteOrder.nativeOrder());
        }
        slots = (memory.capacity() - HEADER_BYTES) / SLOT_BYTES;
        for (int n = 0; n < slots; n++) {
            setAcked(n, 0); // takes the page faults before the load
        }
    }

    long get(int offset) { return (long) LONGS.getAcquire(memory, offset); }

    void set(int offset, long value) { LONGS.setRelease(memory, offset, value); }

    long due(long n) { return memory.getLong(slot(n)); }

    /** Valid until setSent. */
    int size(long n) { return (int) memory.getLong(slot(n) + 8); }

    void setSent(long n, long time) { memory.putLong(slot(n) + 8, time); }

    void setAcked(long n, long time) { set(slot(n) + 16, time); }

    int queue(long n) { return memory.getInt(slot(n) + 24); }

    void setLate(long n, int nanos) { memory.putInt(slot(n) + 28, nanos); }

    private int slot(long n) { return HEADER_BYTES + (int) (n & (slots - 1)) * SLOT_BYTES; }
}
