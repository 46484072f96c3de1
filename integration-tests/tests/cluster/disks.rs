//! JobManagers whose disk is full or damaged.

use super::{Flights, wait};
use integration_tests::cluster::{Cluster, signal};
use integration_tests::network::with_machines;
use integration_tests::processes::{has_ended, run_command};
use integration_tests::until;
use rustix::mount::{MountFlags, mount};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Moves a folder to a disk of 3 MiB. On a larger one, RocksDB would reserve room for thousands of changes. The test has mounts
/// of its own, which end with it.
fn move_to_small_disk(folder: &Path) {
    let aside = folder.with_extension("aside");
    fs::rename(folder, &aside).expect("it is there");
    fs::create_dir(folder).expect("there is room");
    let size = c"size=3m";
    mount("tmpfs", folder, "tmpfs", MountFlags::empty(), size).expect("a user may mount this here");
    let mut copy = Command::new("cp");
    let copied = copy.arg("-a").arg(aside.join(".")).arg(folder).status();
    assert!(copied.is_ok_and(|status| status.success()));
}

fn create_token(cluster: &Cluster, name: &str) -> bool {
    let token = json!({ "name": name, "role": "read" });
    let made: Result<Value, _> = cluster.managers().post("/tidegate/v1/tokens", &token);
    made.is_ok()
}

#[test]
fn a_jobmanager_whose_disk_is_full_ends_and_nothing_confirmed_is_lost() {
    with_machines(5, |network| {
        let cluster = Cluster::spread(network, 1);
        let job = Flights::submit(&cluster, &[]).flows();
        let leader = cluster.leader();
        let machine = (1..=3).find(|machine| cluster.process(*machine) == leader);
        let machine = machine.expect("it is one of three");
        signal(leader, Signal::KILL);
        until("another one leads", || cluster.leader() != leader);
        let folder = cluster.directory().join(format!("jobmanager-{machine}"));
        move_to_small_disk(&folder);
        cluster.mend();
        // The one with the small disk leads, as that is the harder case.
        let members = cluster.members();
        let url = cluster.url(machine.into());
        let id = members.iter().find(|member| member["url"] == url.as_str());
        let id = id.expect("it is a member")["id"].to_string();
        cluster.run(["members", "--lead", &id]).well();
        let full = cluster.process(machine);
        let mut filler = File::create(folder.join("filler")).expect("there is room yet");
        while filler.write_all(&[1; 4096]).is_ok() {}
        let mut confirmed = Vec::new();
        let own = |what: &str| cluster.ask(machine.into(), what);
        until("it gives up", || {
            let name = format!("token-{}", confirmed.len());
            if create_token(&cluster, &name) {
                confirmed.push(name);
            }
            own("/tidegate/v1/members/self").is_err()
        });
        let log = fs::read_to_string(cluster.directory().join(format!("jobmanager-{machine}.log")));
        let log = log.expect("it has a log");
        assert!(log.contains("check the disk and its free space"), "{log}");
        println!("disks: it gave up after {} changes", confirmed.len());
        drop(filler);
        fs::remove_file(folder.join("filler")).expect("it is there");
        cluster.mend();
        assert_ne!(cluster.process(machine), full);
        let tokens = cluster.get("/tidegate/v1/tokens").to_string();
        let lost = confirmed.iter().find(|name| !tokens.contains(&format!("\"{name}\"")));
        assert_eq!(lost, None, "it was confirmed");
        assert_eq!(job.ends_well(), (1, 1), "the job has noticed something");
    });
}

#[test]
fn a_jobmanager_with_a_damaged_record_refuses_to_start_and_joins_anew() {
    let cluster = Cluster::start([""; 0]);
    let job = Flights::submit(&cluster, &[]).flows();
    let own = cluster.ask(2, "/tidegate/v1/members/self").expect("it answers");
    signal(own["pid"].as_u64().expect("it has one"), Signal::KILL);
    let folder = cluster.directory().join("jobmanager-2");
    let files = fs::read_dir(folder.join("record")).expect("it has a record");
    let mut files = files.flatten().map(|file| file.path());
    let log = files.find(|path| path.extension().is_some_and(|e| e == "log"));
    let log = log.expect("the latest entries are there");
    let mut bytes = fs::read(&log).expect("it is a file");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&log, bytes).expect("it can be written");
    let mut start = cluster.tidegate(["cluster", "start"]);
    let refused = run_command(start.arg("--directory").arg(cluster.directory()));
    let why = "let this JobManager join again";
    assert!(refused.code == Some(1) && refused.stderr.contains(why), "{refused:#?}");
    fs::remove_dir_all(folder).expect("it is there");
    cluster.mend();
    until("all vote", || {
        let members = cluster.members();
        members.len() == 3 && members.iter().all(|member| member["votes"] == true)
    });
    assert_eq!(job.ends_well(), (1, 1), "the job has noticed something");
}

#[test]
fn a_jobmanager_that_was_removed_while_it_was_cut_off_ends_when_it_is_back() {
    with_machines(4, |network| {
        let cluster = Cluster::spread(network, 1);
        let first = cluster.leader();
        let machine = (1..=3).find(|machine| cluster.process(*machine) != first);
        let machine = machine.expect("two follow");
        let own = cluster.ask(machine.into(), "/tidegate/v1/members/self");
        let id = own.expect("it answers")["id"].to_string();
        let network = cluster.network().expect("it was started by `spread`");
        network.isolate(machine);
        cluster.run(["members", "--remove", &id]).well();
        until("two are left", || cluster.members().len() == 2);
        wait(Duration::from_secs(1));
        network.heal_all();
        let log = cluster.directory().join(format!("jobmanager-{machine}.log"));
        until("it ends, and says why", || {
            let log = fs::read_to_string(&log).expect("it has a log");
            log.contains("was removed from its cluster") && has_ended(cluster.process(machine))
        });
        fs::remove_dir_all(cluster.directory().join(format!("jobmanager-{machine}")))
            .expect("it is there");
        cluster.mend();
        assert_eq!(cluster.members().len(), 3);
    });
}
