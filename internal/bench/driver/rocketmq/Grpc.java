import com.alibaba.fastjson2.JSONObject;
import java.io.Closeable;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.HashMap;
import java.util.function.Consumer;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.producer.Producer;

/** The library rocketmq-client-java, which uses gRPC. */
class Grpc implements Clients.Library {
    private final ClientServiceProvider provider = ClientServiceProvider.loadService();

    private static ClientConfiguration configuration(String endpoint) {
        return ClientConfiguration.newBuilder().setEndpoints(endpoint).setRequestTimeout(Duration.ofMillis(TIMEOUT_MILLIS)).build();
    }

    @Override
    public Clients.Sender producer(String endpoint, String firstTopic) throws ClientException {
        // With a topic it connects now, and not during the load.
        Producer producer = provider.newProducerBuilder()
            .setClientConfiguration(configuration(endpoint))
            .setTopics(firstTopic)
            .setMaxAttempts(1)
            .build();
        return new Clients.Sender() {
            @Override
            public void send(String topic, byte[] body) throws ClientException {
                producer.send(provider.newMessageBuilder().setTopic(topic).setBody(body).build());
            }

            @Override
            public void close() throws IOException {
                producer.close();
            }
        };
    }

    /** The consumers of a group share messages and not queues, so only the topics count. */
    @Override
    public Closeable consumer(String endpoint, String group, JSONObject queues, Consumer<byte[]> take) throws ClientException {
        var subscriptions = new HashMap<String, FilterExpression>();
        queues.keySet().forEach(topic -> subscriptions.put(topic, FilterExpression.SUB_ALL));
        return provider.newPushConsumerBuilder()
            .setClientConfiguration(configuration(endpoint))
            .setConsumerGroup(group)
            .setSubscriptionExpressions(subscriptions)
            .setMessageListener(message -> {
                ByteBuffer buffer = message.getBody();
                var body = new byte[buffer.remaining()];
                buffer.get(body);
                take.accept(body);
                return ConsumeResult.SUCCESS;
            })
            .build();
    }
}
