//! Functions that read the clock, in the script's time zone.

use super::Functions;
use super::typed::Typed;
use crate::problem::PlanResult;
use crate::row::Value;
use crate::row::types::{TIME, TIMESTAMP};
use crate::row::zones::{self, LocalZone};
use arrow::datatypes::DataType;
use tidegate::operator::Clock;

/// Each name, and the type of its local time; `None` for an instant.
const CLOCKS: [(&str, Option<DataType>); 8] = [
    ("proctime", None),
    ("now", None),
    ("current_timestamp", None),
    ("current_row_timestamp", None),
    ("localtimestamp", Some(TIMESTAMP)),
    ("current_date", Some(DataType::Date32)),
    ("current_time", Some(TIME)),
    ("localtime", Some(TIME)),
];

/// Returns `true` if a function reads the clock when it has no arguments.
pub fn is_clock(name: &str) -> bool {
    name == "unix_timestamp" || CLOCKS.iter().any(|(known, _)| *known == name)
}

pub fn register(functions: &mut Functions) {
    let zone = functions.zone;
    for (name, local) in CLOCKS {
        functions
            .add(&format!("{name}()"), move |_| local.iter().try_fold(now(zone)?, Typed::cast));
    }
}

pub fn now(zone: LocalZone) -> PlanResult<Typed> {
    Typed::strict(Vec::new(), zones::with(&TIMESTAMP, zone), |_| {
        Ok(Value::Time(Clock::System.now().0))
    })
}
