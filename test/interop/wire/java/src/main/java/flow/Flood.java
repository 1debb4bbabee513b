package flow;

import java.util.Random;
import java.util.Scanner;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;

/**
 * Sends with many threads of one unmodified producer: Flood NAMESRV WARM_UP_TOPIC. It prints "STARTED" after the
 * warm-up, and ends with its input.
 *
 * <p>A line of input, "TOPIC THREADS COUNT BODY_BYTES PAUSE_MS", starts threads that each send COUNT messages, one after
 * the other. The output is "ACK millis status topic" or "ERR millis topic why" for each.
 */
public final class Flood {
    private Flood() {
    }

    public static void main(String[] args) throws Exception {
        DefaultMQProducer producer = new DefaultMQProducer("Flooders");
        producer.setNamesrvAddr(args[0]);
        producer.setCompressMsgBodyOverHowmuch(Integer.MAX_VALUE); // the broker shall get BODY_BYTES
        producer.start();
        warmUp(producer, args[1]);
        System.out.println("STARTED");
        Scanner in = new Scanner(System.in);
        while (in.hasNext()) {
            String topic = in.next();
            int threads = in.nextInt();
            int count = in.nextInt();
            byte[] body = new byte[in.nextInt()];
            long pause = in.nextLong();
            new Random(1).nextBytes(body);
            for (int i = 0; i < threads; i++) {
                new Thread(() -> send(producer, topic, count, body, pause)).start();
            }
        }
        System.exit(0);
    }

    /** A first send loads classes and connects, which outlasts its timeout on a busy machine. */
    private static void warmUp(DefaultMQProducer producer, String topic) throws InterruptedException {
        for (int sent = 0; sent < 50; ) {
            try {
                producer.send(new Message(topic, new byte[1]));
                sent++;
            } catch (Exception e) {
                e.printStackTrace();
                Thread.sleep(100);
            }
        }
    }

    private static void send(DefaultMQProducer producer, String topic, int count, byte[] body, long pause) {
        for (int i = 0; i < count; i++) {
            long begin = System.currentTimeMillis();
            try {
                Object status = producer.send(new Message(topic, body)).getSendStatus();
                System.out.println("ACK " + (System.currentTimeMillis() - begin) + " " + status + " " + topic);
                Thread.sleep(pause);
            } catch (Exception e) {
                System.out.println("ERR " + (System.currentTimeMillis() - begin) + " " + topic + " " + (e + " " + e.getCause()).replace('\n', ' '));
            }
        }
    }
}
