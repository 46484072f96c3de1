//! The options of Flink's connectors and formats that ours don't declare. One that changes answers or security is never ignored.

use super::Listed;
use crate::options::{Options, Setting, is_listed};
use crate::problem::{PlanResult, Problem};
use Treatment::{Ignored, Only, Renamed};

#[derive(Clone, Copy)]
pub enum Treatment {
    Renamed(&'static str),
    /// It gets a warning.
    Ignored,
    /// These values say what happens anyway. Any other is refused with this advice.
    Only(&'static [&'static str], &'static str),
}

/// Names, and what becomes of them. The first rule that has a name counts.
pub type Rule = (&'static [&'static str], Treatment);

/// Stands for any connector.
const ALL: &str = "all connectors";

/// The rules of connectors.
pub const OF_CONNECTORS: &[(&[&str], &[Rule])] = &[
    (&["kafka", "upsert-kafka"], KAFKA),
    (&["jdbc"], JDBC),
    (&["postgres-cdc"], POSTGRES_CDC),
    (&["filesystem"], FILESYSTEM),
    (&["iceberg"], ICEBERG),
    (&["print"], &[(&["standard-error"], Ignored)]),
    (&[ALL], COMMON),
];

/// The rules of formats, for the names after that of the format.
pub const OF_FORMATS: &[(&[&str], &[Rule])] = &[
    (&["csv"], CSV),
    (&["json", "debezium-json"], JSON),
    (&["avro-confluent", "debezium-avro-confluent", "json-confluent"], REGISTRY),
    (&["avro"], AVRO),
    (&["parquet"], PARQUET),
    (
        &["protobuf"],
        &[(
            &["message-class-name"],
            Only(&[], "name a 'descriptor-set' from protoc, and its 'message'"),
        )],
    ),
    (&["raw"], &[(&["charset"], Only(&["UTF-8", "UTF8"], "read BYTES, and DECODE them"))]),
];

const COMMON: &[Rule] = &[
    (&["connector.path"], Renamed("path")),
    (&["format.type"], Renamed("format")),
    (
        &[
            "sink.parallelism",
            "scan.parallelism",
            "sink.buffer-flush.*",
            "sink.max-retries",
            "lookup.*",
            "scan.fetch-size",
            "driver",
        ],
        Ignored,
    ),
    (
        &[
            "sink.partition-commit.*",
            "partition.time-extractor.*",
            "sink.rolling-policy.check-interval",
            "decoding.plugin.name",
        ],
        Ignored,
    ),
    (&["scan.watermark.emit.strategy", "scan.watermark.alignment.*", "property-version"], Ignored),
];

const KAFKA: &[Rule] = &[
    (&["sink.semantic"], Renamed("sink.delivery-guarantee")),
    (&["sink.transaction-naming-strategy"], Ignored),
    (
        &["scan.bounded.timestamp-millis", "scan.bounded.specific-offsets"],
        Only(&[], "end at 'latest-offset', and filter by METADATA"),
    ),
    (&["properties.fetch.max.wait.ms"], Renamed("properties.fetch.wait.max.ms")),
    (&["properties.max.request.size"], Renamed("properties.message.max.bytes")),
    (
        &["properties.partition.discovery.interval.ms"],
        Renamed("scan.topic-partition-discovery.interval"),
    ),
    (&["properties.ssl.truststore.certificates"], Renamed("properties.ssl.ca.pem")),
    (&["properties.ssl.keystore.certificate.chain"], Renamed("properties.ssl.certificate.pem")),
    (&["properties.ssl.keystore.key"], Renamed("properties.ssl.key.pem")),
    (
        &["properties.ssl.keystore.type"],
        Only(&["PEM", "PKCS12"], "convert the store to PKCS12 with keytool -importkeystore"),
    ),
    (
        &["properties.ssl.truststore.*"],
        Only(
            &["PEM"],
            "export the certificates with keytool -list -rfc, and name that file in 'properties.ssl.ca.location'",
        ),
    ),
    (
        &[
            "properties.enable.auto.commit",
            "properties.commit.offsets.on.checkpoint",
            "properties.zookeeper.*",
            "properties.flink.*",
        ],
        Ignored,
    ),
    (
        &[
            "properties.buffer.memory",
            "properties.max.block.ms",
            "properties.receive.buffer.bytes",
            "properties.send.buffer.bytes",
        ],
        Ignored,
    ),
    (
        &[
            "properties.default.api.timeout.ms",
            "properties.client.id.prefix",
            "properties.register.consumer.metrics",
            "properties.metric*",
        ],
        Ignored,
    ),
    (
        &[
            "properties.key.serializer",
            "properties.value.serializer",
            "properties.key.deserializer",
            "properties.value.deserializer",
        ],
        Ignored,
    ),
    (
        &["properties.ssl.protocol", "properties.ssl.enabled.protocols"],
        Only(
            &["TLS", "TLSv1.2", "TLSv1.2,TLSv1.3"],
            "OpenSSL takes the newest version that the broker offers; restrict it there",
        ),
    ),
    (
        &["properties.sasl.oauthbearer.client.credentials.client.id"],
        Renamed("properties.sasl.oauthbearer.client.id"),
    ),
    (
        &["properties.sasl.oauthbearer.client.credentials.client.secret"],
        Renamed("properties.sasl.oauthbearer.client.secret"),
    ),
    (
        &[
            "properties.sasl.login.connect.timeout.ms",
            "properties.sasl.login.read.timeout.ms",
            "properties.sasl.login.refresh.*",
            "properties.sasl.login.retry.*",
        ],
        Ignored,
    ),
    (
        &["properties.sasl.oauthbearer.jwt.retriever.class"],
        Only(
            &[
                "org.apache.kafka.common.security.oauthbearer.ClientCredentialsJwtRetriever",
                "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
            ],
            "log in with the id and the secret of a client",
        ),
    ),
    (&["properties.cleanup.policy", "properties.metadata.max.idle.ms"], Ignored),
];

