package flow;

import java.util.List;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.selector.SelectMessageQueueByHash;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/**
 * Sends and consumes with default settings until it is killed: Steady NAMESRV TOPIC.
 *
 * <p>Two instances start half a route interval apart, so that their routes differ after a change. Each sends with and
 * without a queue selector, and is a member of a concurrent and of an orderly consumer group.
 * With -Dpop=true it is also a member of a group that pops, which needs release 5. The lines are
 * "SENT kind key millis status", "GOT kind key millis", and "READY" once the groups have divided their queues.
 */
public final class Steady {
    private static final long SEND_PAUSE_MILLIS = 100;
    private static final AtomicLong KEYS = new AtomicLong();

    private Steady() {
    }

    public static void main(String[] args) throws InterruptedException {
        try {
            warmUp(args[0], args[1]);
            start(args[0], args[1], "first");
            Thread.sleep(15_000);
            start(args[0], args[1], "second");
        } catch (MQClientException | RuntimeException e) { // its threads would keep this process
            e.printStackTrace();
            System.exit(1);
        }
        Thread.sleep(25_000); // an orderly member gets its locks with its next rebalance, after 20 s
        System.out.println("READY");
    }

    /** Loads the classes of a request. On a busy machine that takes longer than a consumer's start allows. */
    private static void warmUp(String namesrv, String topic) throws MQClientException {
        DefaultMQProducer producer = new DefaultMQProducer("warm-up");
        producer.setNamesrvAddr(namesrv);
        producer.setMqClientApiTimeout(60_000);
        producer.start();
        for (int tries = 0; tries < 10; tries++) {
            try {
                producer.fetchPublishMessageQueues(topic);
                break;
            } catch (MQClientException e) {
                System.err.println(e);
            }
        }
        producer.shutdown();
    }

    private static void start(String namesrv, String topic, String instance) throws MQClientException {
        DefaultMQPushConsumer concurrent = consumer(namesrv, topic, instance, "concurrent");
        concurrent.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            report("concurrent", messages);
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        concurrent.start();

        DefaultMQPushConsumer orderly = consumer(namesrv, topic, instance, "orderly");
        orderly.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
            report("orderly", messages);
            return ConsumeOrderlyStatus.SUCCESS;
        });
        orderly.start();

        if (Boolean.getBoolean("pop")) {
            DefaultMQPushConsumer pop = consumer(namesrv, topic, instance, "pop");
            try {
                pop.getClass().getMethod("setClientRebalance", boolean.class).invoke(pop, false);
            } catch (ReflectiveOperationException e) {
                throw new IllegalStateException(e);
            }
            pop.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
                report("pop", messages);
                return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
            pop.start();
        }

        DefaultMQProducer producer = new DefaultMQProducer(topic);
        producer.setNamesrvAddr(namesrv);
        producer.setInstanceName(topic + "-producer-" + instance);
        producer.start();
        repeat(() -> send(producer, topic, false));
        repeat(() -> send(producer, topic, true));
    }

    private static DefaultMQPushConsumer consumer(String namesrv, String topic, String instance, String kind)
            throws MQClientException {
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(topic + "-" + kind);
        consumer.setNamesrvAddr(namesrv);
        consumer.setInstanceName(topic + "-consumer-" + instance);
        consumer.subscribe(topic, "*");
        return consumer;
    }

    private static void repeat(Runnable task) {
        Executors.newSingleThreadScheduledExecutor().scheduleWithFixedDelay(task, 0, SEND_PAUSE_MILLIS, TimeUnit.MILLISECONDS);
    }

    private static void send(DefaultMQProducer producer, String topic, boolean selects) {
        String key = Long.toString(KEYS.incrementAndGet());
        Message message = new Message(topic, "", key, new byte[100]);
        long began = System.currentTimeMillis();
        String status;
        try {
            SendResult result = selects ? producer.send(message, new SelectMessageQueueByHash(), key) : producer.send(message);
            status = result.getSendStatus().name();
        } catch (Exception e) {
            status = ("FAILED " + e + ", caused by " + e.getCause()).replaceAll("\\s+", " ");
        }
        System.out.println("SENT " + (selects ? "selector " : "plain ") + key + " " + began + " " + status);
    }

    private static void report(String kind, List<MessageExt> messages) {
        for (MessageExt message : messages) {
            System.out.println("GOT " + kind + " " + message.getKeys() + " " + System.currentTimeMillis());
        }
    }
}
