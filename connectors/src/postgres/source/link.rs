//! Opens replication connections. The library's own TLS would need a second implementation of cryptography, so it talks to a
//! socket in a private folder, from which its bytes are relayed.

use crate::kit::dns;
use crate::postgres::server::Server;
use pgwire_replication::{ReplicationClient, ReplicationConfig};
use postgres::config::Host;
use socket2::SockRef;
use std::fs::Permissions;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixListener, UnixStream};
use tokio::runtime::Runtime;

const DEFAULT_PORT: u16 = 5432;
const RELAY_BYTES: usize = 128 << 10;
/// The server sends each change by itself. Waking up for each would halve the rate, so the relay lets some pile up.
const GATHER_TIME: Duration = Duration::from_millis(1);

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// Returns a client that waits for queries. Successive `tries` go to the different hosts and addresses of the URL.
///
/// The relay runs in a runtime of its own, whose thread it blocks.
pub(super) async fn connect(
    server: &Server,
    mut config: ReplicationConfig,
    tries: usize,
    relays: &Runtime,
) -> io::Result<ReplicationClient> {
    let server = server.clone();
    let remote = relays.spawn(async move { open(&server, tries).await }).await??;

    let folder = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir()?;
    config.host = std::path::absolute(folder.path())?.display().to_string();
    let listener = UnixListener::bind(config.unix_socket_path())?;
    let client = ReplicationClient::connect_gated(config).await.map_err(io::Error::other)?;
    let (local, _) = listener.accept().await?;

    relays.spawn(relay(local, remote));
    Ok(client)
}

/// Copies in both directions, until one side ends.
async fn relay(mut local: UnixStream, remote: Box<dyn Stream>) -> io::Result<()> {
    let (mut from_client, mut to_client) = local.split();
    let (mut from_server, mut to_server) = tokio::io::split(remote);

    let receive = async {
        let mut bytes = Vec::with_capacity(RELAY_BYTES);
        while from_server.read_buf(&mut bytes).await? > 0 {
            // With TLS, each read returns one message.
            while bytes.len() < RELAY_BYTES && if_ready(from_server.read_buf(&mut bytes)).await > 0
            {
            }
            to_client.write_all(&bytes).await?;

            if bytes.len() < RELAY_BYTES {
                // While a task sleeps, its thread would still wake up for each packet.
                std::thread::park_timeout(GATHER_TIME);
            }
            bytes.clear();
        }
        Ok(())
    };
    tokio::select! {
        ended = receive => ended,
        ended = send_asking(&mut from_client, &mut to_server) => ended,
    }
}

/// Copies the client's messages, and makes each report of its position ask for a reply. The library has no option for that.
async fn send_asking(
    client: &mut (impl AsyncRead + Unpin),
    server: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    // The first message has no tag.
    let mut message = Vec::new();
    loop {
        let length = client.read_u32().await?;
        message.extend(length.to_be_bytes());
        client.take(u64::from(length).saturating_sub(4)).read_to_end(&mut message).await?;

        if let [b'd', _, _, _, _, b'r', .., wants_reply] = &mut message[..] {
            *wants_reply = 1;
        }
        server.write_all(&message).await?;
        server.flush().await?;
        message = vec![client.read_u8().await?];
    }
}

/// Reads without waiting. An error counts as no bytes, so that the server's last message still arrives.
async fn if_ready(read: impl Future<Output = io::Result<usize>>) -> usize {
    tokio::select! {
        biased;
        count = read => count.unwrap_or(0),
        () = std::future::ready(()) => 0,
    }
}

async fn open(server: &Server, tries: usize) -> io::Result<Box<dyn Stream>> {
    let config = &server.config;
    let count = config.get_hosts().len().max(config.get_hostaddrs().len()).max(1);
    let nth = tries % count;
    let port = *config.get_ports().get(nth).or(config.get_ports().first()).unwrap_or(&DEFAULT_PORT);

    let given = config.get_hostaddrs().get(nth);
    let name = match config.get_hosts().get(nth) {
        Some(Host::Unix(folder)) => {
            return Ok(Box::new(
                UnixStream::connect(folder.join(format!(".s.PGSQL.{port}"))).await?,
            ));
        }
        Some(Host::Tcp(name)) => name.clone(),
        None => given.map(ToString::to_string).unwrap_or_default(),
    };
    let addresses = match given {
        Some(address) => vec![SocketAddr::new(*address, port)],
        None => dns::resolve(&name, port)?,
    };

    let stream = TcpStream::connect(addresses[tries / count % addresses.len()]).await?;
    stream.set_nodelay(true)?;
    // The client reports its position every few seconds, so this notices a server that has vanished.
    SockRef::from(&stream).set_tcp_user_timeout(config.get_tcp_user_timeout().copied())?;

    #[cfg(feature = "tls")]
    if config.get_ssl_mode() != postgres::config::SslMode::Disable {
        return encrypt(server, &name, stream).await;
    }
    Ok(Box::new(stream))
}

#[cfg(feature = "tls")]
async fn encrypt(
    server: &Server,
    name: &str,
    mut stream: TcpStream,
) -> io::Result<Box<dyn Stream>> {
    use postgres::config::SslMode;
    use postgres::tls::{MakeTlsConnect, TlsConnect};

    /// The length of the message, and its code.
    const SSL_REQUEST: u64 = 8 << 32 | 80_877_103;

    stream.write_u64(SSL_REQUEST).await?;
    match stream.read_u8().await? {
        b'S' => {
            let connector =
                MakeTlsConnect::<TcpStream>::make_tls_connect(&mut server.tls.clone(), name)
                    .map_err(io::Error::other)?;
            Ok(Box::new(connector.connect(stream).await?))
        }
        b'N' if server.config.get_ssl_mode() == SslMode::Prefer => Ok(Box::new(stream)),
        _ => Err(io::Error::other("the server refuses TLS")),
    }
}
