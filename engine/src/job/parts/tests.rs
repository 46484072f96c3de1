//! Changes of a job, and the state that each part gets afterwards.

use super::*;
use crate::checkpoint::CheckpointId;
use crate::checkpoint::snapshot::OperatorSnapshot;
use crate::graph::{JobSettings, SOURCE_KIND, WATERMARKS_KIND};
use crate::job::{GraphRef, Job, Owner};
use crate::time::Timestamp;
use std::sync::Arc;

/// Returns a job of pipelines. Each has a source, operators with these uids, and watermarks.
fn job(pipelines: &[&[&str]]) -> Job {
    let graph = GraphRef::default();
    graph.edit(|g| {
        for uids in pipelines {
            let task = g.add_task();
            g.set_factory(task, Arc::new(|_| unreachable!("nothing runs")));
            let vertex = g.add_vertex(task);

            let mut last = g.add_operator(vertex, uids[0], SOURCE_KIND);
            for uid in &uids[1..] {
                let map = g.add_operator(vertex, "map", "map");
                g.set_uid(map, uid);
                g.separation.parents.insert(map, last);
                last = map;
            }

            let watermarks = g.add_operator(vertex, WATERMARKS_KIND, WATERMARKS_KIND);
            g.separation.parents.insert(watermarks, last);
            g.add_part(watermarks, Owner::Upstream);
        }
    });
    graph.finish("pipelines", JobSettings::default()).expect("a sound graph")
}

/// Returns a checkpoint in which all but the maps have state.
fn checkpoint(job: &Job, has_full_ids: bool) -> RestoredJob {
    let stateful = (0..).zip(&job.operators).filter(|(_, operator)| operator.kind != "map");
    let images = stateful.map(|(number, operator)| {
        let image = OperatorSnapshot {
            uid: job.uid(OperatorId(number)),
            name: operator.name.clone(),
            max_parallelism: 1,
            parallelism: 1,
            watermark: Timestamp::MIN,
            states: Vec::new(),
        };
        (0, image)
    });

    let parameters = if has_full_ids { job.saved_parameters(None) } else { BTreeMap::new() };
    RestoredJob::new(CheckpointId(1), images).with_parameters(Some(parameters))
}

/// Returns the renames as text, and `true` if they are a guess.
fn matched(before: &[&[&str]], after: &[&[&str]], has_full_ids: bool) -> (String, bool) {
    let matched = job(after).match_parts(&checkpoint(&job(before), has_full_ids));
    let renames = matched.renames.iter().map(|(saved, present)| format!("{saved} > {present}"));
    (renames.collect::<Vec<_>>().join(", "), !matched.guessed.is_empty())
}

#[test]
fn state_follows_its_owner_through_each_change_of_a_job() {
    type Pipelines<'a> = &'a [&'a [&'a str]];
    let swapped = "watermarks > watermarks#2, watermarks#2 > watermarks";
    let cases: [(Pipelines<'_>, Pipelines<'_>, &str); 10] = [
        (&[&["a"], &["b"]], &[&["a"], &["b"]], ""),
        (&[&["a"], &["b"]], &[&["b"], &["a"]], swapped),
        (&[&["a"]], &[&["b"], &["a"]], "watermarks > watermarks#2"),
        // The state of a pipeline that is gone reaches no other, and is reported by its full id.
        (&[&["a"], &["b"]], &[&["b"]], "watermarks > a/watermarks, watermarks#2 > watermarks"),
        (&[&["a"]], &[&["b"]], "watermarks > a/watermarks"),
        (&[&["a", "parse"]], &[&["b"]], "watermarks > parse/watermarks"),
        // Operators without state may come and go, also with a uid.
        (&[&["a"], &["b"]], &[&["b"], &["a", "parse"]], swapped),
        (&[&["a", "parse"]], &[&["a"]], ""),
        (&[&["a", "parse"]], &[&["a", "read"]], ""),
        (&[&["a", "parse"]], &[&["b"], &["a", "read"]], "watermarks > watermarks#2"),
    ];

    for (before, after, renames) in cases {
        assert_eq!(matched(before, after, true), (renames.to_owned(), false), "{after:?}");
    }
}

#[test]
fn state_without_full_ids_keeps_its_order_among_the_pipelines_that_are_not_new() {
    let shifted = "watermarks > watermarks#2";
    assert_eq!(matched(&[&["a"]], &[&["b"], &["a"]], false), (shifted.to_owned(), false));
    assert_eq!(matched(&[&["a"]], &[&["b"]], false), (String::new(), false));

    let two: &[&[&str]] = &[&["a"], &["b"]];
    let shifted = format!("{shifted}, watermarks#2 > watermarks#3");
    assert_eq!(matched(two, &[&["c"], &["a"], &["b"]], false), (shifted, true));
    assert_eq!(matched(two, &[&["b"], &["a"]], false), (String::new(), true));
    assert_eq!(matched(two, &[&["b"]], false), (String::new(), true));
}
