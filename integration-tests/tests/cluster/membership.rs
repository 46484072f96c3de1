//! JobManagers that join, leave and lose their peers.

use super::{Flights, wait};
use integration_tests::cluster::{Cluster, signal};
use integration_tests::processes::{
    Ended, Running, children, command, has_ended, root, run_command,
};
use integration_tests::this_test::skip;
use integration_tests::{PATIENCE, ports, until};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Returns the number and the process of a JobManager.
fn own(cluster: &Cluster, jobmanager: u16) -> (String, u64) {
    let own = cluster.ask(jobmanager, "/tidegate/v1/members/self");
    let own = own.expect("it answers");
    let process = own["pid"].as_u64().expect("it has one");
    (own["id"].to_string(), process)
}

#[test]
fn jobmanagers_leave_down_to_the_last_one_and_the_job_goes_on() {
    let cluster = Cluster::start(["--jobmanagers", "4"]);
    let job = Flights::submit(&cluster, &[]).flows();
    let all: Vec<(String, u64)> = (1..=4).map(|number| own(&cluster, number)).collect();
    let leader = cluster.leader();
    let followers = all.iter().filter(|(_, process)| *process != leader);
    let followers: Vec<&(String, u64)> = followers.collect();
    let [dead, gone, last] = followers[..] else {
        panic!("three follow, and not {followers:?}");
    };
    let remove = |(id, _): &(String, u64)| cluster.run(["members", "--remove", id]);
    signal(dead.1, Signal::KILL);
    // All three that are left must agree to this, also the one that leaves.
    remove(gone).well();
    until("it ends", || has_ended(gone.1));
    let refused = remove(last);
    let why = "only 1 of 2 would answer";
    assert!(refused.stderr.contains(why), "{refused:#?}");
    remove(dead).well();
    let first = all.iter().find(|(_, process)| *process == leader);
    remove(first.expect("one leads")).well();
    until("the leader ends", || has_ended(leader));
    let left = cluster.members();
    assert!(left.len() == 1 && left[0]["leader"] == true, "{left:?}");
    let refused = remove(last);
    let why = "the last JobManager can't leave";
    assert!(refused.stderr.contains(why), "{refused:#?}");
    // A command that is sent twice has no second effect.
    remove(gone).well();
    assert_eq!(job.ends_well(), (1, 1), "the job has noticed something");
}

#[test]
fn one_of_two_jobmanagers_leaves() {
    let cluster = Cluster::start(["--jobmanagers", "2", "--taskmanagers", "1", "--slots", "2"]);
    let (id, process) = own(&cluster, 2);
    cluster.run(["members", "--remove", &id]).well();
    until("it ends", || has_ended(process));
    let token: Result<String, _> =
        cluster.managers().post("/tidegate/v1/tokens", &json!({ "name": "new", "role": "read" }));
    token.expect("the last one leads, and makes changes");
    let restart = |verb| {
        let mut command = cluster.tidegate(["cluster", verb, "--directory"]);
        run_command(command.arg(cluster.directory()))
    };
    restart("stop").well();
    let started = restart("start");
    let what = "1 JobManagers, 1 TaskManagers, 2 slots";
    assert!(started.stdout.contains(what), "{started:#?}");
}

/// Returns the commands of a section of the guide, one text for each block.
fn commands_of(section: &str) -> Vec<String> {
    let guide =
        fs::read_to_string(root().join("docs/operate/maintenance.md")).expect("there is a guide");
    let begin = guide.find(section).expect("the guide has this section");
    let text = &guide[begin + section.len()..];
    let text = &text[..text.find("\n## ").unwrap_or(text.len())];
    let blocks = text.split("```sh\n").skip(1);
    blocks.filter_map(|block| Some(block.split_once("```")?.0.to_owned())).collect()
}

