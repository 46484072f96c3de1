//! Flink's options for the cache and the retries of a lookup.

use crate::options::{Options, Setting};
use crate::problem::PlanResult;
use crate::tables::connector::Declaration;
use crate::tables::declared::declare_options;
use tidegate::prelude::*;

/// Flink's cache may have no limit, but our memory always has one.
const DEFAULT_CACHED_KEYS: usize = 100_000;

/// The default of `lookup.cache.ttl` in Flink.
const OLD_TIME_TO_LIVE: Duration = Duration::from_secs(10);

declare_options! { LOOKUP_OPTIONS:
    /// `PARTIAL` keeps the rows of recent keys in each process, and `NONE` asks each time.
    CACHE = "lookup.cache": Text;
    /// The most keys in the cache. The default is 100,000.
    MAX_ROWS = "lookup.partial-cache.max-rows": Number;
    /// Asks for a key again after this time. By default, it stays until the cache is full.
    AFTER_WRITE = "lookup.partial-cache.expire-after-write": Time;
    /// Does the same: unlike in Flink, the use of a key doesn't extend its time.
    AFTER_ACCESS = "lookup.partial-cache.expire-after-access": Time;
    /// The cache also remembers that a key has no row.
    MISSING_KEYS = "lookup.partial-cache.cache-missing-key": Flag or "true";
    /// Turns the cache on and limits its keys, as before Flink 1.16.
    OLD_MAX_ROWS = "lookup.cache.max-rows": Number;
    /// The time of a key in that cache. The default is 10 s.
    OLD_TTL = "lookup.cache.ttl": Time;
    /// The older name of `lookup.partial-cache.cache-missing-key`.
    OLD_MISSING_KEYS = "lookup.cache.caching-missing-key": Flag;
    /// Limits how often a request is repeated. By default, only `outage-timeout` does.
    RETRIES = "lookup.max-retries": Number;
}

pub fn settings_of(declared: &mut Declaration<'_>) -> PlanResult<LookupSettings> {
    // Earlier versions ignored these options, so a script with a wrong one must still run.
    let settings = read(declared.options).unwrap_or_else(|problem| {
        declared.warnings.push(format!(
            "the options 'lookup.*' of '{}' have no effect: {problem}",
            declared.table.name
        ));
        LookupSettings::new()
    });

    let is_set = |name: &&str| declared.options.get(name).is_some();
    for (needed, details) in
        [(CACHE, &[MAX_ROWS, AFTER_WRITE, AFTER_ACCESS][..]), (OLD_MAX_ROWS, &[OLD_TTL])]
    {
        if let Some(unused) = details.iter().copied().find(is_set).filter(|_| !is_set(&needed)) {
            declared.warnings.push(format!(
                "'{unused}' of '{}' has no effect without '{needed}'",
                declared.table.name
            ));
        }
    }
    Ok(declared.outage_timeout()?.into_iter().fold(settings, LookupSettings::outage_timeout))
}

fn read(options: &Options) -> PlanResult<LookupSettings> {
    let missing_keys = options.get(OLD_MISSING_KEYS).unwrap_or(options.required(MISSING_KEYS)?);
    let mut settings = LookupSettings::new().cache_missing_keys(missing_keys.flag()?);
    if let Some(retries) = options.read(RETRIES, Setting::number)? {
        settings = settings.retries(retries);
    }

    // In Flink, -1 turns the older cache off.
    if let Some(keys @ 1..) = options.read(OLD_MAX_ROWS, Setting::number::<i64>)? {
        let time = options.read(OLD_TTL, Setting::duration)?.unwrap_or(OLD_TIME_TO_LIVE);
        return Ok(settings.cache(keys as usize, time));
    }
    if options.read(CACHE, |option| option.choice(&[("NONE", false), ("PARTIAL", true)]))?
        != Some(true)
    {
        return Ok(settings);
    }

    let keys = options.read(MAX_ROWS, Setting::number)?.unwrap_or(DEFAULT_CACHED_KEYS);
    let times = [
        options.read(AFTER_WRITE, Setting::duration)?,
        options.read(AFTER_ACCESS, Setting::duration)?,
    ];
    Ok(settings.cache(keys, times.into_iter().flatten().min().unwrap_or(Duration::MAX)))
}
