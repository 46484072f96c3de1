// Runs Debezium's engine on the tables `orders` and `types`.
//
//   kafka URL BROKERS REGISTRY PREFIX   writes the topics FORMAT.PREFIX.public.TABLE, and prints the topics of each batch
//   count URL SLOT CHANGES              reads this many changes of an existing slot, and prints their rate

import io.apicurio.registry.utils.converter.AvroConverter;
import io.debezium.embedded.Connect;
import io.debezium.engine.ChangeEvent;
import io.debezium.engine.DebeziumEngine;
import java.net.URI;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.function.Consumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.storage.Converter;

public class Capture {
    static long counted, began;

    record Format(String name, Converter keys, Converter values, Map<String, String> settings) {
        Format {
            keys.configure(settings, true);
            values.configure(settings, false);
        }

        ProducerRecord<byte[], byte[]> convert(SourceRecord record) {
            var topic = name + "." + record.topic();
            var key = record.key() == null ? null : keys.fromConnectData(topic, record.keySchema(), record.key());
            var value = record.value() == null ? null : values.fromConnectData(topic, record.valueSchema(), record.value());
            return new ProducerRecord<>(topic, topic.endsWith("orders") ? null : 0, key, value);
        }
    }

    public static void main(String[] arguments) {
        if (arguments[0].equals("kafka")) {
            run(arguments[1], Map.of("topic.prefix", arguments[4]), toKafka(arguments[2], arguments[3]));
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
        var formats = List.of(
            new Format("plain", new JsonConverter(), new JsonConverter(), Map.of("schemas.enable", "false")),
            new Format("schemas", new JsonConverter(), new JsonConverter(), Map.of()),
            new Format("avro", new AvroConverter<>(), new AvroConverter<>(), avro));
        var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", brokers, "max.in.flight.requests.per.connection", 1),
            new ByteArraySerializer(), new ByteArraySerializer());

        return batch -> {
            formats.forEach(format -> batch.forEach(record -> producer.send(format.convert(record))));
            producer.flush();
            batch.stream().map(SourceRecord::topic).distinct().forEach(System.out::println);
        };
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
