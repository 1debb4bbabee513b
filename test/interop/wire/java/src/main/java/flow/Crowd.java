package flow;

import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.IntSummaryStatistics;
import java.util.List;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.remoting.RPCHook;
import org.apache.rocketmq.remoting.protocol.RemotingCommand;

/**
 * Runs many unmodified push consumers of one group, each with a client of its own: Crowd NAMESRV TOPIC GROUP MEMBERS QUEUES.
 *
 * <p>It prints "STARTED" once they have shared the queues evenly, "PULL" for each pull, and "GOT body" for each message.
 * It ends with its input.
 */
public final class Crowd {
    private Crowd() {
    }

    public static void main(String[] args) throws Exception {
        List<DefaultMQPushConsumer> members = new ArrayList<>();
        for (int i = 0; i < Integer.parseInt(args[3]); i++) {
            DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(args[2], new PullCounter(), new AllocateMessageQueueAveragely());
            consumer.setNamesrvAddr(args[0]);
            consumer.setInstanceName("member" + i);
            consumer.setMqClientApiTimeout(60_000); // as in Read
            consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
            consumer.subscribe(args[1], "*");
            consumer.registerMessageListener((MessageListenerConcurrently) (msgs, context) -> {
                for (MessageExt m : msgs) {
                    System.out.println("GOT " + new String(m.getBody(), StandardCharsets.UTF_8));
                }
                return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
            consumer.start();
            members.add(consumer);
        }
        while (!balanced(members, args[1], Integer.parseInt(args[4]))) {
            Thread.sleep(50);
        }
        System.out.println("STARTED");
        System.in.readAllBytes();
        System.exit(0);
    }

    private static final class PullCounter implements RPCHook {
        private static final int PULL_MESSAGE = 11; // RequestCode has another package in each release line

        @Override
        public void doBeforeRequest(String addr, RemotingCommand request) {
            if (request.getCode() == PULL_MESSAGE) {
                System.out.println("PULL");
            }
        }

        @Override
        public void doAfterResponse(String addr, RemotingCommand request, RemotingCommand response) {
        }
    }

    private static boolean balanced(List<DefaultMQPushConsumer> members, String topic, int queues) {
        IntSummaryStatistics shares = members.stream()
            .mapToInt(c -> (int) c.getDefaultMQPushConsumerImpl().getRebalanceImpl().getProcessQueueTable().keySet().stream()
                .filter(q -> q.getTopic().equals(topic)).count())
            .summaryStatistics();
        return shares.getSum() == queues && shares.getMax() - shares.getMin() <= 1;
    }
}
