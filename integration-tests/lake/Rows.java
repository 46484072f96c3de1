import org.apache.iceberg.BaseTable;
import org.apache.iceberg.Files;
import org.apache.iceberg.MetadataColumns;
import org.apache.iceberg.StaticTableOperations;
import org.apache.iceberg.data.IcebergGenerics;
import org.apache.iceberg.io.FileIO;
import org.apache.iceberg.io.InputFile;
import org.apache.iceberg.io.OutputFile;
import org.apache.iceberg.inmemory.InMemoryInputFile;

/** Prints the rows of a table as Iceberg's own library reads them. The working folder has its metadata, and a copy of its bucket. */
public class Rows implements FileIO {
    public static void main(String[] columns) {
        var table = new BaseTable(new StaticTableOperations("table.metadata.json", new Rows()), "table");
        var schema = MetadataColumns.schemaWithRowLineage(table.schema()).select(columns);
        for (var row : IcebergGenerics.read(table).project(schema).build()) {
            var values = new java.util.StringJoiner(" ");
            for (var column : columns) {
                values.add(String.valueOf(row.getField(column)));
            }
            System.out.println(values);
        }
    }

    public InputFile newInputFile(String url) {
        try (var file = Files.localInput(url.replace("s3://", "")).newStream()) {
            return new InMemoryInputFile(url, file.readAllBytes());
        } catch (java.io.IOException error) {
            throw new java.io.UncheckedIOException(error);
        }
    }

    public OutputFile newOutputFile(String url) {
        throw new UnsupportedOperationException();
    }

    public void deleteFile(String url) {
        throw new UnsupportedOperationException();
    }
}
