import java.util.*;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.table.annotation.DataTypeHint;
import org.apache.flink.table.api.*;
import org.apache.flink.table.data.StringData;

/** Runs scripts in Flink's streaming mode, on loopback. A NUL ends each, and gets one line: its CPU-seconds, or its error. */
public class Statements {
    public static void main(String[] arguments) {
        var scripts = new Scanner(System.in, "UTF-8").useDelimiter("\0");
        while (scripts.hasNext()) {
            var script = scripts.next();
            try {
                double before = seconds();
                run(script);
                System.out.println("done " + (seconds() - before));
            } catch (Throwable error) {
                while (error.getCause() != null) error = error.getCause();
                System.out.println("failed " + error.toString().replace('\n', ' '));
            }
        }
        System.exit(0);
    }

    static double seconds() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toMillis() / 1000.0;
    }

    static void run(String script) throws Exception {
        var settings = new Configuration();
        for (var name : "rest.address rest.bind-address jobmanager.bind-host taskmanager.bind-host taskmanager.host".split(" ")) {
            settings.setString(name, "127.0.0.1");
        }
        settings.setString("parallelism.default", "1");
        settings.setString("pipeline.object-reuse", "true");
        settings.setString("table.local-time-zone", "UTC");

        var tables = TableEnvironment.create(settings);
        tables.createTemporarySystemFunction("count_char", CountChar.class);
        for (var statement : script.split(";")) {
            // Only Flink's own client takes SET.
            var setting = statement.split("'");
            if (statement.strip().startsWith("SET ")) tables.getConfig().set(setting[1], setting[3]);
            else if (!statement.isBlank() && !statement.contains("CREATE FUNCTION")) tables.executeSql(statement).await();
        }
    }

    public static class CountChar extends org.apache.flink.table.functions.ScalarFunction {
        // Flink's own type of text spares it the decoding.
        public long eval(@DataTypeHint(value = "STRING", bridgedTo = StringData.class) StringData text, String character) {
            long count = 0;
            for (byte next : text.toBytes()) {
                if (next == character.charAt(0)) count++;
            }
            return count;
        }
    }
}
