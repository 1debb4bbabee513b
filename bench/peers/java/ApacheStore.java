import java.io.IOException;
import java.lang.reflect.Field;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.util.HexFormat;
import java.util.Properties;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.rocketmq.common.BrokerConfig;
import org.apache.rocketmq.common.MixAll;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.message.MessageDecoder;
import org.apache.rocketmq.common.message.MessageExtBrokerInner;
import org.apache.rocketmq.store.DefaultMessageStore;
import org.apache.rocketmq.store.GetMessageResult;
import org.apache.rocketmq.store.MappedFileQueue;
import org.apache.rocketmq.store.PutMessageStatus;
import org.apache.rocketmq.store.config.FlushDiskType;
import org.apache.rocketmq.store.config.MessageStoreConfig;
import org.apache.rocketmq.store.ha.DefaultHAService;
import org.apache.rocketmq.store.logfile.MappedFile;
import org.apache.rocketmq.store.stats.BrokerStatsManager;
import org.apache.rocketmq.store.util.LibC;

/** The store of Apache RocketMQ, called as its broker calls it. */
public final class ApacheStore implements Guest.Log {
    private static final InetSocketAddress HOST = new InetSocketAddress("127.0.0.1", 10911); // only a field of the records
    private static final HexFormat HEX = HexFormat.of().withUpperCase();
    private static final int OVERHEAD = 160;

    private final BrokerStatsManager stats = new BrokerStatsManager("rmqbench", false);
    private final AtomicLong syncs = new AtomicLong(), flushed = new AtomicLong();
    private DefaultMessageStore store;
    private MappedFileQueue segments;
    private String[] topics;
    private int queues;

    public static void main(String[] args) throws IOException {
        new Guest(new ApacheStore()).serve();
    }

    private void start(Guest.Args options) throws Exception {
        MessageStoreConfig config = new MessageStoreConfig();
        Properties settings = new Properties();
        settings.putAll(options.values());
        MixAll.properties2Object(settings, config);
        config.setFlushDiskType(FlushDiskType.valueOf(options.text("flushDiskType")));
        config.setStorePathRootDir(options.text("dir"));
        config.setCleanFileForciblyEnable(false); // a disk that is 85 % full would lose what is to be read back
        config.setMaxMessageSize(8 << 20);

        topics = options.text("topics").split(",");
        queues = (int) options.number("queues");
        ConcurrentHashMap<String, TopicConfig> table = new ConcurrentHashMap<>();
        for (String topic : topics) {
            table.put(topic, new TopicConfig(topic, queues, queues));
        }
        store = new DefaultMessageStore(config, stats, (topic, queue, offset, tags, time, bits, properties) -> { }, new BrokerConfig(), table);

        // It would listen for slaves on every address. No setting turns that off and leaves the appends as they are.
        Field replication = DefaultMessageStore.class.getDeclaredField("haService");
        replication.setAccessible(true);
        replication.set(store, new DefaultHAService() {
            @Override
            public void start() { }

            @Override
            public void shutdown() { }
        });

        if (!store.load()) {
            throw new IOException("the store does not load");
        }
        store.start();
        segments = store.getCommitLog().getMappedFileQueue();
    }

    @Override
    public int open(Guest.Args options) throws Exception {
        start(options);
        // The first two segments are ready before the load, as those of the engine are. The wait for one ends after 5 s.
        for (int tries = 0; segments.getLastMappedFile(0) == null; tries++) {
            if (tries == 20) {
                throw new IOException("the store makes no segment");
            }
        }
        for (Thread thread : Thread.getAllStackTraces().keySet()) {
            while (thread.getName().contains("AllocateMappedFile") && thread.isAlive() && thread.getState() != Thread.State.WAITING) {
                Thread.sleep(10);
            }
        }
        if (!options.is("dataReadAheadEnable")) {
            store.getCommitLog().scanFileAndSetReadMode(LibC.MADV_RANDOM); // as an append does that makes a segment
        }
        flushed.set(0);
        syncs.set(0);
        return OVERHEAD;
    }

