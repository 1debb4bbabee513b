package failover;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.List;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.common.message.MessageExt;

/**
 * Runs unmodified push consumers: Consumers NAMESRV TOPIC. Each line "GROUP concurrent|orderly [poll] [heartbeat]" of its input
 * starts one; the last words set those intervals to a second. It prints "GOT group body" for each message, and ends with its input.
 */
public final class Consumers {
    private Consumers() {
    }

    public static void main(String[] args) throws Exception {
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.US_ASCII));
        int started = 0;
        try {
            for (String line = in.readLine(); line != null; line = in.readLine()) {
                start(args[0], args[1], "member" + started++, List.of(line.split(" ")));
            }
        } catch (Exception e) { // the threads of other consumers would keep this process
            e.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    private static void start(String namesrv, String topic, String name, List<String> words) throws Exception {
        String group = words.get(0);
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(group);
        consumer.setNamesrvAddr(namesrv);
        consumer.setInstanceName(name); // with its own connections, routes and timers, as in a process of its own
        if (words.contains("poll")) {
            consumer.setPollNameServerInterval(1000);
        }
        if (words.contains("heartbeat")) {
            consumer.setHeartbeatBrokerInterval(1000);
        }
        consumer.subscribe(topic, "*");
        if (words.contains("orderly")) {
            consumer.registerMessageListener((MessageListenerOrderly) (msgs, context) -> {
                print(group, msgs);
                return ConsumeOrderlyStatus.SUCCESS;
            });
        } else {
            consumer.registerMessageListener((MessageListenerConcurrently) (msgs, context) -> {
                print(group, msgs);
                return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
        }
        consumer.start();
    }

    private static synchronized void print(String group, List<MessageExt> msgs) {
        for (MessageExt m : msgs) {
            System.out.println("GOT " + group + " " + new String(m.getBody(), StandardCharsets.US_ASCII));
        }
        System.out.flush();
    }
}
