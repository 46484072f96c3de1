//! Metrics with Flink's names: a list of all names, or the values of the requested ones.

use super::FlinkError;
use super::query::invalid_option;
use crate::jobmanager::jobs::orders::is_id;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The aggregates over several subtasks, jobs or processes.
const AGGREGATES: [&str; 5] = ["min", "max", "avg", "sum", "skew"];

/// The requested metrics, separated by commas, and the aggregates over several subtasks or processes.
#[derive(Default, Deserialize, JsonSchema)]
pub(super) struct Choice {
    /// The metrics, with commas between them. Without it, the answer lists their names.
    pub get: Option<String>,
    /// The ways to combine values: some of `min`, `max`, `sum`, `avg` and `skew`.
    pub agg: Option<String>,
    /// The subtasks whose values are combined, such as `0-3,7`.
    pub subtasks: Option<String>,
    /// The ids of the jobs whose values are combined.
    jobs: Option<String>,
    /// The ids of the TaskManagers whose values are combined.
    taskmanagers: Option<String>,
}

impl Choice {
    fn wanted(&self) -> Option<Vec<&str>> {
        Some(self.get.as_deref()?.split(',').filter(|name| !name.is_empty()).collect())
    }

    /// Returns the ids of the requested jobs; `None` for all running ones.
    pub fn jobs(&self) -> Result<Option<BTreeSet<String>>, FlinkError> {
        let Some(jobs) = &self.jobs else {
            return Ok(None);
        };

        let ids = jobs.split(',').filter(|id| !id.is_empty()).map(|id| {
            if is_id(id) {
                Ok(id.to_lowercase())
            } else {
                Err(invalid_option("jobs", jobs, "ids of 32 hexadecimal digits"))
            }
        });
        ids.collect::<Result<_, _>>().map(Some)
    }

    /// Returns `true` if the metrics of a TaskManager are requested.
    pub fn has_taskmanager(&self, id: &str) -> bool {
        self.taskmanagers
            .as_deref()
            .is_none_or(|chosen| chosen.split(',').any(|chosen| chosen == id))
    }

    /// Returns the requested aggregates, in lower case.
    fn aggregates(&self) -> Result<Vec<String>, FlinkError> {
        let Some(agg) = &self.agg else {
            return Ok(AGGREGATES.map(str::to_owned).to_vec());
        };

        agg.split(',')
            .map(|name| {
                let lowercase = name.to_lowercase();
                if AGGREGATES.contains(&lowercase.as_str()) {
                    Ok(lowercase)
                } else {
                    Err(invalid_option("agg", name, &AGGREGATES.join(", ")))
                }
            })
            .collect()
    }
}

/// Formats a number, without a decimal point if it is whole.
fn text(value: f64) -> String {
    if value.fract() == 0.0 && value.abs() < 1e15 {
        format!("{value:.0}")
    } else {
        value.to_string()
    }
}

/// Returns the requested metrics of one subtask, job or process.
pub(super) fn list(choice: &Choice, values: &[(String, f64)]) -> Value {
    let texts: Vec<(String, String)> =
        values.iter().map(|(id, v)| (id.clone(), text(*v))).collect();
    list_texts(choice, &texts)
}

/// Returns the requested metrics where some values are texts.
pub(super) fn list_texts(choice: &Choice, values: &[(String, String)]) -> Value {
    match choice.wanted() {
        None => values.iter().map(|(id, _)| json!({ "id": id })).collect(),
        Some(wanted) => values
            .iter()
            .filter(|(id, _)| wanted.contains(&id.as_str()))
            .map(|(id, value)| json!({ "id": id, "value": value }))
            .collect(),
    }
}

/// Returns the minimum, maximum, mean, sum and skew of the requested metrics over several subtasks, jobs or processes.
pub(super) fn aggregate(
    choice: &Choice,
    subjects: &[Vec<(String, f64)>],
) -> Result<Value, FlinkError> {
    let chosen = choice.aggregates()?;
    let mut all: BTreeMap<&str, Vec<f64>> = BTreeMap::new();
    for (id, value) in subjects.iter().flatten() {
        all.entry(id).or_default().push(*value);
    }

    let Some(wanted) = choice.wanted() else {
        return Ok(all.keys().map(|id| json!({ "id": id })).collect());
    };
    let found = wanted.iter().filter_map(|id| Some((id, all.get(id)?)));
    let answers = found.map(|(id, values)| {
        let mut answer = Map::from_iter([("id".to_owned(), json!(id))]);
        for (name, value) in of_all(values) {
            if chosen.iter().any(|chosen| chosen == name) {
                answer.insert(name.to_owned(), json!(value));
            }
        }
        Value::Object(answer)
    });
    Ok(answers.collect())
}