const JDBC: &[Rule] = &[
    (
        &["lookup.partial-cache.caching-missing-key"],
        Renamed("lookup.partial-cache.cache-missing-key"),
    ),
    (
        &[
            "connection.max-retry-timeout",
            "scan.auto-commit",
            "scan.partition.num",
            "filter.handling.policy",
        ],
        Ignored,
    ),
];

const POSTGRES_CDC: &[Rule] = &[
    (&["debezium.slot.name"], Renamed("slot.name")),
    (&["debezium.publication.name"], Renamed("publication.name")),
    (&["changelog-mode"], Only(&["all", "upsert"], "remove it")),
    (
        &["scan.startup.mode", "debezium.snapshot.mode"],
        Only(&["initial"], "the table is always read whole first; for that alone, use 'jdbc'"),
    ),
    (
        &["scan.read-changelog-as-append-only.enabled"],
        Only(&["false"], "write the changes as 'debezium-json', and read them as 'json'"),
    ),
    (
        &[
            "scan.incremental.*",
            "scan.snapshot.*",
            "scan.lsn-commit.*",
            "scan.newly-added-table.enabled",
            "scan.include-partitioned-tables.enabled",
        ],
        Ignored,
    ),
    (&["chunk-*", "connect.*", "connection.pool.size", "heartbeat.*"], Ignored),
    (
        &[
            "debezium.plugin.name",
            "debezium.publication.autocreate.mode",
            "debezium.heartbeat.*",
            "debezium.max.*",
            "debezium.poll.*",
        ],
        Ignored,
    ),
    (
        &[
            "debezium.decimal.handling.mode",
            "debezium.slot.drop.on.stop",
            "debezium.snapshot.fetch.size",
        ],
        Ignored,
    ),
    (
        &["debezium.*"],
        Only(
            &[],
            "Debezium doesn't run here; put settings of TLS into 'url', and filters into the query",
        ),
    ),
];

const FILESYSTEM: &[Rule] = &[
    (
        &[
            "auto-compaction",
            "compaction.*",
            "sink.rolling-policy.inactivity-interval",
            "sink.shuffle-by-partition.enable",
            "source.report-statistics",
        ],
        Ignored,
    ),
    (
        &["partition.default-name"],
        Only(&["__HIVE_DEFAULT_PARTITION__"], "replace NULL with COALESCE"),
    ),
    (
        &["source.path.regex-pattern"],
        Only(&[], "write a pattern such as 'logs/*.json' into 'path'"),
    ),
];

const ICEBERG: &[Rule] = &[
    (&["upsert-enabled"], Renamed("write.upsert.enabled")),
    (&["catalog-impl"], Only(&["org.apache.iceberg.rest.RESTCatalog"], "use a REST catalog")),
    (&["s3.access-key"], Renamed("s3.access-key-id")),
    (&["s3.secret-key"], Renamed("s3.secret-access-key")),
    (&["s3.region"], Renamed("client.region")),
    (&["s3.path.style.access"], Renamed("s3.path-style-access")),
    (
        &[
            "cache-enabled",
            "cache.*",
            "clients",
            "write.distribution-mode",
            "write.parquet.*",
            "write-parallelism",
        ],
        Ignored,
    ),
    (
        &[
            "token-refresh-enabled",
            "token-exchange-enabled",
            "token-expires-in-ms",
            "rest.client.*",
            "rest-metrics-reporting-enabled",
        ],
        Ignored,
    ),
    (
        &[
            "s3.multipart.*",
            "s3.staging-dir",
            "s3.retry.*",
            "s3.crt.*",
            "s3.analytics-accelerator.*",
            "s3.preload-client-enabled",
        ],
        Ignored,
    ),
    (
        &[
            "s3.checksum-enabled",
            "s3.chunked-encoding-enabled",
            "s3.delete.batch-size",
            "s3.delete.num-threads",
            "s3.sse.md5",
        ],
        Ignored,
    ),
    (
        &[
            "s3.acceleration-enabled",
            "s3.dualstack-enabled",
            "s3.cross-region-access-enabled",
            "client.refresh-credentials-*",
        ],
        Ignored,
    ),
    (
        &["s3.remote-signing-enabled", "s3.access-grants.enabled"],
        Only(&["false"], "let the catalog hand out keys, or set 's3.access-key-id'"),
    ),
    (&["s3.delete-enabled"], Only(&["true"], "deny the deletions in the bucket's policy")),
    (
        &["s3.*"],
        Only(&[], "set that on the bucket, as a policy, a default or a rule for its lifecycle"),
    ),
    (
        &["client.*"],
        Only(
            &[],
            "set 's3.access-key-id' or the variables of AWS, or give the role to the machine or the pod",
        ),
    ),
];