#[test]
fn the_guide_founds_a_new_cluster_when_most_jobmanagers_are_lost() {
    let cluster = Cluster::start([""; 0]);
    let job = Flights::submit(&cluster, &[]).flows();
    let processes: Vec<u64> = (1..=3).map(|number| own(&cluster, number).1).collect();
    let folder = |number: u16| cluster.directory().join(format!("jobmanager-{number}"));
    let follow = |number: u16, commands: &str| {
        let path = command().with_file_name("").into_os_string();
        let path = [path, std::env::var_os("PATH").unwrap_or_default()].join(":".as_ref());
        let mut shell = Command::new("sh");
        cluster.prepare(shell.args(["-e", "-c", commands]).env("DIR", folder(number)));
        run_command(shell.env("PATH", path))
    };
    let [look, found, join] = &commands_of("## Most JobManagers are lost for good")[..] else {
        panic!("the guide has three steps");
    };
    let refused = follow(1, found);
    assert!(refused.stderr.contains("stop its JobManager first"), "{refused:#?}");
    signal(processes[0], Signal::KILL);
    until("another one leads", || cluster.leader() != processes[0]);
    let refused = follow(1, found);
    assert!(refused.stderr.contains("the old one has a leader"), "{refused:#?}");
    processes[1..].iter().for_each(|process| signal(*process, Signal::KILL));
    // The second machine has burnt down.
    fs::remove_dir_all(folder(2)).expect("it is there");
    let changes = [1, 3].map(|number| {
        let seen = follow(number, look).well();
        let change = seen.split_once("latest change ").expect("it names the latest one").1;
        let mut numbers = change.split(|c: char| !c.is_ascii_digit()).filter(|n| !n.is_empty());
        let mut next = || numbers.next().and_then(|n| n.parse::<u64>().ok());
        let index = next();
        (next(), index)
    });
    let (newest, other) = if changes[0] > changes[1] { (1, 3) } else { (3, 1) };
    follow(newest, found).well();
    follow(other, join).well();
    cluster.mend();
    until("all vote", || {
        let members = cluster.members();
        members.len() == 3 && members.iter().all(|member| member["votes"] == true)
    });
    assert_eq!(job.ends_well(), (1, 1), "the job has noticed something");
}

#[test]
fn a_jobmanager_with_an_older_copy_of_its_record_ends_and_says_so() {
    let cluster = Cluster::start(["--taskmanagers", "1", "--slots", "1"]);
    let leader = cluster.leader();
    let number = (1..=3).find(|number| own(&cluster, *number).1 != leader);
    let number = number.expect("two follow");
    let kill = || signal(own(&cluster, number).1, Signal::KILL);
    kill();
    let folder = cluster.directory().join(format!("jobmanager-{number}"));
    let copy = folder.with_extension("copy");
    let copy_to = |from: &Path, to: &Path| {
        let copied = Command::new("cp").arg("-a").args([from, to]).status();
        assert!(copied.is_ok_and(|status| status.success()));
    };
    copy_to(&folder, &copy);
    for name in 0..30 {
        let token = json!({ "name": format!("token-{name}"), "role": "read" });
        let _: String = cluster.managers().post("/tidegate/v1/tokens", &token).expect("one leads");
    }
    cluster.mend();
    let is_ready = || {
        let answer = cluster.ask(number, "/ready");
        answer.is_ok_and(|ready| ready["status"] == "ready")
    };
    until("it has the tokens, too", is_ready);
    let log = cluster.directory().join(format!("jobmanager-{number}.log"));
    let has_failed = || {
        let log = fs::read_to_string(&log).expect("it has a log");
        log.contains("it is an older copy") && log.contains("let this JobManager join again")
    };
    // A new leader doesn't know what the JobManager had confirmed, and lets it catch up. So an election means another try.
    until("it exits under one leader", || {
        kill();
        fs::remove_dir_all(&folder).expect("it is there");
        copy_to(&copy, &folder);
        let mut start = cluster.tidegate(["cluster", "start"]);
        // It may end before this command has seen all of them.
        let _: Ended = run_command(start.arg("--directory").arg(cluster.directory()));
        until("it says why it ends, or catches up", || has_failed() || is_ready());
        has_failed()
    });
    let own = || cluster.ask(number, "/tidegate/v1/members/self");
    until("it has ended", || own().is_err());
    fs::remove_dir_all(&folder).expect("it is there");
    cluster.mend();
}

