//! TLS for the HTTP client of JobManagers, with the same settings as all other connections.

use super::{TlsError, TlsFiles};
use crate::system::dns::CachingResolver;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use std::fmt;
use std::io::{self, Read, Write};
use std::sync::Arc;
use ureq::config::Config;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, DefaultConnector, LazyBuffers, NextTimeout, Transport,
    TransportAdapter,
};
use ureq::{Agent, Error};

impl TlsFiles {
    /// Returns an agent that makes requests. Without files, it rejects all servers with TLS.
    pub(crate) fn agent(files: Option<&Self>, config: Config) -> Result<Agent, TlsError> {
        let tls = files.map(|files| files.client(None)).transpose()?;
        let connector = DefaultConnector::new().chain(TlsConnector(tls.map(Arc::new)));
        Ok(Agent::with_parts(config, connector, CachingResolver))
    }
}

#[derive(Debug)]
struct TlsConnector(Option<Arc<ClientConfig>>);

impl Connector<Box<dyn Transport>> for TlsConnector {
    type Out = Box<dyn Transport>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        chained: Option<Box<dyn Transport>>,
    ) -> Result<Option<Self::Out>, Error> {
        let plain = match chained {
            Some(plain) if details.needs_tls() => plain,
            // Without TLS, other programs could read the token, or answer in place of the JobManager.
            Some(_) if self.0.is_some() => {
                let reason = "there are certificates for it, so its URL must start with https://";
                return Err(io::Error::other(reason).into());
            }
            chained => return Ok(chained),
        };

        let config = self.0.clone().ok_or_else(|| {
            io::Error::other(
                "its certificate can't be checked; name the CA in security.ssl.rest.truststore",
            )
        })?;
        let host = details.uri.host().unwrap_or_default();
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
            .map_err(io::Error::other)?;
        let session = ClientConnection::new(config, name).map_err(io::Error::other)?;

        let mut socket = TransportAdapter::new(plain, details.current_time.clone());
        socket.set_timeout(details.timeout);
        let mut stream = StreamOwned::new(session, socket);
        stream.conn.complete_io(&mut stream.sock)?;

        let config = details.config;
        let buffers = LazyBuffers::new(config.input_buffer_size(), config.output_buffer_size());
        Ok(Some(Box::new(Encrypted { buffers, stream })))
    }
}

struct Encrypted {
    buffers: LazyBuffers,
    stream: StreamOwned<ClientConnection, TransportAdapter>,
}

impl fmt::Debug for Encrypted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Encrypted").finish_non_exhaustive()
    }
}

impl Transport for Encrypted {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream.sock.set_timeout(timeout);
        let output = &self.buffers.output()[..amount];
        Ok(self.stream.write_all(output)?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream.sock.set_timeout(timeout);
        let amount = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}
