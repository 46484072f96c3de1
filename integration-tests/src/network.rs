//! Machines in network namespaces of this machine, whose links a test cuts.
//!
//! Machine N has the address 127.9.0.N, the test 127.9.0.100, and a bridge connects them all. These are loopback addresses
//! that lead from one namespace to another, so that a cluster asks for no certificates. It takes no rights to make them:
//! the test runs in a user namespace, and all is gone when it ends.

use crate::this_test;
use std::fs::File;
use std::io::Read;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;
use std::process::{Command, Stdio};

/// Tells a test that it runs in its network.
const INSIDE: &str = "TIDEGATE_TEST_NETWORK";

/// The advice for a machine without network namespaces.
pub const ADVICE: &str = "install iproute2, and allow user namespaces";

/// The number of the test itself.
pub const TEST: u8 = 100;

/// Lets loopback addresses lead elsewhere, but for 127.0.x.x.
const OPEN_LOOPBACK: &str = "set -e
    echo 1 > /proc/sys/net/ipv4/conf/all/route_localnet
    ip link set lo up
    ip -4 address flush dev lo
    ip address add 127.0.0.1/16 dev lo";

/// Machines that reach each other.
pub struct Network {
    /// The namespaces. They live as long as somebody holds them open.
    machines: Vec<File>,
}

/// Returns the address of a machine. The first is 1.
pub fn address(machine: u8) -> Ipv4Addr {
    Ipv4Addr::new(127, 9, 0, machine)
}

fn hardware_address(machine: u8) -> String {
    format!("02:00:00:00:00:{machine:02x}")
}

/// Runs a command that must succeed.
pub(crate) fn must(command: &mut Command) {
    let ended = command.output().expect("util-linux and iproute2 are there");
    let complaint = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success(), "{command:?}: {complaint}");
}

/// Returns `true` if this machine gives a user network namespaces.
pub fn is_possible() -> bool {
    let mut probe = Command::new("unshare");
    probe.args(["--map-root-user", "--net", "ip", "link", "add", "type", "bridge"]);
    probe.output().is_ok_and(|ended| ended.status.success())
}

/// Runs a test with this many machines. The test starts itself again in a network of its own.
///
/// # Panics
///
/// If the body does.
pub fn with_machines(machines: u8, body: impl FnOnce(Network)) {
    if is_inside() {
        return body(Network::new(machines));
    }
    run_inside(&[]);
}

/// Returns `true` if this process is a test that has started itself again.
pub(crate) fn is_inside() -> bool {
    std::env::var_os(INSIDE).is_some()
}

/// Runs this test again in new namespaces, and fails if that run fails.
pub(crate) fn run_inside(variables: &[(&str, &str)]) {
    if !is_possible() {
        return this_test::skip("clusters on several machines", ADVICE);
    }

    let test = this_test::name();
    let mut again = Command::new("unshare");
    again
        .args(["--map-root-user", "--net", "--mount"])
        .arg(std::env::current_exe().expect("Linux knows it"))
        .args(["--exact", &test, "--nocapture", "--test-threads=1"])
        .env(INSIDE, "1")
        .envs(variables.iter().copied())
        .stdin(Stdio::null());
    let ended = again.output().expect("it has just worked");
    let said = String::from_utf8_lossy(&ended.stdout);
    let complaint = String::from_utf8_lossy(&ended.stderr);
    println!("{said}");
    assert!(ended.status.success(), "{complaint}");
    assert!(said.contains("1 passed"), "{test} is not its name");
}

impl Network {
    pub(crate) fn new(machines: u8) -> Self {
        let open = format!(
            "{OPEN_LOOPBACK}
            ip link add bridge type bridge
            ip link set bridge address {} up
            ip address add {}/24 dev bridge",
            hardware_address(TEST),
            address(TEST),
        );
        must(Command::new("sh").args(["-c", &open]));
        let mut network = Network { machines: Vec::new() };
        for machine in 1..=machines {
            network.machines.push(namespace());
            let link = format!(
                "ip link add to-{machine} type veth peer name eth0 netns {} && ip link set to-{machine} master bridge up",
                network.path(machine)
            );
            must(Command::new("sh").args(["-c", &link]));
            let (own, hardware) = (address(machine), hardware_address(machine));
            let setup = format!(
                "{OPEN_LOOPBACK}
                ip link set eth0 address {hardware} up
                ip address add {own}/24 dev eth0"
            );
            must(network.on(machine, "sh").args(["-c", &setup]));
        }
        for from in 1..=machines {
            (1..=machines).for_each(|to| network.heal(from, to));
        }
        network
    }

    /// Returns the path of a machine's namespace.
    pub(crate) fn path(&self, machine: u8) -> String {
        let open = self.machines[usize::from(machine) - 1].as_raw_fd();
        format!("/proc/{}/fd/{open}", std::process::id())
    }

    /// Returns a command that runs on a machine.
    pub fn on(&self, machine: u8, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", self.path(machine)));
        command.arg(program);
        command
    }

    /// Sends what one machine sends to another to an address that nobody has: as over a cut wire, no error comes back.
    fn lead(&self, from: u8, to: u8, hardware: &str) {
        if from != to {
            let mut ip = self.on(from, "ip");
            ip.args(["neighbour", "replace", &address(to).to_string()]);
            must(ip.args(["lladdr", hardware, "nud", "permanent", "dev", "eth0"]));
        }
    }

    /// Drops all that one machine sends to another.
    pub fn cut(&self, from: u8, to: u8) {
        self.lead(from, to, "02:00:00:00:ff:ff");
    }

    /// Lets one machine reach another again.
    pub fn heal(&self, from: u8, to: u8) {
        self.lead(from, to, &hardware_address(to));
    }

    /// Cuts two machines from each other.
    pub fn cut_both(&self, one: u8, other: u8) {
        self.cut(one, other);
        self.cut(other, one);
    }

    /// Cuts a machine from all others. The test still reaches it.
    pub fn isolate(&self, machine: u8) {
        (1..=self.machines()).for_each(|other| self.cut_both(machine, other));
    }

    /// Mends all links.
    pub fn heal_all(&self) {
        for from in 1..=self.machines() {
            (1..=self.machines()).for_each(|to| self.heal(from, to));
        }
    }

    /// Returns the number of machines.
    pub fn machines(&self) -> u8 {
        self.machines.len() as u8
    }
}

/// Creates a network namespace.
fn namespace() -> File {
    let mut holder = Command::new("unshare");
    holder.args(["--net", "sh", "-c", "echo; cat"]);
    let holder = holder.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut holder = holder.spawn().expect("unshare is there");
    let mut said = holder.stdout.take().expect("it has an output");
    // It speaks once it is in its namespace.
    said.read_exact(&mut [0]).expect("namespaces are possible");
    let namespace = File::open(format!("/proc/{}/ns/net", holder.id()));
    let namespace = namespace.expect("the process lives");
    drop(holder.stdin.take());
    holder.wait().expect("it ends with its input");
    namespace
}
