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
use base64::prelude::{BASE64_STANDARD, Engine};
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
    /// `none`, `basic`, `oauth2` or `sigv4`. By default, the other options tell.
    LOGIN = "rest.auth.type": Text;
    /// The user for `basic`.
    USERNAME = "rest.auth.basic.username": Text;
    /// The password for `basic`.
    PASSWORD = "rest.auth.basic.password": Secret;
    /// Signs requests with the keys of AWS in the environment. By default, each of the next two options turns that on.
    SIGNS = "rest.sigv4-enabled": Flag;
    /// The service for the signature, such as `glue` or `s3tables`. By default, it is `execute-api`.
    SIGNING_NAME = "rest.signing-name": Text;
    /// The region for the signature. By default, it is `client.region`.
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

declare_options! { CLIENT_OPTIONS:
    /// The part of the catalog's URLs after `/v1`, unless the catalog names it.
    PREFIX = "prefix": Text;
    /// A header of each request to the catalog, such as `header.Polaris-Realm`.
    HEADERS = "header.*": Text;
    /// The audience of the tokens for `credential`.
    AUDIENCE = "audience": Text;
    /// The resource of those tokens.
    RESOURCE = "resource": Text;
    /// One of Iceberg's own classes for S3, Google or Azure. The location of a table chooses the client here.
    FILE_IO = "io-impl": Text;
    /// The region of the bucket.
    REGION = "client.region": Text;
    /// The URL of a store that works like S3.
    ENDPOINT = "s3.endpoint": Text;
    /// `false` puts the name of the bucket into the host of `s3.endpoint`. By default, it is in the path.
    PATH_STYLE = "s3.path-style-access": Flag;
    /// The id of the key for the bucket. Keys that the catalog hands out replace it.
    KEY_ID = "s3.access-key-id": Text;
    /// The secret of that key.
    SECRET_KEY = "s3.secret-access-key": Secret;
    /// The token of a temporary key.
    SESSION_TOKEN = "s3.session-token": Secret;
    /// The encryption by the store: `none`, `s3`, `kms`, `dsse-kms` or `custom`.
    ENCRYPTION = "s3.sse.type": Text;
    /// The id of the key in KMS, or the key for `custom` in Base64.
    ENCRYPTION_KEY = "s3.sse.key": Secret;
}

const FILE_IOS: [&str; 4] = ["S3FileIO", "ResolvingFileIO", "GCSFileIO", "ADLSFileIO"];

pub const ICEBERG: Listed = Listed {
    name: "iceberg",
    options: &[OPTIONS, CLIENT_OPTIONS, MIRROR_OPTIONS, TLS_OPTIONS],
    open: &open,
};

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