/// The token of the JobManagers that a test starts by itself.
const TOKEN: &str = "a-token-of-tests";

/// A JobManager that a test starts by itself, perhaps as process 1 of a container.
struct Alone {
    child: Running,
    log: PathBuf,
    port: u16,
}

impl Alone {
    /// Returns the command of a JobManager with a URL for a port, and the members at others.
    fn command(mut command: Command, folder: &TempDir, port: u16, members: &[u16]) -> Command {
        let url = |port: &u16| format!("http://127.0.0.1:{port}");
        let members: Vec<String> = members.iter().map(url).collect();
        command
            .args(["jobmanager", "--listen", &format!("127.0.0.1:{port}")])
            .args(["--members", &members.join(",")])
            .arg("--directory")
            .arg(folder.path().join("jobmanager"))
            .arg("--token-file")
            .arg(folder.path().join("token"))
            .env("XDG_STATE_HOME", folder.path().join("state"))
            .env_remove("RUST_LOG")
            .stdin(Stdio::null());
        command
    }

    /// Starts it as process 1 of its own process namespace.
    fn contained(folder: &TempDir, port: u16, members: &[u16]) -> Self {
        let mut unshare = Command::new("unshare");
        let options = ["--map-root-user", "--pid", "--fork", "--kill-child", "--mount-proc"];
        unshare.args(options).arg(command());
        fs::write(folder.path().join("token"), TOKEN).expect("there is room");
        let log = folder.path().join("log");
        let file = File::options().create(true).append(true).open(&log);
        let file = file.expect("there is room for a log");
        let child = Self::command(unshare, folder, port, members)
            .stdout(file.try_clone().expect("it is open"))
            .stderr(file)
            .spawn();
        let child = Running(child.expect("unshare is there"));
        Alone { child, log, port }
    }

    /// Sends it SIGTERM, and returns how long it takes to end.
    fn stop(&mut self) -> Duration {
        let process = children(self.child.0.id());
        let began = Instant::now();
        signal(process[0].into(), Signal::TERM);
        until("it ends", || self.child.0.try_wait().expect("it is a child").is_some());
        began.elapsed()
    }

    /// Returns status and content of a path.
    fn get(&self, path: &str) -> (u16, String) {
        let Ok(mut stream) = TcpStream::connect(("127.0.0.1", self.port)) else {
            return (0, String::new());
        };
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {TOKEN}\r\nConnection: close\r\n\r\n"
        );
        let mut answer = String::new();
        let sent = stream.write_all(request.as_bytes());
        let read = sent.and_then(|()| stream.read_to_string(&mut answer));
        let status = answer.get(9..12).and_then(|status| status.parse().ok());
        (read.ok().and(status).unwrap_or(0), answer)
    }

    fn until(&self, path: &str, status: u16, words: &str) {
        until(&format!("{path} answers {status}: {words}"), || {
            let (found, text) = self.get(path);
            found == status && text.contains(words)
        });
    }
}

/// Returns folders for some JobManagers, if this machine gives a user process namespaces.
fn containers<const N: usize>() -> Option<[TempDir; N]> {
    let mut probe = Command::new("unshare");
    probe.args(["--map-root-user", "--pid", "--fork", "--mount-proc", "true"]);
    if !probe.output().is_ok_and(|ended| ended.status.success()) {
        skip("the first process of a container", "allow user namespaces");
        return None;
    }
    Some([(); N].map(|()| tempfile::tempdir().expect("there is room for files")))
}

#[test]
fn a_jobmanager_that_waits_as_process_1_ends_when_it_is_told_to() {
    let Some([folder]) = containers() else {
        return;
    };
    let (port, other) = (ports::lease(), ports::lease());
    let mut waits = Alone::contained(&folder, port, &[port, other]);
    waits.until("/ready", 503, "waits for the others");
    waits.until("/health", 503, "no leader");
    let took = waits.stop();
    assert!(took < Duration::from_secs(5), "{took:?}");
}

