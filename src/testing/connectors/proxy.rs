//! A TCP proxy that delays, holds and cuts the traffic between jobs and their server.

use super::Fixture;
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;
use tidegate_engine::sync::Mutex;

const PIECE_BYTES: usize = 64 << 10;
const HOLD_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Direction {
    Request,
    Answer,
}

/// Ends a connection in the middle of a request, or before an answer.
pub(super) struct Cut {
    pub direction: Direction,
    /// The pieces in this direction that pass before.
    pub after: u64,
}

/// The state of the network, which a test changes.
#[derive(Default)]
pub(super) struct Network {
    /// The next cut. It is removed when it happens.
    pub cut: Option<Cut>,
    pub delay: Duration,
    /// The requests that wait in held connections.
    pub held_requests: usize,
    /// The connections with lower numbers pass nothing on.
    held_below: usize,
    is_down: bool,
    clients: Vec<Weak<TcpStream>>,
}

impl Network {
    /// Closes all connections, and each new one.
    pub fn go_down(&mut self) {
        self.is_down = true;
        for client in self.clients.iter().filter_map(Weak::upgrade) {
            let _ = client.shutdown(Shutdown::Both);
        }
    }

    pub fn hold_all(&mut self) {
        self.held_below = usize::MAX;
    }

    pub fn hold_only_present(&mut self) {
        self.held_below = self.clients.len();
    }

    pub fn recover(&mut self) {
        self.is_down = false;
        self.held_below = 0;
    }

    fn take_cut(&mut self, direction: Direction) -> bool {
        match &mut self.cut {
            Some(cut) if cut.direction == direction && cut.after > 0 => {
                cut.after -= 1;
                false
            }
            cut => cut.take_if(|cut| cut.direction == direction).is_some(),
        }
    }
}

/// The proxy of one test. It listens until the process ends.
pub(super) struct Proxy {
    pub address: SocketAddr,
    pub network: Mutex<Network>,
    server: String,
    /// The server's advertisement, and that of the proxy.
    replacement: Option<(Vec<u8>, Vec<u8>)>,
}

impl Proxy {
    /// Returns `None` if the fixture has no server.
    pub fn start(fixture: &dyn Fixture) -> Option<Arc<Self>> {
        let server = fixture.address()?;
        let port = server
            .rsplit(':')
            .next()
            .and_then(|port| port.parse().ok())
            .expect("the address is host:port");
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let address = listener.local_addr().expect("it is bound");

        let replacement = fixture.advertisement(port).zip(fixture.advertisement(address.port()));
        let proxy = Arc::new(Proxy { address, network: Mutex::default(), server, replacement });
        let accepting = proxy.clone();
        // After an error, the client sees a closed connection.
        thread::spawn(move || {
            listener.incoming().flatten().for_each(|client| _ = accepting.accept(client))
        });
        Some(proxy)
    }

    fn accept(self: &Arc<Self>, client: TcpStream) -> io::Result<()> {
        let mut network = self.network.lock();
        if network.is_down {
            return Ok(());
        }
        let client = Arc::new(client);
        let server = Arc::new(TcpStream::connect(&self.server)?);
        let number = network.clients.len();
        network.clients.push(Arc::downgrade(&client));

        for (direction, from, to) in [
            (Direction::Request, client.clone(), server.clone()),
            (Direction::Answer, server, client),
        ] {
            let proxy = self.clone();
            thread::spawn(move || {
                let _ = proxy.forward(number, direction, &from, &to);
                // This ends the other direction, too.
                to.shutdown(Shutdown::Both)
            });
        }
        Ok(())
    }

    fn forward(
        &self,
        number: usize,
        direction: Direction,
        mut from: &TcpStream,
        mut to: &TcpStream,
    ) -> io::Result<()> {
        to.set_nodelay(true)?;
        let mut buffer = vec![0; PIECE_BYTES];

        while let length @ 1.. = from.read(&mut buffer)? {
            let piece = &mut buffer[..length];
            self.delay(number, direction);

            let is_cut = self.network.lock().take_cut(direction);
            match direction {
                Direction::Request if is_cut => return to.write_all(&piece[..length / 2]),
                Direction::Answer if is_cut => return Ok(()),
                Direction::Answer => self.advertise(piece),
                Direction::Request => {}
            }
            to.write_all(piece)?;
        }
        Ok(())
    }

    fn delay(&self, number: usize, direction: Direction) {
        let is_held = || number < self.network.lock().held_below;
        if is_held() {
            let requests = usize::from(direction == Direction::Request);
            self.network.lock().held_requests += requests;
            while is_held() {
                thread::park_timeout(HOLD_INTERVAL);
            }
            self.network.lock().held_requests -= requests;
        }

        let delay = self.network.lock().delay;
        thread::park_timeout(delay);
    }

    fn advertise(&self, answer: &mut [u8]) {
        let Some((of_server, of_proxy)) = &self.replacement else { return };
        while let Some(at) = answer.windows(of_server.len()).position(|bytes| bytes == of_server) {
            answer[at..at + of_server.len()].copy_from_slice(of_proxy);
        }
    }
}
