//! Copies of checkpoints in the standby region, while its store fails and processes die.

use super::{LATE_FAILOVER, files_below, limit, metric, run_region};
use crate::wait;
use integration_tests::dice::number;
use integration_tests::network::{TEST, address};
use integration_tests::processes::{Ended, Running, example};
use integration_tests::regions::{Node, Regions};
use integration_tests::tally::Tally;
use integration_tests::wan::Region::{East, West};
use integration_tests::wan::with_wan;
use rustix::mount::{MountFlags, mount, mount_remount};
use serde_json::Value;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

/// The options of a job whose checkpoints share files of RocksDB.
pub(super) const IN_ROCKSDB: [&str; 6] =
    ["--kilobytes", "2048", "--state-backend", "rocksdb", "--state-memory", "1"];

/// Returns the path at which the test sees the copy that a job's status names.
fn copy_folder(regions: &Regions, status: &Value) -> PathBuf {
    let location = Path::new(status["copy_location"].as_str().expect("it has a copy"));
    let on_disk = location.strip_prefix(regions.local_disk());
    regions.disk(West).join(on_disk.expect("it is on the region's disk"))
}

fn verify(regions: &Regions, status: &Value) -> Ended {
    let folder = copy_folder(regions, status);
    regions.cluster.run(["checkpoint".as_ref(), "verify".as_ref(), folder.as_os_str()])
}

/// Checks that the recorded copy is whole. It may be deleted meanwhile only if newer ones are recorded.
fn check_copy(regions: &Regions, job: &Tally<'_>) {
    regions.wait_until("the copy is verified", || {
        let status =
            job.wait_for_status("it has a copy", |status| status["copy_location"].is_string());
        let verified = verify(regions, &status);
        let is_whole = verified.code == Some(0);
        let is_replaced = || {
            job.wait_for_status("it is listed", |_| true)["copy_checkpoint"]
                != status["copy_checkpoint"]
        };
        assert!(is_whole || is_replaced(), "{status}: {verified:#?}");
        is_whole
    });
}

/// Repeats `harm` until the status names the reason for which copies fail, and the copy ages.
fn wait_for_failure(regions: &Regions, job: &Tally<'_>, reason: &str, mut harm: impl FnMut()) {
    regions.wait_until(&format!("a copy fails with '{reason}'"), || {
        harm();
        let status = job.status();
        let is_named = status["copy_error"].as_str().is_some_and(|error| error.contains(reason));
        is_named
            && status["copy_age_ms"].as_u64().is_none_or(|age| age > 1500)
            && run_region(regions, &["status"]).contains(reason)
    });
    println!("regions: {}", job.status()["text"]);
}

/// Flips a byte in the largest file of the copies, and waits until a newer copy is whole.
fn flip_a_byte(regions: &Regions, job: &Tally<'_>) {
    let size = |path: &PathBuf| fs::metadata(path).map_or(0, |file| file.len());
    regions.wait_until("a byte is flipped", || {
        let largest = files_below(&regions.disk(West)).into_iter().max_by_key(size);
        let largest = largest.expect("it has copies");
        // The copier may delete the file at any time.
        let Ok(mut file) = File::options().write(true).open(&largest) else {
            return false;
        };
        let mut bytes = fs::read(&largest).unwrap_or_default();
        bytes.truncate(bytes.len() / 2);
        let byte = bytes.last_mut().map(|byte| *byte ^= 1);
        byte.is_some() && file.write_all(&bytes).is_ok()
    });
    job.wait_for_copy();
    check_copy(regions, job);
}

/// Loses East, and continues the job in a single process from the newest copy in West's folder.
fn restore_from_the_standby(regions: &Regions, job: &Tally<'_>) {
    let status = job.wait_for_copy();
    regions.lose(East);
    let folder = copy_folder(regions, &status);
    let folder = folder.parent().expect("it is in the job's folder");
    let status = job.wait_for_status("a new leader answers", |_| true);
    let mut program = Command::new(example("tally"));
    program.args(["--server", &job.receiver.address, "--source-rate", "1000"]).args(IN_ROCKSDB);
    program
        .args(["--checkpoint-interval", "200", "--checkpoint-dir"])
        .arg(regions.cluster.folder().join("restored"));
    program.arg("--restore").arg(folder.join(format!("chk-{}", status["copy_checkpoint"])));
    let _running = Running(program.stdout(Stdio::null()).spawn().expect("it is built"));
    let repeated = job.receiver.wait_for_progress(address(TEST).into());
    let named = status["checkpoint"].as_u64().zip(status["copy_checkpoint"].as_u64());
    let named = named.map_or(0, |(newest, copy)| newest - copy);
    let most = job.receiver.output().latest_records(regions.wan.address(East).into(), named);
    assert!(repeated <= most, "{repeated} records came twice: {status}");
    println!(
        "regions: --restore from the standby's folder repeated {repeated} records, and lost none"
    );
}

