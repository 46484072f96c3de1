import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.SplittableRandom;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.serialization.AbstractDeserializationSchema;
import org.apache.flink.api.common.serialization.SerializationSchema;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.PrimitiveArrayTypeInfo;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.KeyedProcessFunction;
import org.apache.flink.util.Collector;
import org.apache.flink.util.ParameterTool;

/** The exactly-once job of `make bench-latency` on Flink, with RocksDB and its changelog. It prints "ready" once it has all keys. */
public class Latency {
    public static void main(String[] arguments) throws Exception {
        var options = ParameterTool.fromArgs(arguments);
        var env = StreamExecutionEnvironment.createLocalEnvironment(configuration(options));
        long keys = options.getLong("keys");
        var change = Types.<Tuple2<Long, byte[]>>TUPLE(Types.LONG, Types.PRIMITIVE_ARRAY(Types.BYTE));

        var allKeys = env.fromSequence(0, keys - 1).map(key -> Tuple2.of(key, new byte[0]), change);
        env.fromSource(source(options), WatermarkStrategy.noWatermarks(), "records")
                .map(record -> Tuple2.of(new SplittableRandom(ByteBuffer.wrap(record).getLong()).nextLong(keys), record), change)
                .union(allKeys)
                .keyBy(keyed -> keyed.f0, Types.LONG)
                .process(new ChangeValue(keys))
                .sinkTo(sink(options));
        env.execute();
    }

    static Configuration configuration(ParameterTool options) {
        var folder = options.get("folder");
        var config = new Configuration();
        config.setString("parallelism.default", "1");
        config.setString("pipeline.object-reuse", "true");
        config.setString("restart-strategy.type", "none");
        config.setString("io.tmp.dirs", folder);
        for (var name : new String[] {"rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host"}) {
            config.setString(name, "127.0.0.1");
        }

        config.setString("execution.buffer-timeout.interval", "5 ms");
        config.setString("execution.checkpointing.dir", "file://" + folder + "/checkpoints");
        config.setString("execution.checkpointing.interval", options.get("interval"));
        config.setString("execution.checkpointing.incremental", "true");

        // All values fit into RocksDB's cache, and all timers into the heap.
        config.setString("state.backend.type", "rocksdb");
        config.setString("taskmanager.memory.managed.size", "6 gb");
        config.setString("state.backend.rocksdb.use-bloom-filter", "true");
        config.setString("state.backend.rocksdb.timer-service.factory", "HEAP");

        config.setString("state.changelog.enabled", "true");
        config.setString("state.changelog.storage", "filesystem");
        config.setString("state.changelog.dstl.dfs.base-path", "file://" + folder + "/changelog");
        config.setString("state.changelog.dstl.dfs.batch.persist-delay", "0 ms");
        config.setString("state.changelog.dstl.dfs.upload.timeout", "30 s");
        return config;
    }

    static KafkaSource<byte[]> source(ParameterTool options) {
        return KafkaSource.<byte[]>builder()
                .setBootstrapServers(options.get("broker"))
                .setTopics(options.get("input"))
                .setValueOnlyDeserializer(new AbstractDeserializationSchema<byte[]>() {
                    @Override
                    public byte[] deserialize(byte[] record) {
                        return record;
                    }
                })
                .build();
    }

    static KafkaSink<byte[]> sink(ParameterTool options) {
        var messages = KafkaRecordSerializationSchema.<byte[]>builder()
                .setTopic(options.get("output"))
                .setKeySerializationSchema(new Prefix(Long.BYTES))
                .setValueSerializationSchema(new Prefix(Integer.MAX_VALUE));

        return KafkaSink.<byte[]>builder()
                .setBootstrapServers(options.get("broker"))
                .setRecordSerializer(messages.build())
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix("flink-" + System.nanoTime())
                .setTransactionNamingStrategy(TransactionNamingStrategy.POOLING)
                .setProperty("transaction.timeout.ms", "900000")
                .setProperty("linger.ms", "5")
                // Each new transaction would otherwise wait 100 ms after it has looked for its coordinator.
                .setProperty("retry.backoff.ms", "1")
                .build();
    }

    /** Writes the first bytes of a record. Flink can't find the type of a lambda here. */
    record Prefix(int length) implements SerializationSchema<byte[]> {
        @Override
        public byte[] serialize(byte[] bytes) {
            return bytes.length <= length ? bytes : Arrays.copyOf(bytes, length);
        }
    }

    /** Changes the value of a key and sets a timer. An empty record only creates the value. */
    static class ChangeValue extends KeyedProcessFunction<Long, Tuple2<Long, byte[]>, byte[]> {
        private long missingKeys;
        private transient ValueState<long[]> values;

        ChangeValue(long keys) {
            missingKeys = keys;
        }

        @Override
        public void open(OpenContext context) {
            var type = PrimitiveArrayTypeInfo.LONG_PRIMITIVE_ARRAY_TYPE_INFO;
            values = getRuntimeContext().getState(new ValueStateDescriptor<>("values", type));
        }

        @Override
        public void processElement(Tuple2<Long, byte[]> change, Context context, Collector<byte[]> out) throws Exception {
            if (change.f1.length == 0) {
                values.update(new SplittableRandom(change.f0).longs(11).toArray());
                if (--missingKeys == 0) {
                    System.out.println("ready");
                }
                return;
            }

            var value = values.value();
            value[0]++;
            values.update(value);
            context.timerService().registerProcessingTimeTimer(context.timerService().currentProcessingTime() + 3000);
            out.collect(change.f1);
        }
    }
}
