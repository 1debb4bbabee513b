import java.nio.ByteBuffer;
import java.util.Base64;
import java.util.zip.CRC32;

/** Makes the bodies of the Go type ledger.Payload, which has the layout. */
final class Bodies {
    private static final int HEADER_BYTES = 32, PAD_STEP = 64;
    private static final long MIX = 0x9E3779B97F4A7C15L;

    final long run;
    final int size;
    private final int random;
    private final byte[] pad;
    private final int[] sums;

    Bodies(Guest.Args load) {
        run = load.number("run");
        size = (int) load.number("size");
        random = (int) load.number("random");
        pad = Base64.getUrlDecoder().decode(load.text("pad"));
        sums = new int[(int) load.number("pieces")];
        byte[] filler = new byte[size - HEADER_BYTES];
        for (int i = 0; i < sums.length; i++) {
            System.arraycopy(pad, i * PAD_STEP, filler, 0, random);
            CRC32 sum = new CRC32();
            sum.update(filler);
            sums[i] = (int) sum.getValue();
        }
    }

    void fill(ByteBuffer body, long seq, long due) {
        int piece = (int) (seq * MIX >>> 32) & (sums.length - 1);
        System.arraycopy(pad, piece * PAD_STEP, body.array(), HEADER_BYTES, random);
        putHeader(body, run, seq, due, sums[piece]);
    }

    static void putHeader(ByteBuffer body, long run, long seq, long due, int fillerSum) {
        int size = body.capacity();
        long hash = mix(mix(mix(size, due), run), seq);
        body.putLong(0, due).putLong(8, run).putLong(16, seq).putInt(24, size);
        body.putInt(28, fillerSum ^ (int) (hash ^ hash >>> 29));
    }

    static long mix(long hash, long field) {
        hash = (hash ^ field) * MIX;
        return hash ^ hash >>> 32;
    }
}
