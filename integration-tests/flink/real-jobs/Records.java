import java.io.IOException;
import java.nio.charset.StandardCharsets;
import org.apache.flink.api.common.serialization.AbstractDeserializationSchema;
import org.apache.flink.api.common.serialization.SerializationSchema;
import org.apache.flink.avro.shaded.org.apache.avro.Schema;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericData;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericRecord;
import org.apache.flink.formats.avro.AvroDeserializationSchema;
import org.apache.flink.formats.avro.AvroSerializationSchema;

/** The records of integration-tests/benchmarks/real_jobs as POJOs, which Flink passes between tasks faster than Avro's own types. */
public class Records {
    public abstract static class Message {
        public String customer;
        public long cents;

        /** Returns the fields in the order of the Avro schema. */
        abstract Object[] fields();

        byte[] key() {
            return customer.getBytes(StandardCharsets.UTF_8);
        }
    }

    public static class Order extends Message {
        public long order_id;
        public String product;
        public String country;
        public String currency;
        public int quantity;
        public long order_time;
        public String note;

        Object[] fields() {
            return new Object[] {order_id, customer, product, country, currency, quantity, cents, order_time, note};
        }

        boolean needsTax() {
            return !"CH".equals(country);
        }

        Order withTax() {
            cents = cents * 119 / 100;
            return this;
        }
    }

    public static class Total extends Message {
        public long window_start;

        Object[] fields() {
            return new Object[] {customer, window_start, cents};
        }
    }

    static class AvroReader extends AbstractDeserializationSchema<Order> {
        private final AvroDeserializationSchema<GenericRecord> avro;

        AvroReader(String schema) {
            avro = AvroDeserializationSchema.forGeneric(new Schema.Parser().parse(schema));
        }

        public Order deserialize(byte[] message) throws IOException {
            var record = avro.deserialize(message);

            var order = new Order();
            order.order_id = (Long) record.get(0);
            order.customer = record.get(1).toString();
            order.product = record.get(2).toString();
            order.country = record.get(3).toString();
            order.currency = record.get(4).toString();
            order.quantity = (Integer) record.get(5);
            order.cents = (Long) record.get(6);
            order.order_time = (Long) record.get(7);
            order.note = record.get(8).toString();
            return order;
        }
    }

    static class AvroWriter<T extends Message> implements SerializationSchema<T> {
        private final String schema;
        private transient AvroSerializationSchema<GenericRecord> avro;
        private transient GenericRecord record;

        AvroWriter(String schema) {
            this.schema = schema;
        }

        public void open(InitializationContext context) throws Exception {
            record = new GenericData.Record(new Schema.Parser().parse(schema));
            avro = AvroSerializationSchema.forGeneric(record.getSchema());
            avro.open(context);
        }

        public byte[] serialize(T message) {
            var fields = message.fields();
            for (int n = 0; n < fields.length; n++) {
                record.put(n, fields[n]);
            }
            return avro.serialize(record);
        }
    }
}
