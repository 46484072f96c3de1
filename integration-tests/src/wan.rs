//! Three regions on this machine, with delay, loss and cuts between them.
//!
//! Each region is a machine of [`Network`]. Its packets to other regions leave through a TUN device, and threads of the
//! test deliver them later, as kernels without `netem` can't. The test itself reaches all regions without delay.

use crate::dice::Dice;
use crate::network::{Network, TEST, address, is_inside, must, run_inside};
use crate::this_test::skip;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};
use tappers::Tun;

/// The most packets that wait for one region. Further ones are dropped, as by a router.
const MAX_QUEUED_PACKETS: usize = 8192;

/// The size of the largest packet, as on the internet.
const MAX_PACKET_BYTES: usize = 1500;

/// A location of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Region {
    /// `us-east-1`.
    East,
    /// `us-west-2`.
    West,
    /// `eu-west-1`.
    Europe,
}

impl Region {
    /// All regions, in the order in which they take over.
    pub const ALL: [Region; 3] = [Region::East, Region::West, Region::Europe];

    /// Returns the name that a cluster uses.
    pub fn name(self) -> &'static str {
        ["us-east-1", "us-west-2", "eu-west-1"][self as usize]
    }

    /// Returns the two other regions.
    pub fn others(self) -> impl Iterator<Item = Region> {
        Region::ALL.into_iter().filter(move |other| *other != self)
    }
}

impl fmt::Display for Region {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The links between three regions.
pub struct Wan {
    network: Arc<Network>,
    /// The machine of the first region. Those of the others follow.
    first_machine: u8,
    links: Arc<Mutex<Links>>,
}

struct Links {
    round_trip: Duration,
    lost_per_mille: u64,
    dice: Dice,
    /// Senders and receivers between which all packets are dropped.
    cuts: BTreeSet<(Region, Region)>,
    connections: BTreeMap<(Region, u16), u64>,
}

/// A packet, and the time of its arrival.
type Delayed = (Instant, Vec<u8>);

/// Runs a test with this many independent sets of regions.
///
/// # Panics
///
/// If the body does.
pub fn with_wans(count: u8, body: impl FnOnce(Vec<Wan>)) {
    if is_inside() {
        let network = Arc::new(Network::new(3 * count));
        let wans = (0..count).map(|index| Wan::new(network.clone(), 1 + 3 * index));
        return body(wans.collect());
    }
    enter_network(&[]);
}

/// Runs this test again with these variables, in a network in which it can create regions.
pub(crate) fn enter_network(variables: &[(&str, &str)]) {
    if !is_possible() {
        return skip("regions", "install iproute2, and allow user namespaces and /dev/net/tun");
    }
    run_inside(variables);
}

/// Runs a test with three regions. See [`with_wans`].
pub fn with_wan(body: impl FnOnce(Wan)) {
    with_wans(1, |mut wans| body(wans.remove(0)));
}

/// Returns `true` if a user may create TUN devices in a network namespace.
fn is_possible() -> bool {
    let mut probe = Command::new("unshare");
    probe.args("--map-root-user --net ip tuntap add mode tun".split(' '));
    probe.output().is_ok_and(|ended| ended.status.success())
}

fn lock(links: &Mutex<Links>) -> MutexGuard<'_, Links> {
    links.lock()
}

impl Wan {
    /// Connects three machines. The threads that deliver packets end with the test's process.
    fn new(network: Arc<Network>, first_machine: u8) -> Self {
        let links = Links {
            round_trip: Duration::from_millis(100),
            lost_per_mille: 0,
            dice: Dice::new("wan"),
            cuts: BTreeSet::new(),
            connections: BTreeMap::new(),
        };
        let wan = Wan { network, first_machine, links: Arc::new(Mutex::new(links)) };
        let devices = Region::ALL.map(|region| Arc::new(wan.add_device(region)));
        let queues = Region::ALL.map(|region| {
            let (queue, packets) = sync_channel(MAX_QUEUED_PACKETS);
            let device = devices[region as usize].clone();
            thread::spawn(move || deliver(&packets, &device));
            (wan.address(region), region, queue)
        });
        for (region, device) in Region::ALL.into_iter().zip(devices) {
            let (queues, links) = (queues.clone(), wan.links.clone());
            thread::spawn(move || route(region, &device, &queues, &links));
        }
        wan
    }