#[test]
fn a_job_notices_nothing_while_the_store_of_its_copies_fails() {
    with_wan(|wan| {
        let regions = Regions::new(wan, &[LATE_FAILOVER]);
        let disk = regions.disk(West);
        mount("tmpfs", &disk, "tmpfs", MountFlags::empty(), c"size=32m")
            .expect("a user may mount this here");
        regions.found();
        let job = Tally::submit(&regions, &IN_ROCKSDB);
        job.wait_for_copy();

        let mut filler = File::create(disk.join("filler")).expect("there is room yet");
        wait_for_failure(&regions, &job, "No space left", || {
            while filler.write_all(&[1; 4096]).is_ok() {}
        });
        check_copy(&regions, &job);
        drop(filler);
        fs::remove_file(disk.join("filler")).expect("it is there");
        job.wait_for_copy();

        // This fails while a file is open for writing.
        wait_for_failure(&regions, &job, "Read-only", || {
            _ = mount_remount(&disk, MountFlags::RDONLY, "")
        });
        check_copy(&regions, &job);
        mount_remount(&disk, MountFlags::empty(), "").expect("it is mounted");
        job.wait_for_copy();

        let store = disk.join("checkpoints");
        wait_for_failure(&regions, &job, "Not a directory", || {
            let _ = fs::remove_dir_all(&store);
            let _ = File::create(&store);
        });
        fs::remove_file(&store).expect("it is there");
        job.wait_for_copy();
        check_copy(&regions, &job);

        flip_a_byte(&regions, &job);
        assert!(metric(&regions, "tidegate_replication_bytes_total") > 0.0);
        job.check_undisturbed(East);
        restore_from_the_standby(&regions, &job);
    });
}

/// Restarts processes so that they die at a failpoint, and waits until one of them has died.
fn die_at(regions: &Regions, nodes: &[Node], point: &str, mut provoke: impl FnMut()) {
    for node in nodes {
        regions.kill(*node);
        regions.set_variable(*node, "FAILPOINTS", &format!("{point}=exit"));
        regions.launch(*node);
        regions.set_variable(*node, "FAILPOINTS", "");
    }
    let has_died = |node: &Node| {
        !regions.is_running(*node) && regions.log(*node).contains(&format!("failpoint {point}"))
    };
    regions.wait_until(&format!("a process dies at {point}"), || {
        provoke();
        nodes.iter().any(has_died)
    });
}

#[test]
fn a_copy_resumes_when_its_copier_or_its_master_dies_at_any_step() {
    with_wan(|wan| {
        let regions = Regions::start(wan, &[LATE_FAILOVER]);
        let job = Tally::submit(&regions, &["--parallelism", "2", "--kilobytes", "64"]);
        job.wait_for_copy();
        let dying = ["before_metadata", "before_file"].map(|point| {
            let dies = format!("export::{point}=6*exit");
            Tally::submit_with(&regions, &[("FAILPOINTS", &dies)], &[])
        });
        for job in dying {
            regions.wait_until("the master dies", || {
                regions.cluster.job(&job.id)["run"].as_u64() > Some(1)
            });
            check_copy(&regions, &job);
            job.wait_for_copy();
            assert_eq!(job.wait_for_output(East), 0);
            regions.cluster.run(["cancel", &job.id]).well();
        }
        for point in ["after_metadata", "after_file", "before_publish", "after_publish"] {
            die_at(&regions, &[Node::TaskManager(West)], &format!("copier::{point}"), || ());
            check_copy(&regions, &job);
        }
        regions.mend();
        job.wait_for_copy();
        check_copy(&regions, &job);
        job.check_undisturbed(East);
        println!(
            "regions: masters died at 2 steps of a copy and copiers at 4; each recorded copy was whole"
        );
    });
}

