//! Readers of a job's metrics, to measure the overhead of these.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::Duration;
use tidegate::job::{HttpSettings, RunSettings};

/// An interval that is longer than any run.
const DISABLED_INTERVAL: Duration = Duration::from_secs(86_400);

/// The reader of a job's metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Watch {
    /// No reader, but the job still collects metrics.
    #[default]
    Nobody,
    /// No reader, no metrics and no back-pressure controller.
    Never,
    /// An open dashboard.
    Dashboard,
}

impl Watch {
    /// Prepares the run of a job.
    pub fn prepare(self, settings: &mut RunSettings) {
        settings.figures = self != Watch::Never;
        if self == Watch::Never {
            settings.pressure.interval = DISABLED_INTERVAL;
        }
        if self == Watch::Dashboard {
            settings.http =
                Some(HttpSettings { address: Some("0".to_owned()), ..HttpSettings::default() });
        }
    }

    /// Reads the metrics each second, as the dashboard does, until the job ends.
    pub fn begin(address: SocketAddr) {
        thread::spawn(move || -> std::io::Result<()> {
            let mut page = TcpStream::connect(address)?;
            let path = "/tidegate/v1/jobs/current/live";
            write!(page, "GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n")?;
            let mut figures = [0; 1 << 16];
            while page.read(&mut figures)? > 0 {}
            Ok(())
        });
    }
}
