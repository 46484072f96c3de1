//! State whose type has changed after a field that accepts few texts, such as a date. Version 0.1.0 stored no types for
//! the fields after it.

use super::RATE;
use super::changes::{all_counts, count, counts, refused_to_count, stopped_at};
use super::job::{Run, has_read};
use super::ledger::Ledger;
use super::pace::Pace;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::path::{Path, PathBuf};
use tidegate::actors::checkpoint_storage::LocalStorage;
use tidegate::engine::checkpoint::load::read_snapshot;
use tidegate::engine::checkpoint::schema::unknown_fields;
use tidegate::engine::checkpoint::storage::read_metadata;
use tidegate::engine::checkpoint::{SavepointKind, publish_to, write_snapshot_to};

/// A date that is stored as text.
#[derive(Clone, Copy)]
struct Day;

const DAY: &str = "2013-01-01";

impl Serialize for Day {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(DAY)
    }
}

impl<'de> Deserialize<'de> for Day {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text = String::deserialize(from)?;
        match text.split('-').map(str::len).eq([4, 2, 2]) {
            true => Ok(Day),
            false => Err(serde::de::Error::custom("not a date")),
        }
    }
}

/// A count after a date; defined in blocks of one function, all have the same path.
macro_rules! account {
    ($name:ident, $number:ty) => {
        #[derive(Clone, Copy, Serialize, Deserialize)]
        struct $name {
            since: Day,
            count: $number,
        }

        impl From<i32> for $name {
            fn from(n: i32) -> Self {
                let count = <$number>::try_from(n).expect("it is positive");
                $name { since: Day, count }
            }
        }

        impl std::ops::Add for $name {
            type Output = $name;

            fn add(self, other: $name) -> $name {
                let count = self.count + other.count;
                $name { count, ..self }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                self.count.fmt(f)
            }
        }
    };
}

/// Copies a savepoint into `target`, with the names that version 0.1.0 gave to the types.
fn as_earlier_version(savepoint: &Path, target: &Path) -> PathBuf {
    let (storage, folder) = LocalStorage::of_checkpoint(savepoint);
    let mut metadata = read_metadata(&storage, &folder).expect("reads");
    let copy = LocalStorage::new(target);
    for subtask in &mut metadata.subtasks {
        let mut image = read_snapshot(&storage, &folder, subtask).expect("reads");
        for state in image.operators.iter_mut().flat_map(|o| &mut o.states) {
            state.value_type = state.value_type.replace("count:i64", "count:?");
        }
        *subtask = write_snapshot_to(&copy, "earlier", &image).expect("writes");
    }
    publish_to(&copy, "earlier", &metadata).expect("writes");
    let states = metadata.subtasks.iter().flat_map(|s| &s.index.operators);
    let mut types = states.flat_map(|o| &o.states).map(|s| &s.value_type);
    assert!(types.any(|name| unknown_fields(name) == ["count"]));
    target.join("earlier")
}

#[test]
fn a_number_that_has_changed_after_a_date_is_another_type() {
    let (folder, ledger) = (super::folder(), Ledger::default());
    let run = Run::from(&{
        account!(Account, i64);
        stopped_at(folder.path(), &ledger, counts::<Account, i32>("count", false))
    });
    account!(Account, u64);
    let error = refused_to_count(&run, counts::<Account, i32>("count", false));
    for words in ["'counts'", "'count'", "count:i64}", "count:u64}", "migration"] {
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn a_savepoint_without_these_types_is_continued_and_the_next_one_can_be_migrated() {
    let (folder, ledger) = (super::folder(), Ledger::default());
    account!(Account, i64);
    let unchanged = || counts::<Account, i32>("count", false);
    let first = stopped_at(folder.path(), &ledger, unchanged());
    let run =
        Run { pace: Some(Pace::of(RATE)), ..Run::from(&as_earlier_version(&first, folder.path())) };
    let job = count(&run, folder.path(), &ledger, unchanged());
    has_read(&job, 1_000);
    let second = job.take_savepoint(SavepointKind::Stop, None).expect("taken");
    job.wait().expect("the same program reads it");

    type Old = Account;
    {
        account!(Account, u64);
        impl From<Old> for Account {
            fn from(Old { since, count }: Old) -> Self {
                let count = count.unsigned_abs();
                Account { since, count }
            }
        }
        let migrated = counts::<Account, Old>("count", true);
        let run = Run::from(Path::new(&second));
        let job = count(&run, folder.path(), &ledger, migrated);
        job.wait().expect("it converts the numbers");
    }
    assert_eq!(ledger.lines(), all_counts());
}
