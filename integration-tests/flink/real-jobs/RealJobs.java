import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Scanner;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.AggregateFunction;
import org.apache.flink.api.common.serialization.SerializationSchema;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.formats.json.JsonDeserializationSchema;
import org.apache.flink.formats.json.JsonSerializationSchema;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.windowing.WindowFunction;
import org.apache.flink.streaming.api.windowing.assigners.TumblingEventTimeWindows;
import org.apache.flink.streaming.api.windowing.windows.TimeWindow;
import org.apache.flink.table.api.bridge.java.StreamTableEnvironment;
import org.apache.flink.util.Collector;
import org.apache.flink.util.ParameterTool;

/**
 * The jobs of integration-tests/benchmarks/real_jobs on Flink. Each line of the input has the options of a job, between tabs, so that one JVM
 * can warm up over many jobs. It prints "done" after each. An unbounded job runs until the next line.
 */
public class RealJobs {
    private final ParameterTool options;
    private final StreamExecutionEnvironment env;

    public static void main(String[] arguments) throws Exception {
        var lines = new Scanner(System.in);
        while (lines.hasNextLine()) {
            var options = ParameterTool.fromArgs(lines.nextLine().split("\t"));
            var jobs = new RealJobs(options);
            if (options.has("script")) {
                jobs.defineScript();
            } else if (options.get("query").equals("totals")) {
                jobs.defineTotals();
            } else {
                jobs.defineForward();
            }

            var job = jobs.env.executeAsync();
            if (options.has("unbounded")) {
                lines.nextLine();
                job.cancel().get();
            } else {
                job.getJobExecutionResult().get();
            }
            System.out.println("done");
        }
    }

    RealJobs(ParameterTool options) {
        var config = new Configuration();
        config.setString("parallelism.default", options.get("parallelism"));
        config.setString("execution.checkpointing.dir", "file://" + options.get("checkpoint-dir"));
        config.setString("execution.checkpointing.interval", options.get("checkpoint-interval"));
        config.setString("pipeline.object-reuse", "true");
        // A fall back to Kryo would be unfair to Flink.
        config.setString("pipeline.generic-types", "false");
        config.setString("restart-strategy.type", "none");
        for (var name : new String[] {"rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host"}) {
            config.setString(name, "127.0.0.1");
        }

        this.options = options;
        this.env = StreamExecutionEnvironment.createLocalEnvironment(config);
    }

    void defineScript() {
        var tables = StreamTableEnvironment.create(env);
        tables.getConfig().set("table.local-time-zone", "UTC");

        for (var statement : options.get("script").split(";")) {
            if (statement.strip().startsWith("INSERT")) {
                tables.createStatementSet().addInsertSql(statement).attachAsDataStream();
            } else {
                tables.executeSql(statement);
            }
        }
    }

    void defineTotals() throws IOException {
        var watermarks = WatermarkStrategy.<Records.Order>forBoundedOutOfOrderness(Duration.ofSeconds(20))
                .withTimestampAssigner((order, kafkaTime) -> order.order_time);

        env.fromSource(source(), watermarks, "orders")
                // Flink serializes each record for an exchange, so only the needed fields pass it.
                .map(order -> Tuple2.of(order.customer, order.cents), Types.<Tuple2<String, Long>>TUPLE(Types.STRING, Types.LONG))
                .keyBy(sale -> sale.f0, Types.STRING)
                .window(TumblingEventTimeWindows.of(Duration.ofSeconds(900)))
                .aggregate(new Cents(), new ToTotal())
                .sinkTo(sink("total"));
    }

    void defineForward() throws IOException {
        env.fromSource(source(), WatermarkStrategy.noWatermarks(), "orders")
                .filter(Records.Order::needsTax)
                .map(Records.Order::withTax)
                .sinkTo(sink("order"));
    }

    KafkaSource<Records.Order> source() throws IOException {
        var values = isAvro() ? new Records.AvroReader(schema("order")) : new JsonDeserializationSchema<>(Records.Order.class);
        var source = KafkaSource.<Records.Order>builder()
                .setBootstrapServers(options.get("broker"))
                .setTopics(options.get("input"))
                .setProperty("isolation.level", "read_committed")
                .setValueOnlyDeserializer(values);

        if (!options.has("unbounded")) {
            source.setBounded(OffsetsInitializer.latest());
        }
        return source.build();
    }

    <T extends Records.Message> KafkaSink<T> sink(String record) throws IOException {
        SerializationSchema<T> keys = message -> message.key();
        SerializationSchema<T> values = isAvro() ? new Records.AvroWriter<>(schema(record)) : new JsonSerializationSchema<>();
        var messages = KafkaRecordSerializationSchema.<T>builder()
                .setTopic(options.get("output"))
                .setKeySerializationSchema(keys)
                .setValueSerializationSchema(values);

        return KafkaSink.<T>builder()
                .setBootstrapServers(options.get("broker"))
                .setRecordSerializer(messages.build())
                .setDeliveryGuarantee(options.has("no-transactions") ? DeliveryGuarantee.AT_LEAST_ONCE : DeliveryGuarantee.EXACTLY_ONCE)
                // With a used prefix, the sink would first spend time on the transactions of earlier jobs.
                .setTransactionalIdPrefix("flink-" + System.nanoTime())
                .setProperty("transaction.timeout.ms", "900000")
                .setProperty("linger.ms", "5")
                .setProperty("batch.size", options.get("batch-size"))
                .build();
    }

    boolean isAvro() {
        return options.get("format").equals("avro");
    }

    static String schema(String record) throws IOException {
        return Files.readString(Path.of("integration-tests/benchmarks/real_jobs", record + ".avsc"));
    }

    /** Sums into an array, so that no number is boxed. */
    static class Cents implements AggregateFunction<Tuple2<String, Long>, long[], Long> {
        public long[] createAccumulator() {
            return new long[1];
        }

        public long[] add(Tuple2<String, Long> sale, long[] cents) {
            cents[0] += sale.f1;
            return cents;
        }

        public long[] merge(long[] cents, long[] more) {
            return new long[] {cents[0] + more[0]};
        }

        public Long getResult(long[] cents) {
            return cents[0];
        }
    }

    static class ToTotal implements WindowFunction<Long, Records.Total, String, TimeWindow> {
        public void apply(String key, TimeWindow window, Iterable<Long> results, Collector<Records.Total> totals) {
            for (long cents : results) {
                var total = new Records.Total();
                total.customer = key;
                total.cents = cents;
                total.window_start = window.getStart();
                totals.collect(total);
            }
        }
    }
}
