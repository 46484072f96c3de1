//! Kafka and PostgreSQL for tests of regions. Both run outside of the test's network, so Unix sockets lead to them.

use crate::network::{TEST, address, is_inside, must};
use crate::wan::{Wan, enter_network, with_wans};
use crate::{kafka, servers};
use reqwest::Url;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs, thread};

/// Names the folder of the sockets.
const FOLDER_VARIABLE: &str = "TIDEGATE_TEST_TUNNELS";

/// The silence after which a client's connection is closed. Those of lost regions would use up PostgreSQL's.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);

/// The servers, as the test and all regions reach them.
pub struct Servers {
    /// The address of the broker.
    pub kafka: String,
    /// The URL of the database.
    pub postgres: String,
}

/// Runs a test like [`with_wans`], with servers that outlive each region.
///
/// # Panics
///
/// If the body does.
pub fn with_servers(count: u8, body: impl FnOnce(Vec<Wan>, &Servers)) {
    let Some((kafka, postgres)) = kafka::broker().zip(servers::postgres()) else {
        return;
    };
    let broker = Url::parse(&format!("kafka://{kafka}")).expect("it is an address");
    let mut database = Url::parse(&postgres).expect("it is a URL");

    if !is_inside() {
        let folder = tempfile::tempdir().expect("there is room for files");
        open_exit(folder.path(), &broker);
        open_exit(folder.path(), &database);
        let path = folder.path().to_string_lossy();
        return enter_network(&[(FOLDER_VARIABLE, &path), ("TIDEGATE_KAFKA", kafka)]);
    }

    with_wans(count, |wans| {
        let folder = PathBuf::from(env::var_os(FOLDER_VARIABLE).expect("the outer test sets it"));
        open_entrance(&folder, &broker);
        open_entrance(&folder, &database);

        // The broker tells clients its own name. Only the test's mount namespace sees this file.
        let name = broker.host_str().expect("it has a host");
        let hosts = folder.join("hosts");
        fs::write(&hosts, format!("{} {name}\n", address(TEST))).expect("there is room");
        must(Command::new("mount").arg("--bind").arg(hosts).arg("/etc/hosts"));

        database.set_ip_host(address(TEST).into()).expect("it has a host");
        body(wans, &Servers { kafka: kafka.to_owned(), postgres: database.into() });
    });
}

fn port_of(server: &Url) -> u16 {
    server.port().expect("the address of a test's server names its port")
}

/// Connects each client of a server's socket with that server.
fn open_exit(folder: &Path, server: &Url) {
    let listener = UnixListener::bind(folder.join(server.scheme())).expect("the folder is new");
    let target = (server.host_str().expect("it has a host").to_owned(), port_of(server));
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let _ = TcpStream::connect(&target).and_then(|server| join(server, client));
        }
    });
}

/// Connects each client of a server's port at the test's address with that server's socket.
fn open_entrance(folder: &Path, server: &Url) {
    let listener = TcpListener::bind((address(TEST), port_of(server))).expect("the network is new");
    let socket = folder.join(server.scheme());
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let _ = client.set_read_timeout(Some(IDLE_TIMEOUT));
            let _ = UnixStream::connect(&socket).and_then(|server| join(client, server));
        }
    });
}

/// Forwards bytes in both directions, until either side closes its connection.
fn join(tcp: TcpStream, unix: UnixStream) -> io::Result<()> {
    tcp.set_nodelay(true)?;
    forward(tcp.try_clone()?, unix.try_clone()?, UnixStream::shutdown);
    forward(unix, tcp, TcpStream::shutdown);
    Ok(())
}

fn forward<W: Write + Send + 'static>(
    mut from: impl Read + Send + 'static,
    mut to: W,
    close: fn(&W, Shutdown) -> io::Result<()>,
) {
    thread::spawn(move || {
        let _ = io::copy(&mut from, &mut to);
        let _ = close(&to, Shutdown::Both);
    });
}
