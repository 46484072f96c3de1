//! The connector `iceberg`: it appends to a table in a REST catalog, or upserts by the primary key.

use super::connector::{
    Abilities, Declaration, Listed, MIRROR_OPTIONS, TLS_OPTIONS, TableConnector, Writing,
};
use super::declared::declare_options;
use super::{Accepts, Table, sink};
use crate::options::{Options, Setting, is_listed};
use crate::problem::{PlanResult, refuse};
use crate::row::layout::{Notation, Rules};
use crate::row::types;
use tidegate::prelude::*;
use tidegate::stream::SinkHandle;

declare_options! { OPTIONS:
    /// The URL of the catalog, which ends before `/v1`.
    URI = "uri": Text;
    /// Only `rest`.
    CATALOG_TYPE = "catalog-type": Text or "rest";
    /// Flink needs it; here it has no effect.
    CATALOG_NAME = "catalog-name": Text;
    /// The namespace of the table.
    DATABASE = "catalog-database": Text or "default_database";
    /// The name of the table in the catalog. By default, it is that in the script.
    TABLE = "catalog-table": Text;
    /// The warehouse, in catalogs that have several.
    WAREHOUSE = "warehouse": Text;
    /// The login of a client of OAuth 2, as `id:secret`.
    CREDENTIAL = "credential": Secret;
    /// The scope for `credential`.
    SCOPE = "scope": Text or "catalog";
    /// The URL that issues tokens for `credential`. By default, the catalog does.
    TOKEN_URL = "oauth2-server-uri": Text;
    /// A fixed bearer token.
    TOKEN = "token": Secret;
    /// Signs requests with the keys of AWS. By default, each of the next two options turns that on.
    SIGNS = "rest.sigv4-enabled": Flag;
    /// The service for the signature, such as `glue` or `s3tables`.
    SIGNING_NAME = "rest.signing-name": Text;
    /// The region for the signature.
    SIGNING_REGION = "rest.signing-region": Text;
    /// The folder of a new table. By default, the catalog chooses it.
    LOCATION = "location": Text;
    /// Any property of the table, such as `table-properties.history.expire.min-snapshots-to-keep`.
    PROPERTIES = "table-properties.*": Text;
    /// Removes old snapshots and their files. By default, the sink does that only in a table that it has created.
    EXPIRES = "sink.expire-snapshots": Flag;
    /// Only `2`.
    VERSION = "format-version": Number or "2";
    /// Only `parquet`.
    FILE_FORMAT = "write.format.default": Text or "parquet";
    /// Lets the job resume from a savepoint that is older than its rows in the table. Later rows are then written twice.
    ALLOW_REEMIT = "sink.allow-reemit": Flag or "false";
    /// A table upserts if it has a primary key, so this must agree with that.
    UPSERTS = "write.upsert.enabled": Flag;
    /// Commits a snapshot this often. The default is 1 minute, and 5 for upserts.
    ROLL_INTERVAL = "sink.rolling-policy.rollover-interval": Time;
    /// Commits earlier once a file would have about this size.
    FILE_SIZE = "write.target-file-size-bytes": Size or "128 MB";
    /// The time for which the job waits for a catalog or a bucket that fails.
    OUTAGE_TIMEOUT = "outage-timeout": Time or "2 min";
}

pub const ICEBERG: Listed =
    Listed { name: "iceberg", options: &[OPTIONS, MIRROR_OPTIONS, TLS_OPTIONS], open: &open };

/// Returns the options of a table in a catalog of the type `iceberg`. Some of its own are properties of the table there.
pub fn options_in_iceberg_catalog(
    catalog: &Options,
    database: &str,
    own: &[Setting],
) -> Vec<Setting> {
    let mut options =
        vec![Setting::implied("connector", ICEBERG.name), Setting::implied(DATABASE, database)];
    options.extend(
        catalog
            .0
            .iter()
            .filter(|option| !is_listed(&option.name, &["type", "default-database"]))
            .cloned(),
    );

    for mut option in own.iter().cloned() {
        let is_declared = ICEBERG.options().any(|declared| declared.name == option.name);
        if !is_declared
            && is_listed(&option.name, &["write.*", "read.*", "commit.*", "history.*", "gc.*"])
        {
            option.name = PROPERTIES.replace('*', &option.name);
        }
        options.push(option);
    }
    options
}

