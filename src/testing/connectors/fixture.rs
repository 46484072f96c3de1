//! The part of the suite that the author of a connector writes. Its methods panic if the server fails them.

use super::Sample;
use crate::prelude::*;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The password for a fixture's server. No log, error or checkpoint may contain it.
pub const PASSWORD: &str = "tulips-in-the-harbour";

/// The system of one test.
pub trait Fixture: 'static {
    /// Starts or finds the server. `None` skips the test.
    fn start() -> Option<Self>
    where
        Self: Sized;

    /// Returns the server's `host:port`. Without one, the cases `cuts`, `outage` and `silence` can't run.
    fn address(&self) -> Option<String>;

    /// Creates an empty table for [`Sample`]s, and returns its name or path. `unique` has only lowercase letters and digits.
    fn create(&mut self, unique: &str) -> String;

    /// Returns the mistakes that the connector can notice before it starts.
    fn mistakes(&self) -> &[Mistake] {
        &[Mistake::Password]
    }

    /// Restarts the server with its data. The proxy has closed all connections in any case.
    fn restart(&mut self) {}

    /// Returns more variables for the environment of the jobs.
    fn variables(&self, _target: &Target) -> Vec<(String, String)> {
        Vec::new()
    }

    /// Returns the bytes with which the server would send its clients to a port, as Kafka does. The proxy puts in its own.
    fn advertisement(&self, _port: u16) -> Option<Vec<u8>> {
        None
    }
}

/// A sink, and another reader of its output.
pub trait SinkFixture: Fixture {
    /// Returns the guarantee that the cases check.
    fn promise(&self) -> Promise;

    /// Adds the sink to a job. Unless it promises [`Promise::LastRow`], each change is a new row in `after`.
    fn write(target: &Target, changes: DataStream<Change<i64, Sample>>) -> Result
    where
        Self: Sized;

    /// Returns all rows of a table, in any order.
    fn read(&mut self, table: &str) -> Vec<Sample>;

    /// Changes a row so that it can't be written. By default, it gets a `NaN`, which JSON doesn't have.
    fn spoil(sample: &mut Sample)
    where
        Self: Sized,
    {
        sample.weight = f64::NAN;
    }
}

/// A source that reads exactly once, and another writer of its input.
pub trait SourceFixture: Fixture {
    /// Adds the source to a job.
    fn read(target: &Target, env: &StreamEnv) -> Result<DataStream<Sample>>
    where
        Self: Sized;

    /// Appends rows to a table.
    fn fill(&mut self, table: &str, samples: &[Sample]);

    /// Appends a row with this id that is not a valid [`Sample`].
    fn fill_bad(&mut self, table: &str, id: i64);

    /// Removes the rows that were not read yet, as a retention would. Only `expired_input` needs it.
    fn expire(&mut self, _table: &str) {}

    /// Returns `true` if the source ends. Otherwise its input arrives while it runs.
    fn is_bounded(&self) -> bool {
        false
    }
}

/// A lookup, and another writer of its table.
pub trait LookupFixture: Fixture {
    /// Adds the lookup to a job, with [`Target::lookup_settings`].
    fn look_up(target: &Target, ids: DataStream<i64>) -> DataStream<(i64, Option<Sample>)>
    where
        Self: Sized;

    /// Stores rows under their ids.
    fn fill(&mut self, table: &str, samples: &[Sample]);

    /// Stores a row under this id that is not a valid [`Sample`].
    fn fill_bad(&mut self, table: &str, id: i64);
}

/// The guarantee of a sink, whatever fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Promise {
    /// Each row is there once.
    ExactlyOnce,
    /// Each row is there, perhaps several times.
    AtLeastOnce,
    /// Each key ends with its last row, or without any after a deletion.
    LastRow,
}

/// A wrong setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Mistake {
    /// [`Target::password`] is wrong.
    Password,
    /// [`Target::table`] was not created.
    Table,
    /// The fixture must make the connector expect a certificate that the server doesn't have.
    Certificate,
}

/// The settings for the connector of one job.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Target {
    /// The `host:port` of the proxy.
    pub address: String,
    /// The result of [`Fixture::create`].
    pub table: String,
    /// [`PASSWORD`], unless that is the mistake.
    pub password: String,
    /// The time for which the connector must wait for its server.
    pub outage_timeout: Duration,
    /// The mistake that this job makes.
    pub mistake: Option<Mistake>,
    pub(super) dead_letters: Option<PathBuf>,
}

impl Target {
    /// Returns the policy for bad records.
    pub fn on_error(&self) -> OnError {
        self.dead_letters.as_ref().map_or(OnError::Fail, |path| DeadLetters::file(path).into())
    }

    /// Returns the policy and the timeout for a lookup.
    pub fn lookup_settings(&self) -> LookupSettings {
        LookupSettings::new().on_error(self.on_error()).outage_timeout(self.outage_timeout)
    }
}
