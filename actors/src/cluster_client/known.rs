//! The clusters that this user has started on this machine. Commands read their tokens from files.

use crate::system::hex::hex;
use crate::system::private_file;
use crate::tls::TlsFiles;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::PathBuf;

/// Returns a new random token of 256 bits.
pub fn new_secret() -> io::Result<String> {
    let mut random = [0; 32];
    File::open("/dev/urandom")?.read_exact(&mut random)?;
    Ok(hex(&random))
}

/// The addresses and the token of a cluster. Each JobManager keeps them in a file that only its user can read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownCluster {
    /// The URLs of all JobManagers.
    pub jobmanagers: Vec<String>,
    /// The token that grants all permissions.
    pub token: String,
    /// The certificates for calls to the JobManagers; `None` without TLS.
    #[serde(default)]
    pub tls: Option<TlsFiles>,
}

impl KnownCluster {
    /// Returns the path for a JobManager, such as `$XDG_STATE_HOME/tidegate/127.0.0.1:8081.json`.
    fn file(url: &str) -> Option<PathBuf> {
        let state = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from);
        let home = || Some(PathBuf::from(std::env::var_os("HOME")?).join(".local/state"));

        let address = url.split("://").last()?.trim_end_matches('/');
        // `localhost` and `127.0.0.1` are the same cluster.
        let address = address.replace("localhost", "127.0.0.1").replace('/', "-");

        let folder = state.or_else(home)?.join("tidegate");
        Some(folder.join(format!("{address}.json")))
    }

    /// Returns the cluster of a JobManager, if this user has started it on this machine.
    pub fn find(url: &str) -> Option<Self> {
        let text = fs::read(Self::file(url)?).ok()?;
        serde_json::from_slice(&text).ok()
    }

    /// Stores the cluster for the commands of this user.
    pub fn remember(&self, url: &str) -> io::Result<()> {
        let Some(file) = Self::file(url) else {
            return Ok(());
        };
        if let Some(folder) = file.parent() {
            private_file::create_private_dir_all(folder)?;
        }
        private_file::write(&file, &serde_json::to_vec(self)?)
    }

    /// Deletes the file of a JobManager.
    pub fn forget(url: &str) {
        if let Some(file) = Self::file(url) {
            let _ = fs::remove_file(file);
        }
    }
}
