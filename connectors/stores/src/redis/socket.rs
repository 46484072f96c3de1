//! The connection to one server, with its TLS and its login.
//!
//! That of the library can check a certificate only for the address that it calls, and drops the codes of errors at the login.

use super::Redis;
use super::errors::failure;
use redis::{Cmd, ConnectionAddr, ConnectionInfo, Parser, RedisResult, Value};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use std::fmt::Display;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tidegate_engine::error::{Error, Result};

/// Redis answers in milliseconds. After this time, a new connection is the better hope.
const ANSWER_TIMEOUT: Option<Duration> = Some(CONNECT_TIMEOUT);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

trait Stream: Read + Write + Send {}

impl<S: Read + Write + Send> Stream for S {}

pub(super) struct Socket {
    stream: Box<dyn Stream>,
    parser: Parser,
}

impl Socket {
    /// Connects to the server of a URL, or to another node of its cluster at `address`.
    pub fn open(redis: &Redis, url: &ConnectionInfo, address: &ConnectionAddr) -> Result<Self> {
        let stream = match (address, url.addr()) {
            (
                ConnectionAddr::TcpTls { host, port, .. },
                ConnectionAddr::TcpTls { host: named, .. },
            ) => {
                let config = redis.tls_config()?;
                // Most clusters redirect to IP addresses, while their certificates have only the name that users know.
                match connect_tls(&config, host, *port, host) {
                    Err(error) if host != named && error.kind() == io::ErrorKind::InvalidData => {
                        connect_tls(&config, host, *port, named)
                    }
                    connected => connected,
                }
            }
            _ if redis.tls.is_some() => {
                redis.tls_config()?;
                return Err(
                    redis.mistake("it has certificates, and no TLS", "write rediss:// in the URL")
                );
            }
            (ConnectionAddr::Tcp(host, port), _) => connect(host, *port).map(boxed),
            (ConnectionAddr::Unix(path), _) => connect_unix(path).map(boxed),
            _ => Err(io::ErrorKind::Unsupported.into()),
        };

        let stream = stream.map_err(|error| failure(address, &error.into()))?;
        let mut socket = Socket { stream, parser: Parser::new() };
        match socket.log_in(url).map_err(|error| failure(address, &error))? {
            Value::ServerError(error) => Err(redis.refusal(&error)),
            _ => Ok(socket),
        }
    }

    pub fn send(&mut self, commands: &[u8]) -> RedisResult<()> {
        self.stream.write_all(commands)?;
        Ok(self.stream.flush()?)
    }

    /// Returns the next answer. The server's errors are answers, too.
    pub fn receive(&mut self) -> RedisResult<Value> {
        self.parser.parse_value(&mut self.stream)
    }

    pub fn ask(&mut self, command: &Cmd) -> RedisResult<Value> {
        self.send(&command.get_packed_command())?;
        self.receive()
    }

    /// Logs in, and chooses the database. Returns the server's last answer.
    fn log_in(&mut self, url: &ConnectionInfo) -> RedisResult<Value> {
        let login = url.redis_settings();
        let mut answer = Value::Okay;
        if let Some(password) = login.password() {
            answer = self.ask(redis::cmd("AUTH").arg(login.username()).arg(password))?;
            // Servers before version 6 have no users.
            if let Value::ServerError(error) = &answer
                && error.details().is_some_and(|details| details.contains("number of arguments"))
            {
                answer = self.ask(redis::cmd("AUTH").arg(password))?;
            }
        }

        if login.db() != 0 && !matches!(answer, Value::ServerError(_)) {
            answer = self.ask(redis::cmd("SELECT").arg(login.db()))?;
        }
        Ok(answer)
    }
}

fn boxed(stream: impl Stream + 'static) -> Box<dyn Stream> {
    Box::new(stream)
}

fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let mut connected = Err(io::ErrorKind::AddrNotAvailable.into());
    for address in (host, port).to_socket_addrs()? {
        connected = connected.or_else(|_| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT));
    }

    let stream: TcpStream = connected?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(ANSWER_TIMEOUT)?;
    stream.set_write_timeout(ANSWER_TIMEOUT)?;
    Ok(stream)
}

fn connect_unix(path: &Path) -> io::Result<UnixStream> {
    let stream = UnixStream::connect(path)?;
    stream.set_read_timeout(ANSWER_TIMEOUT)?;
    stream.set_write_timeout(ANSWER_TIMEOUT)?;
    Ok(stream)
}

/// Connects to a server that must have a certificate for `name`.
fn connect_tls(
    config: &Arc<ClientConfig>,
    host: &str,
    port: u16,
    name: &str,
) -> io::Result<Box<dyn Stream>> {
    let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
    let mut tls = ClientConnection::new(config.clone(), name).map_err(io::Error::other)?;
    let mut stream = connect(host, port)?;
    while tls.is_handshaking() {
        tls.complete_io(&mut stream)?;
    }
    Ok(boxed(StreamOwned::new(tls, stream)))
}

impl Redis {
    fn tls_config(&self) -> Result<Arc<ClientConfig>> {
        static OF_SYSTEM: LazyLock<Vec<CertificateDer<'static>>> =
            LazyLock::new(|| rustls_native_certs::load_native_certs().certs);

        let tls = self.tls.clone().unwrap_or_default();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match tls.authority_file() {
            Some(path) => self.certificates_in(path)?,
            None => OF_SYSTEM.clone(),
        });

        #[allow(deprecated, reason = "the successor of ring needs cmake")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(Error::internal)?
            .with_root_certificates(roots);

        let Some((certificate, key_path)) = tls.certificate_files() else {
            return Ok(Arc::new(builder.with_no_client_auth()));
        };
        let chain = self.certificates_in(certificate)?;
        let key = PrivateKeyDer::from_pem_slice(&self.read_file(key_path)?)
            .map_err(|error| self.invalid_file(key_path, error))?;
        let config = builder.with_client_auth_cert(chain, key);
        config.map(Arc::new).map_err(|error| self.invalid_file(key_path, error))
    }

    fn certificates_in(&self, path: &Path) -> Result<Vec<CertificateDer<'static>>> {
        let text = self.read_file(path)?;
        let certificates: Result<_, _> = CertificateDer::pem_slice_iter(&text).collect();
        certificates.map_err(|error| self.invalid_file(path, error))
    }

    fn read_file(&self, path: &Path) -> Result<Vec<u8>> {
        std::fs::read(path).map_err(|error| self.invalid_file(path, error))
    }

    fn invalid_file(&self, path: &Path, reason: impl Display) -> Error {
        self.mistake(format_args!("{}: {reason}", path.display()), "name a file with PEM")
    }
}
