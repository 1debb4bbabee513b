import java.io.DataInputStream;
import java.io.FileInputStream;
import java.io.FileOutputStream;
import java.io.IOException;

/** A file of bodies, to test the load in Java without any library. */
public final class Plain implements Guest.Log {
    private FileOutputStream file;

    public static void main(String[] args) throws IOException { new Guest(new Plain()).serve(); }

    public int open(Guest.Args options) throws IOException {
        file = new FileOutputStream(options.text("dir") + "/log", true);
        return 0;
    }

    public Guest.Appender appender(Guest.Args args, Load load) {
        return (n, queue, body) -> {
            try {
                file.write(body);
                load.done(n, null);
            } catch (IOException e) {
                load.done(n, e.toString());
            }
        };
    }

    public void count(Guest.Args counts) { }

    public void close() throws IOException { file.close(); }

    public void read(Guest.Args options, Guest to) throws IOException {
        byte[] body = new byte[(int) options.number("size")];
        try (DataInputStream in = new DataInputStream(new FileInputStream(options.text("dir") + "/log"))) {
            for (long n = 0; in.readNBytes(body, 0, body.length) == body.length; n++) {
                to.record(Guest.SCAN, n, body);
            }
        }
    }
}
