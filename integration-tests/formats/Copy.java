import java.io.File;
import java.io.FileOutputStream;
import org.apache.avro.file.CodecFactory;
import org.apache.avro.file.DataFileReader;
import org.apache.avro.file.DataFileWriter;
import org.apache.avro.generic.GenericData;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.message.BinaryMessageEncoder;

/** Reads tidegate.avro in a folder with Apache Avro, and writes its records as a container file and as single objects. */
public class Copy {
    public static void main(String[] arguments) throws Exception {
        var folder = arguments[0];
        try (var records = new DataFileReader<>(new File(folder, "tidegate.avro"), new GenericDatumReader<Object>());
                var container = new DataFileWriter<>(new GenericDatumWriter<Object>());
                var objects = new FileOutputStream(new File(folder, "java.objects"))) {
            container.setCodec(CodecFactory.deflateCodec(6)).create(records.getSchema(), new File(folder, "java.avro"));
            var encoder = new BinaryMessageEncoder<Object>(GenericData.get(), records.getSchema());
            for (var record : records) {
                container.append(record);
                // Each has fewer than 128 bytes, so its length is one byte.
                objects.write(encoder.encode(record).remaining());
                encoder.encode(record, objects);
            }
        }
    }
}