fn of_all(values: &[f64]) -> [(&'static str, f64); 5] {
    let sum: f64 = values.iter().sum();
    let mean = sum / values.len().max(1) as f64;
    let total_distance: f64 = values.iter().map(|value| (value - mean).abs()).sum();
    // As in Flink: the mean distance from the mean, in percent of the mean, and 100 at most.
    let skew = match mean {
        0.0 => 0.0,
        mean => (100.0 * total_distance / values.len() as f64 / mean).min(100.0),
    };

    [
        ("min", values.iter().copied().fold(f64::INFINITY, f64::min)),
        ("max", values.iter().copied().fold(f64::NEG_INFINITY, f64::max)),
        ("avg", mean),
        ("sum", sum),
        ("skew", skew),
    ]
}

/// Returns Flink's metrics of a JVM for a process without one. There is no garbage collection, so its metrics are zero.
pub(super) fn of_process(used: u64, total: u64, cpu: Duration) -> Vec<(String, f64)> {
    let values = [
        ("Status.JVM.CPU.Time", cpu.as_nanos() as f64),
        ("Status.JVM.GarbageCollector.All.Count", 0.0),
        ("Status.JVM.GarbageCollector.All.Time", 0.0),
        ("Status.JVM.GarbageCollector.All.TimeMsPerSecond", 0.0),
        ("Status.JVM.Memory.Heap.Used", used as f64),
        ("Status.JVM.Memory.Heap.Committed", used as f64),
        ("Status.JVM.Memory.Heap.Max", total as f64),
        ("Status.JVM.Memory.NonHeap.Used", 0.0),
        ("Status.JVM.Memory.NonHeap.Committed", 0.0),
        ("Status.JVM.Memory.NonHeap.Max", 0.0),
        ("Status.JVM.Memory.Metaspace.Used", 0.0),
        ("Status.JVM.Memory.Metaspace.Committed", 0.0),
        ("Status.JVM.Memory.Metaspace.Max", 0.0),
        ("Status.JVM.Memory.Direct.Count", 0.0),
        ("Status.JVM.Memory.Direct.MemoryUsed", 0.0),
        ("Status.JVM.Memory.Direct.TotalCapacity", 0.0),
        ("Status.JVM.Memory.Mapped.Count", 0.0),
        ("Status.JVM.Memory.Mapped.MemoryUsed", 0.0),
        ("Status.JVM.Memory.Mapped.TotalCapacity", 0.0),
    ];
    values.map(|(id, value)| (id.to_owned(), value)).to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choice(get: &str, agg: Option<&str>) -> Choice {
        Choice { get: Some(get.to_owned()), agg: agg.map(str::to_owned), ..Choice::default() }
    }

    #[test]
    fn only_requested_metrics_are_returned() {
        let values = [("a".to_owned(), 1.0), ("b".to_owned(), 2.5)];
        assert_eq!(list(&Choice::default(), &values), json!([{ "id": "a" }, { "id": "b" }]));
        let expected = json!([{ "id": "b", "value": "2.5" }]);
        assert_eq!(list(&choice("b,c", None), &values), expected);
    }

    #[test]
    fn metrics_of_several_subtasks_are_aggregated() {
        let subjects = [vec![("a".to_owned(), 1.0)], vec![("a".to_owned(), 3.0)]];
        let aggregate = |agg| {
            let answer = aggregate(&choice("a", agg), &subjects);
            answer.map_err(|error| error.to_string())
        };
        let expected =
            json!([{ "id": "a", "min": 1.0, "max": 3.0, "avg": 2.0, "sum": 4.0, "skew": 50.0 }]);
        assert_eq!(aggregate(None), Ok(expected));
        assert_eq!(aggregate(Some("MAX")), Ok(json!([{ "id": "a", "max": 3.0 }])));
        let refused = aggregate(Some("max,median")).expect_err("Flink has no median there");
        assert!(refused.contains("'median' of 'agg'"), "{refused}");
    }

    #[test]
    fn jobs_and_taskmanagers_are_chosen_by_id() {
        let id = "0123456789abcdef0123456789abcdef";
        let choice = |jobs: &str| Choice {
            jobs: Some(jobs.to_owned()),
            taskmanagers: Some("a,b".to_owned()),
            ..Choice::default()
        };
        let both = choice(&format!("{id},{}", id.to_uppercase()));
        let jobs = both.jobs().expect("two ids").expect("a choice");
        assert_eq!(jobs, BTreeSet::from([id.to_owned()]));
        assert!(choice("0123").jobs().is_err(), "Flink wants whole ids, too");
        assert_eq!(["a", "b", "c"].map(|id| both.has_taskmanager(id)), [true, true, false]);
        let all = Choice::default();
        assert!(all.jobs().is_ok_and(|jobs| jobs.is_none()) && all.has_taskmanager("c"));
    }
}
