import java.nio.ByteBuffer;
import java.util.Base64;
import java.util.zip.CRC32;

/** Makes the bodies of the Go type ledger.Sized, which has the layout. Logs take whole arrays, so each body is a new one. */
final class SizedBodies {
    private static final int HEADER_BYTES = 32, SHORT_HEADER_BYTES = 8, SHORT_HASH_BITS = 24, PAD_STEP = 64, PIECES = 1024;

    private final long run;
    private final double entropy;
    private final byte[] pad;
    private final CRC32 crc = new CRC32();

    SizedBodies(Guest.Args load) {
        run = load.number("run");
        entropy = (double) load.number("random") / load.number("size");
        pad = Base64.getUrlDecoder().decode(load.text("pad"));
    }

    ByteBuffer make(int size, long seq, long due) {
        ByteBuffer body = ByteBuffer.allocate(size);
        int header = size < HEADER_BYTES ? SHORT_HEADER_BYTES : HEADER_BYTES;
        int piece = (int) Bodies.mix(0, seq) & (PIECES - 1);
        System.arraycopy(pad, piece * PAD_STEP, body.array(), header, (int) Math.round((size - header) * entropy));
        crc.reset();
        crc.update(body.array(), header, size - header);
        if (header == HEADER_BYTES) {
            Bodies.putHeader(body, run, seq, due, (int) crc.getValue());
            return body;
        }
        long hash = Bodies.mix(Bodies.mix(Bodies.mix(run, seq), size), crc.getValue());
        return body.putLong(0, seq << SHORT_HASH_BITS | hash >>> (64 - SHORT_HASH_BITS));
    }
}
