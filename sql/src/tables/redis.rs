//! The connector `redis`: it keeps the last row of each primary key, and looks rows up by that. Its options have Arroyo's names.

use super::connector::{
    Abilities, Declaration, Listed, MIRROR_OPTIONS, OUTAGE_OPTIONS, Reads, TLS_OPTIONS,
    TableConnector, Writing,
};
use super::declared::declare_options;
use super::format::{Format, Kind};
use super::lookup::{ByKey, LOOKUP_OPTIONS, LookupTable, RowFinder, settings_of};
use super::source::Reading;
use super::{Accepts, Rows, Table, sink};
use crate::options::Setting;
use crate::problem::{PlanResult, refuse};
use crate::row::layout::Rules;
use tidegate::connectors::kit::StoreSink;
use tidegate::prelude::*;
use tidegate::stores::{Redis, RedisFormat, RedisLookup, RedisSink};
use tidegate::stream::SinkHandle;

declare_options! { OPTIONS:
    /// The server, as `redis://host:6379/0`, or `rediss://..` for TLS.
    ADDRESS = "address": Text;
    /// The URLs of some nodes of a Redis Cluster, with `,` between them, instead of `address`.
    CLUSTER = "cluster.addresses": Text;
    /// The user.
    USERNAME = "username": Text;
    /// The user's password.
    PASSWORD = "password": Secret;
    /// The text before each primary key.
    PREFIX = "target.key_prefix": Text;
    /// A key expires this many seconds after its last write.
    TIME_TO_LIVE = "target.ttl_secs": Number;
    /// Holds rows back until their checkpoint is complete. By default, it does if the query updates or deletes its rows.
    WAITS = "sink.wait-for-checkpoint": Flag;
    /// `json`, `hash`, or `raw` for the text of the only column beside the key. Each takes the options of `json` after its own name.
    FORMAT = "format": Text or "json";
}

pub const REDIS: Listed = Listed {
    name: "redis",
    options: &[OPTIONS, MIRROR_OPTIONS, TLS_OPTIONS, OUTAGE_OPTIONS, LOOKUP_OPTIONS],
    open: &open,
};

const FORMATS: [(&str, RedisFormat); 3] =
    [("json", RedisFormat::Json), ("hash", RedisFormat::Hash), ("raw", RedisFormat::Text)];

/// The keys with one prefix, as a table.
struct Keys {
    redis: Redis,
    sink: RedisSink,
    /// The columns in a value.
    columns: Vec<usize>,
    rules: Rules,
    waits: Option<bool>,
    is_owned: bool,
    outage_timeout: Option<Duration>,
    lookups: LookupSettings,
}

fn open(mut declared: Declaration<'_>) -> PlanResult<Box<dyn TableConnector>> {
    let Declaration { options, table, .. } = declared;
    let json = Format::new(options, "", &FORMATS.map(|(name, _)| (name, Kind::Json)))?;
    declared.check_options(&json.option_names())?;
    if table.key.is_empty() {
        refuse!("'redis' needs a key; add PRIMARY KEY (..) NOT ENFORCED");
    }

    let format = options.required(FORMAT)?.choice(&FORMATS)?;
    let columns = match format {
        RedisFormat::Text if table.beside_key().len() == 1 => table.beside_key(),
        RedisFormat::Text => {
            refuse!("the format 'raw' needs a single column beside the PRIMARY KEY")
        }
        _ => table.physical(),
    };

    let redis =
        server(&declared)?.key_prefix(options.text(PREFIX).unwrap_or_default()).format(format);
    let mut sink = RedisSink::new(redis.clone());
    if let Some(option) = options.get(TIME_TO_LIVE) {
        let Ok(seconds @ 1..) = option.number() else {
            return Err(option.invalid("a number of seconds from 1 on"));
        };
        sink = sink.time_to_live(Duration::from_secs(seconds));
    }

    Ok(Box::new(Keys {
        redis,
        sink,
        columns,
        rules: json.rules,
        waits: options.read(WAITS, Setting::flag)?,
        is_owned: declared.owns_table()?,
        outage_timeout: declared.outage_timeout()?,
        lookups: settings_of(&mut declared)?,
    }))
}

fn server(declared: &Declaration<'_>) -> PlanResult<Redis> {
    let options = declared.options;
    let redis = match options.get(CLUSTER) {
        None => Redis::url(&options.required(ADDRESS)?.value),
        Some(nodes) if options.get(ADDRESS).is_none() => {
            Redis::cluster(nodes.value.split(',').map(str::trim))
        }
        Some(nodes) => {
            refuse!(at: nodes.position, "a table has either '{ADDRESS}' or '{CLUSTER}'; remove one")
        }
    };

    let redis = options.text(USERNAME).into_iter().fold(redis, Redis::username);
    let redis = options.text(PASSWORD).into_iter().fold(redis, Redis::password);
    Ok(declared.tls()?.into_iter().fold(redis, Redis::tls))
}

impl TableConnector for Keys {
    fn abilities(&self, _: &Table) -> Abilities {
        Abilities {
            reads: Some(Reads::NewRows),
            allows_lookups: true,
            accepts: Some(Accepts::Upserts),
            ..Abilities::default()
        }
    }

    fn read(&self, reading: &Reading<'_>) -> PlanResult<Rows> {
        Err(reading.table.only_for_lookups())
    }

    fn write(&self, writing: Writing<'_>) -> PlanResult<SinkHandle> {
        let sink = self.sink.clone().changes().on_error(writing.on_error.clone());
        let sink = self.outage_timeout.into_iter().fold(sink, StoreSink::outage_timeout);
        let sink = if self.waits.unwrap_or(writing.has_changes) { sink.committed() } else { sink };
        let sink = if self.is_owned { sink.owns_table() } else { sink };
        Ok(sink::upserts(writing, &self.columns, &self.rules).sink("sink", sink))
    }

    fn finder(&self, lookup: LookupTable) -> PlanResult<RowFinder> {
        ByKey::finder(RedisLookup::new(self.redis.clone()), lookup, &self.lookups, &self.rules)
    }
}