const CSV: &[Rule] = &[
    (&["quote-character"], Only(&["\""], "read the lines as 'raw', and split them in the query")),
    (
        &["escape-character"],
        Only(&[], "for an escape inside of quotes, set 'csv.escape-in-quotes'"),
    ),
    (
        &["write-bigdecimal-in-scientific-notation"],
        Only(&["false"], "decimals are always written with all their digits"),
    ),
];

const JSON: &[Rule] =
    &[(&["encode.decimal-as-plain-number", "decode.json-parser.enabled"], Ignored)];

const REGISTRY: &[Rule] = &[
    (&["schema-registry.url"], Renamed("url")),
    (&["schema-registry.subject"], Renamed("subject")),
    (&["schema-registry.schema"], Renamed("schema")),
    (&["bearer-auth.credentials-source"], Only(&["STATIC_TOKEN"], "give a 'bearer-auth.token'")),
    (
        &["ssl.keystore.*", "ssl.truststore.*", "properties*"],
        Only(&[], "name a private authority in the format's 'ssl.ca.location', as PEM"),
    ),
];

const AVRO: &[Rule] = &[
    (&["codec"], Ignored),
    (&["encoding"], Only(&["binary"], "use the format 'json'")),
    (&["timestamp_mapping.legacy"], Only(&["true"], "give the format a 'schema'")),
];

const PARQUET: &[Rule] = &[
    (
        &[
            "compression",
            "block.size",
            "page.size",
            "dictionary.*",
            "enable.dictionary",
            "batch-size",
        ],
        Ignored,
    ),
    (&["utc-timezone", "write.int64.timestamp"], Only(&["true"], "times are always counts in UTC")),
];

/// Returns the options of a table that its connector must apply.
pub fn translate(
    table: &str,
    listed: &Listed,
    written: Vec<Setting>,
    warnings: &mut Vec<String>,
) -> PlanResult<Options> {
    let mut applied = Vec::new();
    let mut ignored = Vec::new();
    let mut problems = Vec::new();

    for option in written {
        match treatment_of(&option.name, listed) {
            None => applied.push(option),
            Some((prefix, Renamed(name))) => {
                applied.push(Setting { name: format!("{prefix}{name}"), ..option })
            }
            Some((_, Ignored)) => ignored.push(option.name),
            Some((_, Only(values, _)))
                if values.iter().any(|value| value.eq_ignore_ascii_case(&option.value)) => {}
            Some((_, Only(values, advice))) => {
                let what = if values.len() == 1 && !option.name.contains("truststore") {
                    "this value of "
                } else {
                    ""
                };
                let problem = Problem::new(format_args!(
                    "{what}the option '{:.100}' is not supported; {advice}",
                    option.name
                ));
                problems.push(problem.at(option.position));
            }
        }
    }

    if !ignored.is_empty() {
        warnings.push(format!("these options of '{table}' have no effect: {}", ignored.join(", ")));
    }
    Problem::all(problems).map(|()| Options(applied))
}

/// Also returns the start of the name that the rule doesn't concern, such as `value.csv.`.
fn treatment_of<'a>(name: &'a str, listed: &Listed) -> Option<(&'a str, Treatment)> {
    let find = |lists: &[(&[&str], &[Rule])], owner: &str, name: &str| {
        let (_, rules) = lists.iter().find(|(owners, _)| owners.contains(&owner))?;
        rules.iter().find(|(names, _)| is_listed(name, names)).map(|(_, treatment)| *treatment)
    };

    if listed.options().any(|option| option.name == name) {
        return None;
    }
    if let Some(treatment) = find(OF_CONNECTORS, listed.name, name) {
        return Some(("", treatment));
    }
    if listed.options().any(|option| is_listed(name, &[option.name])) {
        return None;
    }
    if let Some(treatment) = find(OF_CONNECTORS, ALL, name) {
        return Some(("", treatment));
    }

    let (format, own) = name
        .strip_prefix("key.")
        .or(name.strip_prefix("value."))
        .unwrap_or(name)
        .split_once('.')?;
    Some((name.strip_suffix(own)?, find(OF_FORMATS, format, own)?))
}
