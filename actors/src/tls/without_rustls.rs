//! Replaces TLS in programs that are built without it: files with certificates are errors.

use super::{Callers, Channel, TlsError, TlsFiles};
use crate::system::dns::CachingResolver;
use std::convert::Infallible;
use std::io;
use std::time::Duration;
use tokio::net::TcpStream;
use ureq::Agent;
use ureq::config::Config;
use ureq::unversioned::transport::DefaultConnector;

impl TlsFiles {
    /// Fails: this program has no TLS.
    pub fn check(&self) -> Result<(), TlsError> {
        Err(TlsError::Unsupported)
    }

    /// Fails: this program has no TLS.
    pub fn check_in(&self, _: Duration) -> Result<(), TlsError> {
        Err(TlsError::Unsupported)
    }

    /// Fails: this program has no TLS.
    pub fn server(&self, _: Callers) -> Result<Infallible, TlsError> {
        Err(TlsError::Unsupported)
    }

    /// Returns an agent for plain HTTP, and fails if there are files.
    pub(crate) fn agent(files: Option<&Self>, config: Config) -> Result<Agent, TlsError> {
        match files {
            None => Ok(Agent::with_parts(config, DefaultConnector::new(), CachingResolver)),
            Some(_) => Err(TlsError::Unsupported),
        }
    }
}

pub(super) async fn accept(_: TcpStream, _: &TlsFiles) -> io::Result<Channel> {
    Err(TlsError::Unsupported.into())
}

pub(super) async fn connect(_: TcpStream, _: &TlsFiles) -> io::Result<Channel> {
    Err(TlsError::Unsupported.into())
}
