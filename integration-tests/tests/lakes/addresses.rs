//! A source reads each file that its address names, once, and no other.

use crate::lake::{Lake, RECOVERING};
use crate::proxy::{self, Fate};
use integration_tests::golden::{self, released};
use integration_tests::processes::Running;
use integration_tests::until;
use std::fs;

/// Returns the ids at an address, and the log.
fn read(lake: &Lake, address: &str) -> (Vec<u64>, String) {
    let ended = lake.finish(&format!("--from=parquet={address} --to=json=copy"));
    (lake.json("copy").iter().filter_map(|row| row["id"].as_u64()).collect(), ended.stderr)
}

#[test]
fn names_mean_the_same_in_folders_and_buckets() {
    let Some(lake) = Lake::new() else { return };
    lake.python(
        "names = ['run[1]/a', 'run1/a', 'in/a', 'in/_day=1/a', 'in/_temporary/0/a', 'in/a._COPYING_', 't/a', 't/_delta_log/0']
         [put(f'{root}/{name}', id) for id, name in enumerate(names) for root in ['lake/@', 'here']]",
    );

    for root in ["here", "s3://lake/@", "s3://lake//@/"] {
        for (address, ids) in [
            ("run[1]/", &[0][..]),
            ("run[1]/*", &[0]),
            ("run[12]", &[1]),
            ("in", &[2, 3]),
            ("in/*", &[2, 3]),
            ("in/_day=*", &[3]),
            ("t", &[6]),
            ("t/*", &[6]),
        ] {
            let (found, log) = read(&lake, &format!("{root}/{address}"));
            assert_eq!(found, ids, "{root}/{address}");
            assert_eq!(log.contains("_delta_log belong to a table"), ids == [6], "{log}");
        }
    }
}

#[test]
fn a_follower_knows_its_files_under_any_spelling() {
    for (folder, spellings) in [
        ("lake/@", ["s3a://lake/@/", "s3://lake//@", "S3P://lake/@/*"]),
        ("in", ["in/../in", "./in", "link/*"]),
    ] {
        let Some(lake) = Lake::new() else { return };
        std::os::unix::fs::symlink("in", lake.path("link")).unwrap();

        for (run, spelling) in (1..).zip(spellings) {
            lake.python(&format!(
                "for id in range(4 * {run} - 4, 4 * {run}): put(f'{folder}/{{id}}', id)"
            ));
            lake.follow(&format!("--from=parquet={spelling} --parallelism={run}"), 4 * run);
        }
    }
}

#[test]
fn the_golden_names_of_a_follower_still_match() {
    for (name, folder, earlier, now) in [
        ("followed/local", "in", "in", "./in"),
        (
            "followed/bucket",
            "lake/golden-names",
            "s3a://lake/golden-names/",
            "s3://lake/golden-names",
        ),
    ] {
        let Some(lake) = Lake::new() else { return };
        let put =
            |count| lake.python(&format!("for id in range({count}): put(f'{folder}/{{id}}', id)"));
        let golden = golden::folder(name, |kept| {
            put(4);
            let arguments = format!(
                "--from=parquet={earlier} --follow --to=json=copy --parallelism=2 {RECOVERING}"
            );
            let mut job = Running(
                lake.command(released("examples/lake_rows"))
                    .args(arguments.split(' '))
                    .spawn()
                    .unwrap(),
            );
            until("all rows are copied", || lake.json("copy").len() == 4);
            lake.await_checkpoints(&mut job, 2);
            drop(job);

            let (number, checkpoint) = lake.newest_checkpoint().unwrap();
            golden::copy(&checkpoint, &kept.join(format!("checkpoints/lake/chk-{number}")));
            golden::copy(&lake.path("copy"), &kept.join("copy"));
        });

        put(6);
        golden::copy(&golden, &lake.path(""));
        lake.follow(&format!("--from=parquet={now} --parallelism=3"), 6);
        lake.follow(&format!("--from=parquet={earlier} --parallelism=2"), 6);
    }
}

#[test]
fn the_rights_for_a_folder_are_enough() {
    let Some(mut lake) = Lake::new() else { return };
    lake.python("put('lake/@/in/a', 7)");
    lake.store = proxy::start(lake.store, |request| {
        if request.starts_with("HEAD") { Fate::Answer(403, String::new()) } else { Fate::Pass }
    });

    assert_eq!(read(&lake, "s3://lake/@/in").0, [7]);
    assert!(lake.run("--from=parquet=s3://lake/@/in/a --to=json=copy").stderr.contains("403"));
}

#[test]
fn a_follower_waits_for_the_footer() {
    let Some(lake) = Lake::new() else { return };
    lake.python("put('in/z', 0); put('whole/a', 1); put('whole/b', 2)");
    let [a, b] = ["whole/a", "whole/b"].map(|name| fs::read(lake.path(name)).unwrap());
    fs::write(lake.path("in/a"), &a[..a.len() / 2]).unwrap();
    fs::write(lake.path("in/b"), "").unwrap();
    assert!(lake.run("--from=parquet=in --to=json=once").stderr.contains("it may be unfinished"));

    let _job = lake.start("--from=parquet=in --follow --to=json=copy --parallelism=1");
    until("the finished file is copied", || lake.json("copy").len() == 1);
    fs::write(lake.path("in/a"), a).unwrap();
    fs::write(lake.path("in/b"), b).unwrap();
    until("all are copied", || lake.json("copy").len() == 3);
    lake.assert_whole("json=copy", 3);
}