fn open(declared: Declaration<'_>) -> PlanResult<Box<dyn TableConnector>> {
    declared.check_options(&[])?;
    let Declaration { options, table, partitions, .. } = declared;
    for (name, only) in [(CATALOG_TYPE, "rest"), (VERSION, "2"), (FILE_FORMAT, "parquet")] {
        options.required(name)?.choice(&[(only, ())])?;
    }
    // The sink checks those with a transform.
    for column in partitions.iter().filter(|partition| !partition.ends_with(')')) {
        table.column(column)?;
    }
    if let Some(option) = options.get(UPSERTS)
        && option.flag()? == table.key.is_empty()
    {
        refuse!(at: option.position, "a table of 'iceberg' upserts if it has a PRIMARY KEY, and only then; change that or '{UPSERTS}'");
    }

    let name = options.text(TABLE).unwrap_or(declared.name.to_owned());
    let name = format!("{}.{name}", options.required(DATABASE)?.value);
    // Instants fit the timestamps of Iceberg with and without a zone.
    let columns = table.columns.iter().map(|column| types::for_parquet(column, &[])).collect();
    let mut sink = IcebergSink::rest(&options.required(URI)?.value, name)
        .with_columns(columns)
        .tls(declared.tls()?.unwrap_or_default())
        .partition_by(partitions)
        .upsert_on(table.key_names());

    for option in &options.0 {
        sink = match option.name.as_str() {
            WAREHOUSE => sink.warehouse(&option.value),
            CREDENTIAL => {
                let (id, secret) = option.value.split_once(':').unwrap_or(("", &option.value));
                sink.credential(id, secret)
            }
            ALLOW_REEMIT => sink.allow_reemit(option.flag()?),
            SCOPE => sink.scope(&option.value),
            TOKEN_URL => sink.token_url(&option.value),
            TOKEN => sink.token(&option.value),
            ROLL_INTERVAL => sink.roll_every(option.duration()?),
            FILE_SIZE => sink.roll_bytes(option.bytes()?),
            OUTAGE_TIMEOUT => sink.outage_timeout(option.duration()?),
            LOCATION => sink.location(&option.value),
            EXPIRES => sink.expire_snapshots(option.flag()?),
            name if let Some(property) = name.strip_prefix(PROPERTIES.trim_end_matches('*')) => {
                sink.property(property, &option.value)
            }
            _ => sink,
        };
    }

    let names_signature = options.get(SIGNING_NAME).or(options.get(SIGNING_REGION)).is_some();
    if options.read(SIGNS, Setting::flag)?.unwrap_or(names_signature) {
        sink = sink.sign_for(
            &options.required(SIGNING_NAME)?.value,
            &options.required(SIGNING_REGION)?.value,
        );
    }
    Ok(Box::new(Iceberg { sink, is_owned: declared.owns_table()? }))
}

struct Iceberg {
    sink: IcebergSink,
    is_owned: bool,
}

impl TableConnector for Iceberg {
    fn abilities(&self, table: &Table) -> Abilities {
        let accepts = if table.key.is_empty() { Accepts::NewRows } else { Accepts::Upserts };
        Abilities { accepts: Some(accepts), commits: true, ..Abilities::default() }
    }

    fn write(
        &self,
        Writing { table, rows, skipped, on_error, .. }: Writing<'_>,
    ) -> PlanResult<SinkHandle> {
        let rules = Rules { notation: Notation::Arrow, ..Rules::default() };
        let layout = table.written_layout(&table.physical(), skipped, &rules);
        let sink = self.sink.clone().on_error(on_error);

        Ok(if table.key.is_empty() {
            sink::records(rows, layout).sink("sink", sink)
        } else if self.is_owned {
            sink::changes(rows, layout).sink("sink", sink.changes().owns_table())
        } else {
            sink::changes(rows, layout).sink("sink", sink.changes())
        })
    }
}
