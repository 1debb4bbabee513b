import static java.nio.charset.StandardCharsets.ISO_8859_1;

import com.alibaba.fastjson2.JSON;
import com.alibaba.fastjson2.JSONObject;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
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

/**
 * Runs Apache's producers and push consumers for rmqbench. Each connection to the port in the argument carries the
 * requests open, send, follow and close of package exec. The JVM outlives the connections, so that it stays warm.
 */
public class Clients {
    private final BlockingQueue<String> responses = new LinkedBlockingQueue<>();
    private final Map<String, ExecutorService> senders = new HashMap<>(); // a thread for each synchronous producer
    private final Set<String> topics = new HashSet<>();
    private String nameServer;
    private DefaultMQProducer producer; // shared by the threads
    private DefaultMQPushConsumer consumer;

    public static void main(String[] args) throws IOException {
        try (var listener = new ServerSocket(Integer.parseInt(args[0]), 1024, InetAddress.getLoopbackAddress())) {
            System.out.println("boot success");
            while (true) {
                Socket socket = listener.accept();
                socket.setTcpNoDelay(true);
                new Thread(() -> new Clients().serve(socket)).start();
            }
        }
    }

    private void serve(Socket socket) {
        var writer = new Thread(() -> respond(socket));
        writer.start();
        try (socket) {
            var in = new BufferedReader(new InputStreamReader(socket.getInputStream(), ISO_8859_1), 1 << 16);
            try {
                for (String line; (line = in.readLine()) != null && !line.equals("close"); ) {
                    handle(line.split(" "));
                }
            } finally {
                shutdown(); // before the socket closes, which lets the next measurement begin
            }
        } catch (IOException | MQClientException e) {
            e.printStackTrace();
        } finally {
            writer.interrupt();
        }
    }

    /** Writes all waiting responses with one system call. */
    private void respond(Socket socket) {
        try {
            for (var lines = new ArrayList<String>(); ; lines.clear()) {
                lines.add(responses.take());
                responses.drainTo(lines);
                lines.add("");
                socket.getOutputStream().write(String.join("\n", lines).getBytes(ISO_8859_1));
            }
        } catch (IOException | InterruptedException e) {
            // The connection has ended.
        }
    }

    private void handle(String[] words) throws MQClientException {
        switch (words[0]) {
            case "open" -> open(JSON.parseObject(words[1]));
            case "send" -> sender(words[2], words[3]).execute(() -> send(words[1], words[3], words[5]));
            case "follow" -> follow(words[1], JSON.parseObject(words[2]));
            default -> responses.add("error unknown request " + words[0]);
        }
    }

    private void open(JSONObject request) throws MQClientException {
        nameServer = request.getString("address");
        if (request.getIntValue("queues") > 0) { // the connection of a consumer names none
            producer = new DefaultMQProducer("rmqbench");
            producer.setNamesrvAddr(nameServer);
            // A stall must count as latency. A retry would store a duplicate, which the audit blames on the broker.
            producer.setSendMsgTimeout(30_000);
            producer.setRetryTimesWhenSendFailed(0);
            producer.start();
        }
        responses.add("ready {}");
    }

    /** The first message of a topic goes alone. Otherwise every thread would look the route up, one after the other. */
    private Executor sender(String lane, String topic) {
        if (topics.add(topic)) {
            return Runnable::run;
        }
        return senders.computeIfAbsent(lane, unused -> Executors.newSingleThreadExecutor());
    }

    private void send(String id, String topic, String body) {
        try {
            SendStatus status = producer.send(new Message(topic, Base64.getDecoder().decode(body))).getSendStatus();
            responses.add(status == SendStatus.SEND_OK ? "ack " + id : "fail " + id + " " + status);
        } catch (Exception e) {
            responses.add("fail " + id + " " + e.toString().replace('\n', ' '));
        }
    }

    @SuppressWarnings("deprecation")
    private void follow(String group, JSONObject queues) throws MQClientException {
        consumer = new DefaultMQPushConsumer(group);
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
            messages.forEach(m -> responses.add("body " + Base64.getEncoder().encodeToString(m.getBody())));
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        consumer.getDefaultMQPushConsumerImpl().doRebalance(); // the client would wait for a second first
    }

    private void shutdown() {
        senders.values().forEach(ExecutorService::shutdownNow);
        if (producer != null) {
            producer.shutdown();
        }
        if (consumer != null) {
            consumer.shutdown();
        }
    }
}