#[test]
fn a_removed_jobmanager_stays_in_its_container_and_says_why_it_is_not_ready() {
    let Some([first, second]) = containers() else {
        return;
    };
    let ports = [ports::lease(), ports::lease()];
    let mut one = Alone::contained(&first, ports[0], &ports);
    let mut other = Alone::contained(&second, ports[1], &ports);
    one.until("/ready", 200, "\"ready\"");
    other.until("/ready", 200, "\"ready\"");
    one.until("/health", 200, "running");
    let remove = |id: &str| {
        let mut tidegate = Command::new(command());
        tidegate.args(["members", "--remove", id, "--jobmanager"]);
        tidegate.arg(format!("http://127.0.0.1:{}", ports[0]));
        tidegate.env("TIDEGATE_TOKEN", TOKEN);
        run_command(tidegate.env("XDG_STATE_HOME", first.path().join("state")))
    };
    let own = |jobmanager: &Alone| {
        let (_, answer) = jobmanager.get("/tidegate/v1/members/self");
        let json = answer.find('{').map_or("", |at| &answer[at..]);
        let json: Value = serde_json::from_str(json).unwrap_or_default();
        json["id"].to_string()
    };
    remove(&own(&other)).well();
    other.until("/ready", 503, "was removed from its cluster");
    wait(Duration::from_millis(200));
    let log = fs::read_to_string(&other.log).expect("it has a log");
    assert_eq!(log.matches("was removed from its cluster").count(), 1, "{log}");
    other.stop();
    one.until("/health", 200, "running");
    one.stop();
    // Its record names another address now.
    let port = ports::lease();
    let mut moved = Alone::contained(&first, port, &[port]);
    moved.until("/ready", 503, "start it with that address");
    let took = moved.stop();
    assert!(took < Duration::from_secs(5), "{took:?}");
}

#[test]
fn a_jobmanager_whose_url_is_not_among_its_members_does_not_start() {
    let folder = tempfile::tempdir().expect("there is room for files");
    let members = [ports::lease(), ports::lease()];
    let mut start = Alone::command(Command::new(command()), &folder, ports::lease(), &members);
    let told = run_command(&mut start).in_one_line(&["is not among its members", "--url"]);
    assert!(told.contains(&members[1].to_string()), "{told}");
    let mut everywhere = Command::new(command());
    let listen = format!("0.0.0.0:{}", members[0]);
    everywhere.args(["jobmanager", "--listen", &listen, "--members"]);
    everywhere.arg(members.map(|port| format!("http://127.0.0.1:{port}")).join(","));
    everywhere.arg("--directory").arg(folder.path().join("everywhere"));
    everywhere.env("XDG_STATE_HOME", folder.path().join("state"));
    everywhere.env("TIDEGATE__SECURITY__SSL__REQUIRED", "false");
    let refused = run_command(&mut everywhere);
    assert!(refused.took < Duration::from_secs(5), "{refused:#?}");
    refused.in_one_line(&["http://0.0.0.0:", "is not among its members"]);
}

#[test]
fn a_jobmanager_joins_a_cluster_by_any_of_its_members() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1", "--slots", "1"]);
    let folder = tempfile::tempdir().expect("there is room for files");
    let mut port = cluster.url(1);
    let port = port.split_off(port.rfind(':').expect("it has a port") + 1);
    let members = [port.parse().expect("a number")];
    let mut join = Alone::command(Command::new(command()), &folder, ports::lease(), &members);
    fs::copy(cluster.directory().join("token"), folder.path().join("token")).expect("it is there");
    let mut joined = join.spawn().expect("it starts");
    until("two vote", || {
        let members = cluster.members();
        members.iter().filter(|member| member["votes"] == true).count() == 2
    });
    let _ = joined.kill();
    let _ = joined.wait();
}
