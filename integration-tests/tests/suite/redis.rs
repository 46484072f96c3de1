//! Redis, with a server for each test. The other client is `redis-cli`.

mod cluster;
mod traps;

use crate::{from_json, to_json};
use integration_tests::redis::Server;
use std::collections::HashMap;
use tidegate::prelude::*;
use tidegate::stores::{Redis, RedisFormat, RedisLookup, RedisSink};
use tidegate::testing::connectors::*;

mod sink {
    super::sink_suite!(super::Keys);
    super::sink_suite!(super::Keys: long_rows);
}

mod lookup {
    super::lookup_suite!(super::Keys);
}

mod committed {
    super::sink_suite!(super::Keys<false, true>: kills, cuts, old_run, outage, silence, long_rows, bad_record, other_target);
}

mod hash_sink {
    super::sink_suite!(super::Keys<true>: values, kills, cuts);
}

mod hash_lookup {
    super::lookup_suite!(super::Keys<true>: values, bad_record);
}

/// Returns each key with a prefix as a line of JSON.
const READ_ALL: &str = "
    local rows = {}
    for i, key in ipairs(redis.call('KEYS', ARGV[1] .. '*')) do
        redis.setresp(3)
        rows[i] = ARGV[2] == 'true' and cjson.encode(redis.call('HGETALL', key).map) or redis.call('GET', key)
    end
    return rows";

pub struct Keys<const ARE_HASHES: bool = false, const IS_COMMITTED: bool = false>(Server);

impl<const ARE_HASHES: bool, const IS_COMMITTED: bool> Keys<ARE_HASHES, IS_COMMITTED> {
    fn table(target: &Target) -> Redis {
        let format = if ARE_HASHES { RedisFormat::Hash } else { RedisFormat::Json };
        Redis::url(format!("redis://:{}@{}", target.password, target.address))
            .key_prefix(&target.table)
            .format(format)
    }
}

impl<const ARE_HASHES: bool, const IS_COMMITTED: bool> Fixture for Keys<ARE_HASHES, IS_COMMITTED> {
    fn start() -> Option<Self> {
        Server::start("").map(Keys)
    }

    fn address(&self) -> Option<String> {
        Some(self.0.address())
    }

    fn create(&mut self, unique: &str) -> String {
        format!("{unique}:")
    }

    fn restart(&mut self) {
        self.0.restart();
    }
}

impl<const ARE_HASHES: bool, const IS_COMMITTED: bool> SinkFixture
    for Keys<ARE_HASHES, IS_COMMITTED>
{
    fn promise(&self) -> Promise {
        Promise::LastRow
    }

    fn write(target: &Target, changes: DataStream<Change<i64, Sample>>) -> Result {
        let sink = RedisSink::new(Self::table(target)).changes();
        let sink = if IS_COMMITTED { sink.committed() } else { sink };
        changes
            .sink("redis", sink.outage_timeout(target.outage_timeout).on_error(target.on_error()));
        Ok(())
    }

    fn read(&mut self, prefix: &str) -> Vec<Sample> {
        let lines = self.0.ask(&format!("EVAL {READ_ALL:?} 0 {prefix} {ARE_HASHES}"));
        let read = |line| {
            if ARE_HASHES { from_hash(line).expect("it is a sample") } else { from_json(line) }
        };
        lines.lines().map(read).collect()
    }
}

fn from_hash(json: &str) -> anyhow::Result<Sample> {
    let hash: HashMap<String, String> = serde_json::from_str(json)?;
    Ok(Sample {
        id: hash["id"].parse()?,
        amount: hash["amount"].parse()?,
        weight: hash["weight"].parse()?,
        price: hash["price"].clone(),
        sold_at: Timestamp(hash["sold_at"].parse()?),
        note: hash.get("note").cloned(),
        photo: serde_json::from_str(&hash["photo"])?,
    })
}

impl<const ARE_HASHES: bool> LookupFixture for Keys<ARE_HASHES> {
    fn look_up(target: &Target, ids: DataStream<i64>) -> DataStream<(i64, Option<Sample>)> {
        ids.lookup_with(target.lookup_settings(), RedisLookup::new(Self::table(target)), |id| *id)
            .boxed()
    }

    fn fill(&mut self, prefix: &str, samples: &[Sample]) {
        let commands = samples.iter().map(|sample| {
            let Sample { id, amount, weight, price, sold_at: Timestamp(sold_at), note, photo } = sample;
            if !ARE_HASHES {
                return format!("SET {prefix}{id} {:?}\n", to_json(sample));
            }
            let note = note.as_ref().map(|note| format!("note {note:?}")).unwrap_or_default();
            format!("HSET {prefix}{id} id {id} amount {amount} weight {weight:e} price {price} sold_at {sold_at} photo '{photo:?}' {note}\n")
        });
        self.0.ask(&commands.collect::<String>());
    }

    fn fill_bad(&mut self, prefix: &str, id: i64) {
        self.0.ask(&format!("HSET {prefix}{id} id none"));
    }
}