#[test]
fn a_copy_resumes_when_its_relay_or_the_leader_dies() {
    with_wan(|wan| {
        let regions = Regions::start(wan, &[LATE_FAILOVER]);
        let job = Tally::submit(&regions, &["--kilobytes", "64"]);
        job.wait_for_copy();
        let eastern = [1, 2].map(|number| Node::JobManager(East, number));
        die_at(&regions, &eastern, "relay::before_request", || ());
        check_copy(&regions, &job);
        for point in ["regions::before_record_copy", "regions::after_record_copy"] {
            die_at(&regions, &eastern, point, || regions.transfer_leadership(eastern[0]));
            check_copy(&regions, &job);
        }
        eastern.into_iter().for_each(|node| regions.kill(node));
        regions.mend();
        job.wait_for_copy();
        check_copy(&regions, &job);
        assert_eq!(job.wait_for_output(East), 0);
        println!(
            "regions: a relay and two leaders died during a copy; each recorded copy was whole"
        );
    });
}

#[test]
fn a_slow_copy_completes_although_its_checkpoint_is_long_subsumed() {
    with_wan(|wan| {
        let regions =
            Regions::new(wan, &[LATE_FAILOVER, ("cross-region.replication-interval", "1 h")]);
        // A master deletes a subsumed checkpoint after 10 s.
        regions.set_variable(
            Node::TaskManager(West),
            "FAILPOINTS",
            "copier::after_metadata=sleep(13000)",
        );
        regions.found();
        let folder = regions.local_disk().join("{region}");
        let job = Tally::submit(
            &regions,
            &["--checkpoint-interval", "200", "--checkpoint-dir", &folder.to_string_lossy()],
        );
        let status =
            job.wait_for_status("the copy completes", |status| status["copy_checkpoint"].is_u64());
        let number = |field: &str| status[field].as_u64().unwrap_or(0);
        let behind = number("checkpoint") - number("copy_checkpoint");
        println!("regions: a copy completed {behind} checkpoints after its start");
        // A job keeps three checkpoints. A quiet machine takes some 40 in that time.
        assert!(behind >= 3 && number("copy_age_ms") > 13_000, "{status}");
        assert!(
            copy_folder(&regions, &status).starts_with(regions.disk(West).join(West.name())),
            "{status}"
        );
        check_copy(&regions, &job);
        job.check_undisturbed(East);
    });
}

#[test]
fn copies_keep_up_with_the_checkpoints_of_many_jobs() {
    with_wan(|wan| {
        let count = number("TIDEGATE_JOBS").unwrap_or(3);
        let duration = limit("TIDEGATE_COPYING_MS", 3);
        let slots = count.to_string();
        let regions =
            Regions::start(wan, &[LATE_FAILOVER, ("taskmanager.numberOfTaskSlots", &slots)]);
        let options =
            ["--checkpoint-interval", "1000", "--source-rate", "100", "--kilobytes", "64"];
        let jobs: Vec<Tally<'_>> = (0..count).map(|_| Tally::submit(&regions, &options)).collect();
        jobs.last().expect("there are jobs").wait_for_copy();
        let copies = || (metric(&regions, "tidegate_replication_copies_total"), Instant::now());
        let first = copies();
        wait(duration);
        let last = copies();
        let per_minute = 60.0 * (last.0 - first.0) / (last.1 - first.1).as_secs_f64();
        let [half, most, longest] = ["0.5", "0.99", "1"].map(|quantile| {
            metric(
                &regions,
                &format!(
                    "tidegate_replication_seconds{{region=\"{West}\",region_name=\"{West}\",quantile=\"{quantile}\"}}"
                ),
            )
        });
        println!(
            "region-failover: {count} jobs for {duration:?}: {per_minute:.0} checkpoints a minute were copied, \
             {half:.2} s after their completion (p99 {most:.2} s, longest {longest:.2} s)"
        );
        // A new leader counts from 0, and a busy machine may elect one.
        if let Some(least) = number("TIDEGATE_COPIES_PER_MINUTE") {
            assert!(per_minute >= least as f64 && longest > 0.0);
        }
        assert!(longest < 60.0);
        for job in &jobs {
            job.wait_for_copy();
            job.check_undisturbed(East);
        }
    });
}