fn open(mut declared: Declaration<'_>) -> PlanResult<Box<dyn TableConnector>> {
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

    let name = name_in_catalog(&mut declared)?;
    // Instants fit the timestamps of Iceberg with and without a zone.
    let columns = table.columns.iter().map(|column| types::for_parquet(column, &[])).collect();
    let mut sink = IcebergSink::rest(&options.required(URI)?.value, name)
        .with_columns(columns)
        .tls(declared.tls()?.unwrap_or_default())
        .partition_by(partitions)
        .upsert_on(table.key_names())
        .expects_new_table(declared.is_from_query);

    for option in &options.0 {
        sink = match option.name.as_str() {
            WAREHOUSE => sink.warehouse(&option.value),
            ALLOW_REEMIT => sink.allow_reemit(option.flag()?),
            SCOPE => sink.scope(&option.value),
            TOKEN_URL => sink.token_url(&option.value),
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

    let sink = with_login(with_client_options(sink, &mut declared)?, options)?;
    Ok(Box::new(Iceberg { sink, is_owned: declared.owns_table()? }))
}

fn name_in_catalog(declared: &mut Declaration<'_>) -> PlanResult<String> {
    let database = &declared.options.required(DATABASE)?.value;
    let table = declared.options.text(TABLE).unwrap_or(declared.name.to_owned());
    if let Some((levels, last)) = table.rsplit_once('.') {
        declared.warnings.push(format!(
            "a dot separates namespaces, so '{table}' is the table '{last}' in '{database}.{levels}'; for a table in '{database}', choose a name without one"
        ));
    }
    Ok(format!("{database}.{table}"))
}

fn with_client_options(
    mut sink: IcebergSink,
    declared: &mut Declaration<'_>,
) -> PlanResult<IcebergSink> {
    let options = declared.options;
    if let Some(class) = options.text(FILE_IO)
        && !FILE_IOS.iter().any(|known| class.ends_with(known))
    {
        declared.warnings.push(format!(
            "'{FILE_IO}' has no effect: the location of '{}' chooses its client",
            declared.name
        ));
    }
    check_bucket(options)?;

    let names: Vec<_> = CLIENT_OPTIONS.iter().map(|option| option.name).collect();
    for option in options.0.iter().filter(|option| is_listed(&option.name, &names)) {
        let value = if option.name == PATH_STYLE {
            option.flag()?.to_string()
        } else {
            option.value.clone()
        };
        sink = sink.catalog_property(&option.name, value);
    }
    Ok(sink)
}

/// Refuses wrong options for S3 here, because the errors of its client name only variables.
fn check_bucket(options: &Options) -> PlanResult {
    if let Some(endpoint) = options.get(ENDPOINT)
        && !is_listed(&endpoint.value, &["http://*", "https://*"])
    {
        return Err(endpoint.invalid("a URL such as http://host:9000"));
    }
    if options.get(KEY_ID).or(options.get(SECRET_KEY)).is_some() {
        options.required(KEY_ID).and(options.required(SECRET_KEY))?;
    }

    let kinds = ["none", "s3", "kms", "dsse-kms", "custom"].map(|kind| (kind, kind));
    if options.read(ENCRYPTION, |option| option.choice(&kinds))? == Some("custom") {
        let key = options.required(ENCRYPTION_KEY)?;
        if BASE64_STANDARD.decode(&key.value).is_err() {
            refuse!(at: key.position, "invalid '{ENCRYPTION_KEY}': expected Base64");
        }
    }
    Ok(())
}

/// A value of `rest.auth.type`.
#[derive(Clone, Copy)]
enum Login {
    None,
    Basic,
    OAuth,
    Amazon,
}

fn with_login(sink: IcebergSink, options: &Options) -> PlanResult<IcebergSink> {
    let choices = [
        ("none", Login::None),
        ("basic", Login::Basic),
        ("oauth2", Login::OAuth),
        ("sigv4", Login::Amazon),
    ];
    let chosen = options.read(LOGIN, |option| option.choice(&choices))?;
    let names_signature = options.get(SIGNING_NAME).or(options.get(SIGNING_REGION)).is_some();
    let secret =
        options.0.iter().rfind(|option| [CREDENTIAL, TOKEN].contains(&option.name.as_str()));

    let login = match (options.read(SIGNS, Setting::flag)?, chosen) {
        (Some(true), _) => Login::Amazon,
        (_, Some(login)) => login,
        (None, None) if names_signature => Login::Amazon,
        _ if options.get(USERNAME).is_some() => Login::Basic,
        _ if secret.is_some() => Login::OAuth,
        _ => Login::None,
    };

    Ok(match login {
        Login::None => sink,
        Login::Basic => {
            let both = format!(
                "{}:{}",
                options.required(USERNAME)?.value,
                options.required(PASSWORD)?.value
            );
            sink.catalog_property(
                "header.Authorization",
                format!("Basic {}", BASE64_STANDARD.encode(both)),
            )
        }
        Login::OAuth => match secret.map_or_else(|| options.required(CREDENTIAL), Ok)? {
            token if token.name == TOKEN => sink.token(&token.value),
            Setting { value, .. } => {
                let (id, secret) = value.split_once(':').unwrap_or(("", value));
                sink.credential(id, secret)
            }
        },
        Login::Amazon => {
            let region =
                options.required(SIGNING_REGION).or_else(|lack| options.get(REGION).ok_or(lack))?;
            sink.sign_for(
                options.text(SIGNING_NAME).unwrap_or("execute-api".to_owned()),
                &region.value,
            )
        }
    })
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
