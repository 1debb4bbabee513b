import java.lang.reflect.Field;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.LitePushConsumer;
import org.apache.rocketmq.client.apis.consumer.LiteSimpleConsumer;
import org.apache.rocketmq.client.apis.consumer.MessageListener;
import org.apache.rocketmq.client.apis.consumer.OffsetOption;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.message.Message;
import org.apache.rocketmq.client.apis.message.MessageBuilder;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;
import org.apache.rocketmq.client.apis.producer.SendReceipt;
import org.apache.rocketmq.client.apis.producer.Transaction;
import org.apache.rocketmq.client.apis.producer.TransactionResolution;

/** Does what the lines of its input say, see five_test.go. Arguments: the endpoints, and the topic of transactions. */
public final class Client {
    private static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();
    private static final Map<String, SimpleConsumer> CONSUMERS = new HashMap<>();
    private static final Map<String, LitePushConsumer> LITES = new HashMap<>();
    private static final Map<String, AutoCloseable> ALL = new HashMap<>();
    private static final Map<String, MessageView> MESSAGES = new ConcurrentHashMap<>();
    private static final AtomicLong FLOODED = new AtomicLong();
    private static final AtomicLong RECEIVES = new AtomicLong();
    private static volatile Exception floodFailure;
    private static ClientConfiguration to;
    private static Producer producer;

    private Client() {
    }

    public static void main(String[] args) throws Exception {
        to = ClientConfiguration.newBuilder().setEndpoints(args[0]).setNamespace(System.getenv().getOrDefault("NAMESPACE", "")).build();
        producer = PROVIDER.newProducerBuilder().setClientConfiguration(to).setTopics(args[1])
            .setTransactionChecker(m -> body(m).startsWith("commit") ? TransactionResolution.COMMIT : TransactionResolution.ROLLBACK).build();
        say("ok");
        Scanner in = new Scanner(System.in);
        while (in.hasNextLine()) {
            Map<String, String> a = new HashMap<>();
            String[] words = in.nextLine().split(" ");
            for (int i = 1; i < words.length; i++) {
                String[] kv = words[i].split("=", 2);
                a.put(kv[0], kv[1]);
            }
            try {
                say("ok" + run(words[0], a));
            } catch (Exception e) {
                say("error " + e);
            }
        }
        System.exit(0); // a push consumer takes 20 s to close, until its last request has ended
    }

    private static synchronized void say(String line) {
        System.out.println(line.replace('\n', ' '));
    }

    private static String body(MessageView m) {
        return StandardCharsets.UTF_8.decode(m.getBody()).toString();
    }

    private static String run(String what, Map<String, String> a) throws Exception {
        switch (what) {
            case "send":
                SendReceipt sent = producer.send(message(a));
                return " recall=" + sent.getRecallHandle();
            case "flood":
                for (int i = 0; i < Integer.parseInt(a.get("threads")); i++) {
                    new Thread(() -> flood(a)).start();
                }
                return "";
            case "flooded":
                if (floodFailure != null) {
                    throw floodFailure;
                }
                return " sent=" + FLOODED.get();
            case "transact":
                Transaction tx = producer.beginTransaction();
                producer.send(message(a), tx);
                if (a.get("end").equals("commit")) {
                    tx.commit();
                } else if (a.get("end").equals("rollback")) {
                    tx.rollback();
                }
                return "";
            case "recall":
                producer.recallMessage(a.get("topic"), a.get("handle"));
                return "";
            case "simple":
                SimpleConsumer c = PROVIDER.newSimpleConsumerBuilder().setClientConfiguration(to).setConsumerGroup(a.get("group"))
                    .setAwaitDuration(Duration.ofSeconds(5)).setSubscriptionExpressions(subscription(a)).build();
                CONSUMERS.put(a.get("group"), c);
                ALL.put(a.get("group"), c);
                return "";
            case "push":
                ALL.put(a.get("group"), PROVIDER.newPushConsumerBuilder().setClientConfiguration(to).setConsumerGroup(a.get("group"))
                    .setSubscriptionExpressions(subscription(a)).setMessageListener(listener(a.get("group"))).build());
                return "";
            case "watch":
                countReceives(ALL.get(a.get("group")));
                return "";
            case "watched":
                return " receives=" + RECEIVES.get();
            case "lite":
                LitePushConsumer lite = PROVIDER.newLitePushConsumerBuilder().setClientConfiguration(to).setConsumerGroup(a.get("of"))
                    .bindTopic(a.get("topic")).setMessageListener(listener(a.get("group"))).build();
                LITES.put(a.get("group"), lite);
                return "";
            case "subscribe":
                LITES.get(a.get("group")).subscribeLite(a.get("lite"), a.containsKey("tail") ? OffsetOption.ofTailN(Long.parseLong(a.get("tail"))) : null);
                return "";
            case "unsubscribe":
                LITES.get(a.get("group")).unsubscribeLite(a.get("lite"));
                return "";
            case "subscribed":
                return " lite=" + String.join(",", LITES.get(a.get("group")).getLiteTopicSet());
            case "liteSimple":
                try (LiteSimpleConsumer once = PROVIDER.newLiteSimpleConsumerBuilder().setClientConfiguration(to).setConsumerGroup(a.get("group"))
                    .bindTopic(a.get("topic")).setAwaitDuration(Duration.ofSeconds(15)).build()) {
                    once.subscribeLite(a.get("lite"));
                    for (MessageView m : once.receive(16, Duration.ofSeconds(30))) {
                        got(a.get("group"), m);
                        once.ack(m);
                    }
                }
                return "";
            case "receive":
                List<MessageView> all = CONSUMERS.get(a.get("group")).receive(16, Duration.ofSeconds(Long.parseLong(a.get("invisible"))));
                for (MessageView m : all) {
                    got(a.get("group"), m);
                }
                return "";
            case "ack":
                CONSUMERS.get(a.get("group")).ack(MESSAGES.get(a.get("message")));
                return "";
            case "hide":
                CONSUMERS.get(a.get("group")).changeInvisibleDuration(MESSAGES.get(a.get("message")), Duration.ofSeconds(Long.parseLong(a.get("invisible"))));
                return "";
            case "close":
                ALL.remove(a.get("group")).close();
                return "";
            default:
                throw new IllegalArgumentException(what);
        }
    }