    @Override
    public Guest.Appender appender(Guest.Args args, Load load) {
        String run = HEX.toHexDigits(args.number("run"));
        String tag = args.is("tags") ? "TAGS\1TagA\2" : "";
        long tagCode = args.is("tags") ? MessageExtBrokerInner.tagsString2tagsCode("TagA") : 0;
        boolean keys = args.is("keys");
        return (n, queue, body) -> {
            String seq = HEX.toHexDigits(load.seq(n));
            MessageExtBrokerInner m = new MessageExtBrokerInner();
            m.setTopic(topics[queue / queues]);
            m.setQueueId(queue % queues);
            m.setBody(body);
            m.setBornTimestamp(System.currentTimeMillis());
            m.setBornHost(HOST);
            m.setStoreHost(HOST);
            m.setTagsCode(tagCode);
            m.setWaitStoreMsgOK(true);
            m.setPropertiesString("UNIQ_KEY\1" + run + seq + "\2WAIT\1true\2" + tag + (keys ? "KEYS\1" + seq + "\2" : ""));
            store.asyncPutMessage(m).whenComplete((result, e) -> {
                // isOk would also accept a flush that has timed out.
                Object status = e != null ? e : result.getPutMessageStatus();
                load.done(n, status == PutMessageStatus.PUT_OK ? null : status.toString());
                countSync();
            });
        };
    }

    /** The store counts no syncs, but each moves its flushed position. Two between two acknowledgements count as one. */
    private void countSync() {
        long seen = flushed.get();
        long now = segments.getFlushedWhere();
        if (now > seen && flushed.compareAndSet(seen, now)) {
            syncs.incrementAndGet();
        }
    }

    @Override
    public void count(Guest.Args counts) {
        counts.set("bytes", store.getMaxPhyOffset());
        counts.set("syncs", syncs.get());
    }

    private void awaitQueues() throws InterruptedException {
        while (store.dispatchBehindBytes() > 0) {
            Thread.sleep(10);
        }
    }

    @Override
    public void close() throws InterruptedException {
        awaitQueues();
        store.shutdown();
        store = null;
        segments = null;
    }

    @Override
    public void read(Guest.Args options, Guest to) throws Exception {
        start(options);
        awaitQueues();
        for (MappedFile segment : segments.getMappedFiles()) {
            ByteBuffer rest = segment.sliceByteBuffer().limit(segment.getReadPosition());
            while (rest.hasRemaining() && rest.getInt(rest.position() + 4) != MessageDecoder.BLANK_MAGIC_CODE) {
                int at = rest.position();
                to.record(Guest.SCAN, segment.getFileFromOffset() + at, body(rest.slice()));
                rest.position(at + rest.getInt(at));
            }
        }
        for (int queue = 0; queue < topics.length * queues; queue++) {
            readQueue(queue, to);
        }
    }

    private void readQueue(int queue, Guest to) throws Exception {
        String topic = topics[queue / queues];
        long end = store.getMaxOffsetInQueue(topic, queue % queues);
        for (long offset = 0; offset < end; ) {
            GetMessageResult got = store.getMessage("rmqbench", topic, queue % queues, offset, 32, null);
            if (got.getMessageCount() == 0) {
                offset++; // the audit will miss it
            }
            for (ByteBuffer record : got.getMessageBufferList()) {
                to.record(queue, offset++, body(record));
            }
            got.release();
        }
    }

    /** Returns the body of a record with IPv4 hosts. */
    private static byte[] body(ByteBuffer record) throws IOException {
        final int lengthAt = 84;
        if (record.getInt(4) != MessageDecoder.MESSAGE_MAGIC_CODE) {
            throw new IOException("a record has no magic code");
        }
        byte[] body = new byte[record.getInt(lengthAt)];
        record.get(lengthAt + 4, body);
        return body;
    }
}
