package teams;

import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.RPCHook;

/** The two teams of docs/SECURITY.md do their own work, and try each other's. Arguments: name server, and two passwords. */
@SuppressWarnings("deprecation")
public final class Main implements TransactionListener {
    private static String namesrv;

    private final String team;
    private final String topic;
    private final String group;
    private final RPCHook signer;
    private final TransactionMQProducer producer;
    private final DefaultMQPullConsumer reader;
    private final Set<String> consumed = ConcurrentHashMap.newKeySet();
    private SendResult sent;

    private Main(String team, String password) throws Exception {
        this.team = team;
        topic = team + "-orders";
        group = team + "-web";
        signer = new AclClientRPCHook(new SessionCredentials(team, password));
        producer = new TransactionMQProducer(team, signer);
        producer.setNamesrvAddr(namesrv);
        producer.setInstanceName(team);
        producer.setSendMsgTimeout(30_000);
        producer.setTransactionListener(this);
        producer.start();
        reader = reader(team + "-audit");
    }

    public static void main(String[] args) {
        try {
            namesrv = args[0];
            Main shop = new Main("shop", args[1]);
            Main billing = new Main("billing", args[2]);
            shop.work();
            billing.work();
            shop.awaitWork();
            billing.awaitWork();
            shop.intrude(billing);
            billing.intrude(shop);
            System.exit(0);
        } catch (Throwable e) {
            e.printStackTrace();
            System.exit(1);
        }
    }

    private DefaultMQPullConsumer reader(String name) throws Exception {
        DefaultMQPullConsumer c = new DefaultMQPullConsumer(name, signer);
        c.setNamesrvAddr(namesrv);
        c.setInstanceName(team + name);
        c.start();
        return c;
    }

    private Message message(String kind) {
        return new Message(topic, (kind + " of " + team).getBytes());
    }

    private MessageQueue queue(String name) {
        return new MessageQueue(name, sent.getMessageQueue().getBrokerName(), 0);
    }

    private void work() throws Exception {
        sent = producer.send(message("plain"));
        producer.send(message("poison"));
        Message delayed = message("delayed");
        delayed.setDelayTimeLevel(1);
        producer.send(delayed);
        Message timed = message("timed");
        timed.getProperties().put("TIMER_DELAY_MS", "1000");
        producer.send(timed);
        producer.sendMessageInTransaction(message("checked"), null);

        DefaultMQPushConsumer c = new DefaultMQPushConsumer(group, signer, new AllocateMessageQueueAveragely());
        c.setNamesrvAddr(namesrv);
        c.setInstanceName(group);
        c.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        c.setMaxReconsumeTimes(1);
        c.subscribe(topic, "*");
        c.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            String kind = new String(messages.get(0).getBody()).replace(" of " + team, "");
            consumed.add(kind + messages.get(0).getReconsumeTimes());
            context.setDelayLevelWhenNextConsume(1);
            return kind.equals("poison") ? ConsumeConcurrentlyStatus.RECONSUME_LATER : ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        c.start();
    }

    private void awaitWork() throws Exception {
        Set<String> all = Set.of("plain0", "poison0", "poison1", "delayed0", "timed0", "checked0");
        Exception last = null;
        for (int i = 0; i < 1200; i++) {
            try {
                if (consumed.equals(all) && reader.pull(queue("%DLQ%" + group), "*", 0, 32).getMsgFoundList() != null) {
                    return;
                }
            } catch (Exception e) {
                last = e; // the topic of the dead letters does not exist yet
            }
            Thread.sleep(100);
        }
        throw new AssertionError(team + " has consumed " + consumed, last);
    }

    private void intrude(Main other) throws Exception {
        for (String name : new String[] {other.topic, "%RETRY%" + other.group, "%DLQ%" + other.group}) {
            denied("send to " + name, () -> producer.send(new Message(name, "x".getBytes()), queue(name)));
            denied("pull " + name, () -> reader.pull(queue(name), "*", 0, 32));
        }
        denied("use the other group", () -> reader(other.group).pull(queue(topic), "*", 0, 32));

        DefaultMQPullConsumer tool = reader("TOOLS_CONSUMER");
        for (String shared : new String[] {"SCHEDULE_TOPIC_XXXX", "rmq_sys_wheel_timer", "RMQ_SYS_TRANS_HALF_TOPIC"}) {
            for (MessageExt m : tool.pull(queue(shared), "*", 0, 32).getMsgFoundList()) {
                if (!new String(m.getBody()).endsWith(" of " + team)) {
                    throw new AssertionError(team + " reads " + m);
                }
            }
        }
    }

    private void denied(String what, Callable<?> attempt) throws Exception {
        try {
            attempt.call();
        } catch (Exception e) {
            if (e.toString().contains("access denied")) {
                return;
            }
            throw e;
        }
        throw new AssertionError(team + " may " + what);
    }

    @Override
    public LocalTransactionState executeLocalTransaction(Message m, Object argument) {
        return LocalTransactionState.UNKNOW;
    }

    @Override
    public LocalTransactionState checkLocalTransaction(MessageExt m) {
        return LocalTransactionState.COMMIT_MESSAGE;
    }
}
