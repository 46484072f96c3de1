import java.util.*;
import org.apache.flink.configuration.*;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;
import org.apache.flink.table.api.*;
import org.apache.flink.table.api.internal.TableEnvironmentImpl;
import org.apache.flink.table.catalog.*;
import org.apache.flink.table.connector.ChangelogMode;
import org.apache.flink.table.connector.sink.*;
import org.apache.flink.table.connector.sink.abilities.*;
import org.apache.flink.table.connector.source.*;
import org.apache.flink.table.connector.source.abilities.SupportsReadingMetadata;
import org.apache.flink.table.connector.source.lookup.LookupFunctionProvider;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.factories.*;
import org.apache.flink.table.functions.LookupFunction;
import org.apache.flink.table.operations.*;
import org.apache.flink.table.operations.command.SetOperation;
import org.apache.flink.table.types.DataType;

/**
 * Tells whether Flink plans statements, and runs none. Connectors and catalogs are stand-ins, so no other system is needed.
 * A NUL ends each statement, and gets one line. An empty statement begins a new script.
 */
public class Plans implements org.apache.flink.table.module.Module, DynamicTableSourceFactory, DynamicTableSinkFactory {
    public static void main(String[] arguments) {
        var statements = new Scanner(System.in, "UTF-8").useDelimiter("\0");
        var declarations = new ArrayList<String>();
        TableEnvironmentImpl tables = null;
        while (statements.hasNext()) {
            var statement = statements.next().strip();
            try {
                // An environment can't change its mode.
                if (statement.isEmpty() || statement.matches("(?is)SET\\W+execution.runtime-mode.*")) {
                    if (statement.isEmpty()) declarations.clear();
                    tables = environment(statement.toLowerCase().contains("batch"));
                    for (var earlier : declarations) plan(tables, earlier);
                } else if (plan(tables, statement)) {
                    declarations.add(statement);
                }
                System.out.println("done 0");
            } catch (Throwable error) {
                System.out.println("failed " + error.toString().replaceAll("\\s", " "));
            }
        }
        System.exit(0);
    }

    static TableEnvironmentImpl environment(boolean isBatch) {
        var tables = TableEnvironmentImpl.create(isBatch ? EnvironmentSettings.inBatchMode() : EnvironmentSettings.inStreamingMode());
        tables.getConfig().set("table.exec.sink.require-on-conflict", "false");
        tables.loadModule("stand-ins", new Plans());
        return tables;
    }

    /** Returns true for a declaration. */
    static boolean plan(TableEnvironmentImpl tables, String statement) {
        if (statement.matches("(?is)(ADD JAR|LOAD MODULE|RESET|BEGIN STATEMENT SET|END)\\b.*")) return false;
        if (statement.matches("(?is)CREATE\\s+CATALOG.*")) {
            var name = statement.replaceFirst("(?i)IF NOT EXISTS", "").split("[\\s`]+")[2];
            tables.registerCatalog(name, new GenericInMemoryCatalog(name));
            return true;
        }

        var operation = tables.getParser().parse(statement.replaceFirst("(?is)^EXECUTE\\s+STATEMENT\\s+SET\\s+BEGIN", "")).get(0);
        if (operation instanceof SetOperation) return false;
        if (operation instanceof CreateTableASOperation filled) {
            tables.explainInternal(List.of(filled.getChild()));
            operation = filled.getCreateTableOperation();
        } else if (operation instanceof QueryOperation || operation instanceof ModifyOperation) {
            tables.explainInternal(List.of(operation));
            return false;
        }
        if (!statement.matches("(?is)(CREATE|DROP|ALTER|USE)\\b.*") || statement.matches("(?is).*USING\\s+JAR.*")) return false;
        tables.executeInternal(operation);
        return true;
    }

    public Optional<DynamicTableSourceFactory> getTableSourceFactory() { return Optional.of(this); }
    public Optional<DynamicTableSinkFactory> getTableSinkFactory() { return Optional.of(this); }
    public DynamicTableSource createDynamicTableSource(Context context) { return new StandIn(context); }
    public DynamicTableSink createDynamicTableSink(Context context) { return new StandIn(context); }
    public String factoryIdentifier() { return "stand-in"; }
    public Set<ConfigOption<?>> requiredOptions() { return Set.of(); }
    public Set<ConfigOption<?>> optionalOptions() { return Set.of(); }

    /** A table with the kinds of changes that its connector would read and write. */
    static class StandIn implements ScanTableSource, LookupTableSource, DynamicTableSink, SupportsReadingMetadata,
            SupportsWritingMetadata, SupportsPartitioning, SupportsOverwrite {
        final Map<String, DataType> metadata = new LinkedHashMap<>();
        final String kind;

        StandIn(DynamicTableFactory.Context context) {
            var options = context.getCatalogTable().getOptions();
            if (!options.containsKey("connector") && context.getObjectIdentifier().getCatalogName().equals("default_catalog")) {
                throw new ValidationException("the table has no connector");
            }
            kind = options.get("connector") + " " + options.getOrDefault("format", options.get("value.format"));
            for (var column : context.getCatalogTable().getResolvedSchema().getColumns()) {
                if (column instanceof Column.MetadataColumn known) metadata.put(known.getMetadataKey().orElse(known.getName()), known.getDataType());
            }
        }

        public ChangelogMode getChangelogMode() {
            if (kind.startsWith("upsert")) return ChangelogMode.upsert();
            return kind.matches(".*(cdc|debezium|canal|maxwell).*") ? ChangelogMode.all() : ChangelogMode.insertOnly();
        }

        public ChangelogMode getChangelogMode(ChangelogMode wanted) { return kind.matches("(kafka|filesystem) .*") ? getChangelogMode() : wanted; }
        public ScanRuntimeProvider getScanRuntimeProvider(ScanContext context) {
            return InputFormatProvider.of(new org.apache.flink.table.runtime.operators.values.ValuesInputFormat(null, null));
        }
        public LookupRuntimeProvider getLookupRuntimeProvider(LookupContext context) { return LookupFunctionProvider.of(new NoRows()); }
        public SinkRuntimeProvider getSinkRuntimeProvider(DynamicTableSink.Context context) { return SinkV2Provider.of(new DiscardingSink<>()); }
        public Map<String, DataType> listReadableMetadata() { return metadata; }
        public Map<String, DataType> listWritableMetadata() { return metadata; }
        public void applyReadableMetadata(List<String> keys, DataType type) {}
        public void applyWritableMetadata(List<String> keys, DataType type) {}
        public void applyStaticPartition(Map<String, String> partition) {}
        public void applyOverwrite(boolean overwrite) {}
        public StandIn copy() { return this; }
        public String asSummaryString() { return kind; }
    }

    public static class NoRows extends LookupFunction {
        public Collection<RowData> lookup(RowData key) { return List.of(); }
    }
}