    /** Sends one message after the other, until the program ends or a send fails. */
    private static void flood(Map<String, String> a) {
        try {
            while (true) {
                producer.send(message(a));
                FLOODED.incrementAndGet();
            }
        } catch (Exception e) {
            floodFailure = e;
        }
    }

    /** Adds the requests of a push consumer to RECEIVES. Its own count is private, and it clears that for its log once a minute. */
    private static void countReceives(Object consumer) throws ReflectiveOperationException {
        Field field = consumer.getClass().getDeclaredField("receptionTimes");
        field.setAccessible(true);
        AtomicLong count = (AtomicLong) field.get(consumer);
        Executors.newSingleThreadScheduledExecutor().scheduleAtFixedRate(() -> RECEIVES.addAndGet(count.getAndSet(0)), 0, 200, TimeUnit.MILLISECONDS);
    }

    private static MessageListener listener(String group) {
        return m -> {
            got(group, m);
            return body(m).startsWith("bad") ? ConsumeResult.FAILURE : ConsumeResult.SUCCESS;
        };
    }

    private static Map<String, FilterExpression> subscription(Map<String, String> a) {
        return Collections.singletonMap(a.get("topic"), new FilterExpression(a.getOrDefault("tag", "*")));
    }

    private static Message message(Map<String, String> a) {
        MessageBuilder m = PROVIDER.newMessageBuilder().setTopic(a.get("topic")).setBody(a.get("body").getBytes(StandardCharsets.UTF_8));
        if (a.containsKey("tag")) {
            m.setTag(a.get("tag"));
        }
        if (a.containsKey("key")) {
            m.setKeys(a.get("key"));
        }
        if (a.containsKey("property")) {
            m.addProperty("property", a.get("property"));
        }
        if (a.containsKey("order")) {
            m.setMessageGroup(a.get("order"));
        }
        if (a.containsKey("lite")) {
            m.setLiteTopic(a.get("lite"));
        }
        if (a.containsKey("priority")) {
            m.setPriority(Integer.parseInt(a.get("priority")));
        }
        if (a.containsKey("delay")) {
            m.setDeliveryTimestamp(System.currentTimeMillis() + Long.parseLong(a.get("delay")));
        }
        return m.build();
    }

    private static void got(String group, MessageView m) {
        String name = String.valueOf(System.identityHashCode(m));
        MESSAGES.put(name, m);
        say("got group=" + group + " body=" + body(m) + " attempt=" + m.getDeliveryAttempt() + " message=" + name + " tag=" + m.getTag().orElse("")
            + " key=" + String.join(",", m.getKeys()) + " property=" + m.getProperties().getOrDefault("property", "")
            + " priority=" + m.getPriority().orElse(-1));
    }
}
