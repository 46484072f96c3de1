//! One JSON value per line, with serde.

use super::json_times::JsonTimes;
use super::time_rules::{RulesError, TimeRules};
use super::{Bad, Encode, Format};
use crate::mapping::{self, json_out};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;

/// Reads each line as a JSON value of type `T`. Blank lines are skipped.
///
/// A key may differ from the name of its field in case and in spaces around it, if no other key fits as well.
pub struct JsonLines<T> {
    time_rules: TimeRules,
    times: JsonTimes,
    item: PhantomData<fn() -> T>,
}

impl<T> Default for JsonLines<T> {
    fn default() -> Self {
        JsonLines {
            time_rules: TimeRules::default(),
            times: JsonTimes::default(),
            item: PhantomData,
        }
    }
}

impl<T> Clone for JsonLines<T> {
    fn clone(&self) -> Self {
        JsonLines { time_rules: self.time_rules.clone(), ..JsonLines::default() }
    }
}

impl<T> JsonLines<T> {
    /// Sets the time zone of times without one, as [`Csv::time_zone`](super::Csv::time_zone) does.
    ///
    /// ```
    /// use tidegate::connectors::files::{Format, JsonLines};
    ///
    /// let mut lines = JsonLines::<jiff::Timestamp>::default().time_zone("Europe/Berlin");
    /// lines.begin(b"")?;
    /// let time = lines.decode(br#""2024-07-05 12:00:00""#)?;
    /// assert_eq!(time.map(|time| time.to_string()).as_deref(), Some("2024-07-05T10:00:00Z"));
    /// # Ok::<(), tidegate::connectors::files::format::Bad>(())
    /// ```
    pub fn time_zone(mut self, zone: &str) -> Self {
        self.time_rules.set_zone(zone);
        self
    }

    /// Adds a form of dates, with the codes of `strftime`: `%d.%m.%Y`, or `%m/%d/%Y %I:%M %p`. The first one that fits a
    /// value counts. Fields of the type `String` keep their text.
    ///
    /// ```
    /// let days = tidegate::connectors::files::JsonLines::<jiff::civil::Date>::default().date_format("%d.%m.%Y");
    /// ```
    pub fn date_format(mut self, format: &str) -> Self {
        self.time_rules.add_format(format);
        self
    }
}

impl<T: DeserializeOwned> JsonLines<T> {
    /// Returns `true` if the record can be read with a time zone or a usual format of dates.
    pub(crate) fn needs_time_zone(record: &[u8]) -> bool {
        let read = |json: &[u8]| mapping::json::read::<T>(json).map(drop);
        JsonTimes::new(TimeRules::default().guessing()).find_times(record, read).is_ok()
    }

    /// Reads a bad record again with the rules for times. If another option would help, the error names it.
    #[cold]
    fn read_local_times(&mut self, record: &[u8], error: &str) -> Result<T, Bad> {
        let read = |json: &[u8]| mapping::json::read::<T>(json).map(drop);
        if self.times.find_times(record, read).is_ok() {
            let read = mapping::json::read(self.times.rewrite(record));
            self.times.limit();
            return read.map_err(|error| Bad::Record(reason(record, &error, true)));
        }

        let try_rules = |rules| JsonTimes::new(rules).find_times(record, read);
        let better = match try_rules(self.time_rules.guessing()) {
            Ok(times) => times.iter().find_map(|(key, time)| {
                let advice = self.time_rules.advice(time)?;
                Some(if key.is_empty() { advice } else { format!("key '{key:.100}': {advice}") })
            }),
            Err(RulesError::NoNewTimes) => None,
            // The record has another fault. Its message must not show a date in a guessed order.
            Err(RulesError::StillBad(_)) => try_rules(self.time_rules.guessing_zone())
                .err()
                .and_then(RulesError::into_record_error)
                .map(|other| reason(record, &other, true)),
        };

        let reason = better.unwrap_or_else(|| reason(record, error, !self.times.is_empty()));
        Err(Bad::Record(reason))
    }
}

impl<T: DeserializeOwned + 'static> Format for JsonLines<T> {
    type Item = T;

    fn check_settings(&self) -> Result<(), String> {
        self.time_rules.check()
    }

    fn begin(&mut self, _header: &[u8]) -> Result<(), Bad> {
        self.times = JsonTimes::new(self.time_rules.clone());
        self.time_rules.check().map_err(Bad::File)
    }

    fn decode(&mut self, record: &[u8]) -> Result<Option<T>, Bad> {
        if record.trim_ascii().is_empty() {
            return Ok(None);
        }

        let read = if self.times.is_empty() {
            mapping::json::read(record)
        } else {
            mapping::json::read(self.times.rewrite(record))
        };
        match read {
            Ok(value) => Ok(Some(value)),
            Err(error) => self.read_local_times(record, &error).map(Some),
        }
    }
}

/// Describes a bad record. `is_changed` is `true` if its times got their zone before it was read.
#[cold]
fn reason(record: &[u8], error: &str, is_changed: bool) -> String {
    if str::from_utf8(record).is_err() {
        return "it is not UTF-8 text".to_owned();
    }

    // The record is a single line, so its line number would mislead.
    let reason = match error.rsplit_once(" at line 1 column ") {
        Some((reason, _)) if is_changed => reason.to_owned(),
        Some((reason, column)) => format!("{reason} (column {column})"),
        None => error.to_owned(),
    };

    if error.contains("EOF while parsing") {
        return format!(
            "{reason}; each record must be one line, as `jq -c` prints it, or all must be in one array"
        );
    }
    reason
}

/// Writes each record as one line of JSON. NaN and Infinity, which JSON doesn't have, fail the job.
#[derive(Clone, Copy, Debug, Default)]
pub struct JsonLinesOut {
    non_finite_as_null: bool,
}

impl JsonLinesOut {
    /// Writes NaN and Infinity as `null` if `allow` is `true`. By default, they fail the job.
    ///
    /// ```
    /// # use tidegate::connectors::files::{Encode, JsonLinesOut};
    /// let mut lines = Vec::new();
    /// assert!(JsonLinesOut::default().encode(&f64::NAN, &mut lines).is_err());
    ///
    /// lines.clear();
    /// JsonLinesOut::default().non_finite_as_null(true).encode(&f64::NAN, &mut lines)?;
    /// assert_eq!(lines, b"null\n");
    /// # Ok::<(), String>(())
    /// ```
    pub fn non_finite_as_null(mut self, allow: bool) -> Self {
        self.non_finite_as_null = allow;
        self
    }
}

impl<T: Serialize + 'static> Encode<T> for JsonLinesOut {
    fn encode(&mut self, value: &T, out: &mut Vec<u8>) -> Result<(), String> {
        if self.non_finite_as_null {
            json_out::quick::write(value, out).map_err(|error| error.to_string())?;
        } else {
            json_out::write(value, out)?;
        }
        out.push(b'\n');
        Ok(())
    }
}
