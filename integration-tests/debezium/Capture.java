// Runs Debezium's engine on the tables `orders` and `types`.
//
//   kafka URL BROKERS REGISTRY PREFIX   writes the topics FORMAT.PREFIX.public.TABLE, and prints the topics of each batch
//   count URL SLOT CHANGES              reads this many changes of an existing slot, and prints their rate
//   record URL                          runs types.sql in each mode for times and decimals, and writes messages.jsonl.gz

import io.apicurio.registry.utils.converter.AvroConverter;
import io.debezium.embedded.Connect;
import io.debezium.engine.ChangeEvent;
import io.debezium.engine.DebeziumEngine;
import java.io.FileOutputStream;
import java.io.PrintStream;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.DriverManager;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CountDownLatch;
import java.util.function.Consumer;
import java.util.zip.GZIPOutputStream;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.storage.Converter;

public class Capture {
    // Each mode for times, with one for decimals. The two settings don't affect each other.
    static final Map<String, String> MODES = Map.of("adaptive", "precise", "adaptive_time_microseconds", "double",
        "connect", "string", "isostring", "string", "microseconds", "precise", "nanoseconds", "double",
        "structured", "string");

    static long counted, began;

    record Format(String name, Converter keys, Converter values, Map<String, String> settings) {
        Format {
            keys.configure(settings, true);
            values.configure(settings, false);
        }

        static Format json(boolean hasSchemas) {
            var settings = Map.of("schemas.enable", "" + hasSchemas);
            return new Format(hasSchemas ? "schemas" : "plain", new JsonConverter(), new JsonConverter(), settings);
        }

        ProducerRecord<byte[], byte[]> convert(SourceRecord record) {
            var topic = name + "." + record.topic();
            var key = record.key() == null ? null : keys.fromConnectData(topic, record.keySchema(), record.key());
            var value = record.value() == null ? null : values.fromConnectData(topic, record.valueSchema(), record.value());
            return new ProducerRecord<>(topic, topic.endsWith("orders") ? null : 0, key, value);
        }
    }

    public static void main(String[] arguments) throws Exception {
        if (arguments[0].equals("kafka")) {
            run(arguments[1], Map.of("topic.prefix", arguments[4]), toKafka(arguments[2], arguments[3]));
        } else if (arguments[0].equals("record")) {
            record(arguments[1]);
        } else {
            var settings = Map.of("topic.prefix", "bench", "slot.name", arguments[2], "publication.name", "bench",
                "snapshot.mode", "no_data", "tombstones.on.delete", "false");
            run(arguments[1], settings, batch -> count(batch.size(), Long.parseLong(arguments[3])));
        }
    }

    static Consumer<List<SourceRecord>> toKafka(String brokers, String registry) {
        var avro = Map.of("apicurio.registry.url", "http://" + registry + "/apis/registry/v2",
            "apicurio.registry.auto-register", "true", "apicurio.registry.headers.enabled", "false",
            "apicurio.registry.as-confluent", "true", "apicurio.registry.use-id", "contentId");
        var formats = List.of(Format.json(false), Format.json(true),
            new Format("avro", new AvroConverter<>(), new AvroConverter<>(), avro));
        var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", brokers, "max.in.flight.requests.per.connection", 1),
            new ByteArraySerializer(), new ByteArraySerializer());

        return batch -> {
            formats.forEach(format -> batch.forEach(record -> producer.send(format.convert(record))));
            producer.flush();
            batch.stream().map(SourceRecord::topic).distinct().forEach(System.out::println);
        };
    }

    static void record(String url) throws Exception {
        var address = "jdbc:postgresql://127.0.0.1:" + URI.create(url).getPort() + "/postgres?user=postgres";
        var database = DriverManager.getConnection(address).createStatement();
        var steps = Files.readString(Path.of("types.sql")).split("-- After the snapshot");
        var file = new PrintStream(new GZIPOutputStream(new FileOutputStream("messages.jsonl.gz")), false, "UTF-8");
        var snapshots = new CountDownLatch(MODES.size());
        var ends = new CountDownLatch(MODES.size());

        database.execute(steps[0]);
        MODES.forEach((times, decimals) -> {
            var settings = Map.of("topic.prefix", times, "slot.name", times, "publication.name", times,
                "time.precision.mode", times, "decimal.handling.mode", decimals,
                "provide.transaction.metadata", "true", "heartbeat.interval.ms", "600000");
            Consumer<SourceRecord> keep = message -> {
                List.of(Format.json(false), Format.json(true)).forEach(format -> print(times, format, message, file));
                if (String.valueOf(message.value()).contains("snapshot=last")) snapshots.countDown();
                if (message.topic().endsWith("message")) ends.countDown();
            };
            new Thread(() -> run(url, settings, batch -> batch.forEach(keep))).start();
        });

        snapshots.await();
        database.execute(steps[1]);
        ends.await();
        file.close();
        Runtime.getRuntime().halt(0);
    }

    static void print(String mode, Format format, SourceRecord record, PrintStream file) {
        var message = format.convert(record);
        file.printf("[\"%s\",\"%s\",%s,%s]%n", mode, format.name, text(message.key()), text(message.value()));
    }

    static String text(byte[] json) {
        return json == null ? "null" : new String(json, StandardCharsets.UTF_8);
    }

    static void count(int more, long changes) {
        began = counted == 0 ? System.nanoTime() : began;
        counted += more;
        if (counted >= changes) {
            System.out.printf("Debezium: %.0f changes per second%n", counted * 1e9 / (System.nanoTime() - began));
            Runtime.getRuntime().halt(0);
        }
    }

    static void run(String url, Map<String, String> more, Consumer<List<SourceRecord>> consumer) {
        var settings = new Properties();
        settings.putAll(Map.of("name", "capture", "connector.class", "io.debezium.connector.postgresql.PostgresConnector",
            "offset.storage", "org.apache.kafka.connect.storage.MemoryOffsetBackingStore", "plugin.name", "pgoutput",
            "table.include.list", "public.orders,public.types", "publication.autocreate.mode", "filtered",
            "skipped.operations", "none", "poll.interval.ms", "10"));
        settings.putAll(Map.of("database.hostname", "127.0.0.1", "database.port", "" + URI.create(url).getPort(),
            "database.user", "postgres", "database.dbname", "postgres", "database.sslmode", "disable"));
        settings.putAll(more);

        DebeziumEngine.create(Connect.class)
            .using(settings)
            .using((success, message, error) -> {
                new Exception(message, error).printStackTrace();
                Runtime.getRuntime().halt(1);
            })
            .notifying((batch, committer) -> consumer.accept(batch.stream().map(ChangeEvent::value).toList()))
            .build()
            .run();
    }
}
