import com.alibaba.fastjson2.JSONObject;
import java.io.Closeable;
import java.io.IOException;
import java.util.List;
import java.util.function.Consumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageQueue;

/** The library rocketmq-client, which uses the remoting protocol. */
class Remoting implements Clients.Library {
    @Override
    public Clients.Sender producer(String nameServer, String firstTopic) throws MQClientException {
        var producer = new DefaultMQProducer("rmqbench");
        producer.setNamesrvAddr(nameServer);
        producer.setSendMsgTimeout(TIMEOUT_MILLIS);
        producer.setRetryTimesWhenSendFailed(0);
        producer.start();
        return new Clients.Sender() {
            @Override
            public void send(String topic, byte[] body) throws Exception {
                SendStatus status = producer.send(new Message(topic, body)).getSendStatus();
                if (status != SendStatus.SEND_OK) {
                    throw new IOException(status.toString());
                }
            }

            @Override
            public void close() {
                producer.shutdown();
            }
        };
    }

    @Override
    @SuppressWarnings("deprecation")
    public Closeable consumer(String nameServer, String group, JSONObject queues, Consumer<byte[]> take) throws MQClientException {
        var consumer = new DefaultMQPushConsumer(group);
        consumer.setNamesrvAddr(nameServer);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        // With fixed queues no rebalance falls into a measurement.
        consumer.setAllocateMessageQueueStrategy(new AllocateMessageQueueAveragely() {
            @Override
            public List<MessageQueue> allocate(String name, String self, List<MessageQueue> all, List<String> members) {
                return all.stream()
                    .filter(q -> queues.containsKey(q.getTopic()) && queues.getJSONArray(q.getTopic()).contains(q.getQueueId()))
                    .toList();
            }
        });
        for (String topic : queues.keySet()) {
            consumer.subscribe(topic, "*");
        }
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            messages.forEach(m -> take.accept(m.getBody()));
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        consumer.getDefaultMQPushConsumerImpl().doRebalance(); // the client would wait for a second first
        return consumer::shutdown;
    }
}
