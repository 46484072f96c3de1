//! Built-in operators keep their state through a rescale and an upgrade to other types, and answer queries meanwhile.

use super::{GOLDEN, assert_has, find_pause, read_files, resumes_from, start_cluster};
use crate::flights::RELEASE_VARIABLE;
use integration_tests::cluster::Cluster;
use integration_tests::processes::{command, example, run_command};
use integration_tests::until;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::process::Command;

/// Returns the sorted output of each operator.
fn output(folder: &Path) -> BTreeMap<OsString, Vec<u64>> {
    let folders = fs::read_dir(folder).expect("the job has output").flatten();
    let mut all: BTreeMap<_, Vec<u64>> =
        folders.map(|entry| (entry.file_name(), read_files(&entry.path()))).collect();
    all.values_mut().for_each(|numbers| numbers.sort_unstable());
    all
}

fn answers_queries(cluster: &Cluster, id: &str, key: &Value) {
    for state in [
        "cumulative/slices",
        "panes/panes",
        "sessions/sessions",
        "join/slices",
        "as-of/sides",
        "latest/rows",
    ] {
        until(&format!("{state} has the key"), || {
            let lines = cluster.run(["state", "get", id, state, &key.to_string()]).stdout;
            assert!(
                lines.lines().map(super::parse::<Value>).all(|entry| entry["key"] == *key),
                "{lines}"
            );
            !lines.is_empty()
        });
    }

    let some = cluster.get(&format!("/tidegate/v1/jobs/{id}/state/first/emitted?limit=3"));
    assert!(
        some["entries"][2].is_object() && some["entries"][3].is_null() && some["more"] == true,
        "{some}"
    );
    cluster
        .run(["state", "get", id, "first/emitted", "7"])
        .in_one_line(&["invalid key: expected {"]);
}

fn keep_their_state(backend: &str) {
    let cluster = start_cluster();
    let path = |name| cluster.folder().join(name).display().to_string();
    let arguments = [
        format!("--to={}", path("out")),
        format!("--checkpoint-dir={}", path("checkpoints")),
        format!("--state-dir={}", path("tables")),
        format!("--state-backend={backend}"),
        format!("--env={RELEASE_VARIABLE}={}", path("released")),
        "--checkpoint-interval=5000".to_owned(),
        "--show-records".to_owned(),
    ];
    let id = cluster.submit(Command::new(example("ready")).args(&arguments));
    answers_queries(&cluster, &id, &json!({ "n": 7 }));

    assert_has(&cluster.run(["rescale", &id, "2"]), 0, &["has taken over"]);
    let upgrade = |options: &[&str], more: &[&str]| {
        run_command(
            cluster
                .tidegate(["upgrade", &id])
                .args(options)
                .arg(example("ready"))
                .args(&arguments)
                .args(more),
        )
    };
    assert_has(&upgrade(&[], &["--renamed"]), 0, &["has taken over"]);
    answers_queries(&cluster, &id, &json!({ "note": "", "number": 7 }));
    assert_has(&upgrade(&["--check"], &[]), 1, &["nothing reads the saved field 'note'"]);

    fs::write(path("released"), "").expect("there is room");
    run_command(Command::new(example("ready")).args(["--to", &path("expected")])).well();
    cluster.until(&id, "FINISHED");

    let found = output(path("out").as_ref());
    for (operator, expected) in output(path("expected").as_ref()) {
        assert!(
            !expected.is_empty() && found[&operator] == expected,
            "the output of {operator:?} differs"
        );
    }
}

#[test]
fn in_memory() {
    keep_their_state("memory");
}

#[test]
fn in_rocksdb() {
    keep_their_state("rocksdb");
}

#[test]
fn the_changes_of_a_golden_handover_are_exported_and_imported() {
    for golden in GOLDEN {
        let pause = find_pause(Path::new(golden)).expect("the repository has one");
        let folder = tempfile::tempdir().expect("a folder");
        let [rows, savepoint] = ["rows.csv", "savepoint"].map(|name| folder.path().join(name));

        // The job checks each count and each mark, so an old or a removed entry would show.
        let state = |verb: &str| {
            let mut command = Command::new(command());
            command.args(["state", verb]).arg(&pause).arg("customers/last");
            command
        };
        assert!(
            run_command(state("export").arg("--to").arg(&rows)).well().contains("1000 entries")
        );
        run_command(state("import").arg(&rows).arg("--to").arg(&savepoint)).well();
        resumes_from(&savepoint);
    }
}
