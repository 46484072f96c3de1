//! A server that receives the output of the example `ticks`, and measures the gaps in it.

use std::collections::BTreeMap;
use std::io::Read;
use std::net::{IpAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// The arrivals of records at a server.
#[derive(Clone)]
pub struct Gaps(Arc<Mutex<Arrivals>>);

struct Arrivals {
    latest: Instant,
    longest_gap: Duration,
    records: usize,
    /// The start of the latest connection with records, by the address of its sender.
    senders: BTreeMap<IpAddr, Instant>,
}

impl Gaps {
    /// Starts a server, and returns its address.
    pub fn watch(address: &str) -> (String, Self) {
        let server = TcpListener::bind(address).expect("a free port");
        let address = server.local_addr().expect("it has one").to_string();
        let arrivals = Arrivals {
            latest: Instant::now(),
            longest_gap: Duration::ZERO,
            records: 0,
            senders: BTreeMap::new(),
        };
        let gaps = Gaps(Arc::new(Mutex::new(arrivals)));
        let shared = gaps.clone();
        thread::spawn(move || {
            while let Ok((connection, sender)) = server.accept() {
                let gaps = shared.clone();
                thread::spawn(move || gaps.receive(connection, sender.ip()));
            }
        });
        (address, gaps)
    }

    fn lock(&self) -> MutexGuard<'_, Arrivals> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn receive(&self, mut connection: TcpStream, sender: IpAddr) {
        let (connected, mut buffer) = (Instant::now(), [0; 4096]);
        while let Ok(read @ 1..) = connection.read(&mut buffer) {
            let mut arrivals = self.lock();
            arrivals.longest_gap = arrivals.longest_gap.max(arrivals.latest.elapsed());
            arrivals.latest = Instant::now();
            arrivals.records += buffer[..read].iter().filter(|byte| **byte == b'\n').count();
            arrivals.senders.insert(sender, connected);
        }
    }

    /// Returns the longest silence since the last call.
    pub fn take(&self) -> Duration {
        let mut arrivals = self.lock();
        std::mem::take(&mut arrivals.longest_gap).max(arrivals.latest.elapsed())
    }

    /// Returns the number of all records.
    pub fn records(&self) -> usize {
        self.lock().records
    }

    /// Returns the number of machines that have connected after this time, and have sent records.
    pub fn senders_since(&self, time: Instant) -> usize {
        self.lock().senders.values().filter(|connected| **connected > time).count()
    }
}