    /// Creates the device through which a region reaches the others.
    fn add_device(&self, region: Region) -> Tun {
        let device = Tun::new().expect("TUN devices are possible");
        let name = device.name().expect("it has a name").name();
        let machine = self.machine(region);
        let mut ip = Command::new("ip");
        ip.args(["link", "set"]).arg(name).arg("netns");
        must(ip.arg(self.network.path(machine)).args(["name", "wan"]));
        let source = self.address(region);
        let mut script = format!("ip link set wan txqueuelen {MAX_QUEUED_PACKETS} up");
        // A lost machine forgets unsent data. The kernel would deliver that of killed processes after the cut has healed.
        script += " && echo 1 > /proc/sys/net/ipv4/tcp_orphan_retries";
        for other in region.others().map(|other| self.address(other)) {
            script += &format!(" && ip route add {other}/32 dev wan src {source}");
        }
        must(self.network.on(machine, "sh").args(["-c", &script]));
        device
    }

    pub(crate) fn network(&self) -> Arc<Network> {
        self.network.clone()
    }

    pub(crate) fn machine(&self, region: Region) -> u8 {
        self.first_machine + region as u8
    }

    /// Returns the address of all processes of a region.
    pub fn address(&self, region: Region) -> Ipv4Addr {
        address(self.machine(region))
    }

    /// Sets the round trip between any two regions. It is 100 ms at first.
    pub fn set_round_trip(&self, round_trip: Duration) {
        lock(&self.links).round_trip = round_trip;
    }

    /// Drops this many of 1,000 packets, at random.
    pub fn set_loss(&self, per_mille: u64) {
        lock(&self.links).lost_per_mille = per_mille;
    }

    /// Drops all packets between two regions.
    pub fn cut(&self, one: Region, other: Region) {
        lock(&self.links).cuts.extend([(one, other), (other, one)]);
    }

    /// Cuts a region from both others. It still reaches the test's servers.
    pub fn isolate(&self, region: Region) {
        region.others().for_each(|other| self.cut(region, other));
    }

    /// Cuts a region from the others and from the test.
    pub fn disconnect(&self, region: Region) {
        self.isolate(region);
        self.network.cut(self.machine(region), TEST);
    }

    /// Mends all links of a region.
    pub fn heal(&self, region: Region) {
        self.network.heal(self.machine(region), TEST);
        let cuts = &mut lock(&self.links).cuts;
        cuts.retain(|(from, to)| *from != region && *to != region);
    }

    /// Returns how often other regions have tried to connect to each port of each region.
    pub fn connections(&self) -> BTreeMap<(Region, u16), u64> {
        lock(&self.links).connections.clone()
    }
}

/// Queues the packets that a region sends.
fn route(
    from: Region,
    device: &Tun,
    queues: &[(Ipv4Addr, Region, SyncSender<Delayed>)],
    links: &Mutex<Links>,
) {
    let mut buffer = [0; MAX_PACKET_BYTES];
    while let Ok(length) = device.recv(&mut buffer) {
        let packet = &buffer[..length];
        let receiver = receiver_of(packet);
        let Some((_, to, queue)) = queues.iter().find(|one| Some(one.0) == receiver) else {
            continue;
        };
        let mut links = lock(links);
        if let Some(port) = opened_port(packet) {
            *links.connections.entry((*to, port)).or_default() += 1;
        }
        if !links.cuts.contains(&(from, *to)) && links.dice.below(1000) >= links.lost_per_mille {
            let _ = queue.try_send((Instant::now() + links.round_trip / 2, packet.to_vec()));
        }
    }
}

/// Hands packets to a region when they are due.
fn deliver(packets: &Receiver<Delayed>, device: &Tun) {
    for (due, packet) in packets {
        while let Some(delay) = due.checked_duration_since(Instant::now()) {
            thread::park_timeout(delay);
        }
        let _ = device.send(&packet);
    }
}

/// Returns the destination of an IPv4 packet.
fn receiver_of(packet: &[u8]) -> Option<Ipv4Addr> {
    let octets: [u8; 4] = packet.get(16..20)?.try_into().ok()?;
    (packet[0] >> 4 == 4).then(|| octets.into())
}

/// Returns the port at which an IPv4 packet opens a TCP connection.
fn opened_port(packet: &[u8]) -> Option<u16> {
    const TCP: u8 = 6;
    const SYN: u8 = 0x02;
    const ACK: u8 = 0x10;
    let segment = packet.get(4 * usize::from(packet.first()? & 0xf)..)?;
    let is_first = *packet.get(9)? == TCP && segment.get(13)? & (SYN | ACK) == SYN;
    is_first.then(|| u16::from_be_bytes([segment[2], segment[3]]))
}
