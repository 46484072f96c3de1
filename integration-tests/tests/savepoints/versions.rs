//! Two versions of a program, `meters` and `sensors`: the second one has another name, and the type of its keys has
//! grown, so that `Hash` gives something else for each of them.

use super::folder;
use super::options::{has_saved, stop};
use integration_tests::processes::{example, run_command};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Returns the newest checkpoint and the savepoint of the first version, in two subtasks.
fn saved(folder: &Path, backend: &str) -> [PathBuf; 2] {
    let checkpoints = folder.join("checkpoints");
    let mut program = Command::new(example("meters"))
        .args(["--parallelism", "2", "--source-rate", "2000"])
        .args(["--state-backend", backend, "--checkpoint-interval", "20"])
        .arg("--checkpoint-dir")
        .arg(&checkpoints)
        .arg("--state-dir")
        .arg(folder.join("state"))
        .arg("--savepoint-dir")
        .arg(folder.join("savepoints"))
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("it starts");
    let checkpoints = checkpoints.join("meters");
    has_saved(&checkpoints, &mut program);
    let savepoint = stop(program, "TERM");
    let all = fs::read_dir(checkpoints).expect("its checkpoints");
    let all = all.flatten().map(|entry| entry.path());
    let newest = all.filter(|path| path.join("_metadata").is_file()).max();
    [newest.expect("a checkpoint"), savepoint]
}

/// The last count of each meter.
fn counts(stdout: &str) -> BTreeMap<u64, u64> {
    let mut counts = BTreeMap::new();
    for line in stdout.lines() {
        let mut words = line.rsplit(' ').map(|word| word.parse::<u64>());
        let (Some(Ok(count)), Some(Ok(meter))) = (words.next(), words.next()) else {
            panic!("{line:?} is no count");
        };
        let last = counts.entry(meter).or_insert(count);
        *last = count.max(*last);
    }
    counts
}

#[test]
fn every_count_goes_on_in_the_next_version_which_need_not_take_checkpoints() {
    let expected: BTreeMap<u64, u64> = (0..100).map(|meter| (meter, 200)).collect();
    for backend in ["memory", "rocksdb"] {
        let folder = folder();
        for place in saved(folder.path(), backend) {
            for parallelism in ["1", "2", "3"] {
                let ended = run_command(
                    Command::new(example("sensors"))
                        .args(["--parallelism", parallelism, "--state-backend", backend])
                        .arg("--state-dir")
                        .arg(folder.path().join("state"))
                        .arg("--restore")
                        .arg(&place),
                );
                assert_eq!(ended.code, Some(0), "{ended:#?}");
                let found = counts(&ended.stdout);
                let place = place.display();
                assert_eq!(found, expected, "{place} in {backend} at {parallelism}");
            }
        }
    }
}
