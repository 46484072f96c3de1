//! The URL of a database, with libpq's options for TLS. The client library knows only some of them.

use crate::kit::advice::SET_DATABASE_URL;
use std::time::Duration;

use crate::kit::dns;
use percent_encoding::percent_decode_str;
use postgres::config::{Host, SslMode};
use postgres::{Client, Config, NoTls};
use tidegate_engine::error::{Error, Result};

/// Silence after which the system probes if the server is still reachable.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(10);

/// Interval of the probes after the first one.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// The client's own default, which means that the URL sets none.
const CLIENT_KEEPALIVE_IDLE: Duration = Duration::from_secs(2 * 60 * 60);

/// The settings of all connections to a database.
#[derive(Clone)]
pub(super) struct Server {
    pub config: Config,
    #[cfg(feature = "tls")]
    pub tls: tokio_postgres_rustls::MakeRustlsConnect,
}

/// Removes an option from a URL, or from pairs such as `host=db sslmode=require`. Returns its value.
fn take_option(url: &mut String, name: &str) -> Option<String> {
    let is_url = url.starts_with("postgres://") || url.starts_with("postgresql://");
    let (start, separator) = if is_url { (url.rfind('?')? + 1, "&") } else { (0, " ") };
    let prefix = format!("{name}=");
    let (found, others): (Vec<_>, Vec<_>) =
        url[start..].split(separator).partition(|option| option.starts_with(&prefix));

    let value = percent_decode_str(found.last()?[prefix.len()..].trim_matches('\''))
        .decode_utf8_lossy()
        .into_owned();
    *url = format!("{}{}", &url[..start], others.join(separator));
    Some(value)
}

/// Sets the timeouts that the URL leaves open. By default, a host that has vanished could block the sink for hours.
fn set_timeouts(config: &mut Config) {
    if config.get_connect_timeout().is_none() {
        config.connect_timeout(Duration::from_secs(10));
    }
    // Ends connections with unconfirmed data. While the sink waits for an answer, only the probes are unconfirmed.
    if config.get_tcp_user_timeout().is_none() {
        config.tcp_user_timeout(Duration::from_secs(30));
    }
    if config.get_keepalives_idle() == CLIENT_KEEPALIVE_IDLE {
        config.keepalives_idle(KEEPALIVE_IDLE);
    }
    if config.get_keepalives_interval().is_none() {
        config.keepalives_interval(KEEPALIVE_INTERVAL);
    }
}

impl Server {
    /// Reads the URL of a connector, and adds the defaults.
    pub fn of_url(url: &str) -> Result<Self> {
        let wrong = |cause: &dyn std::fmt::Display| {
            Error::user(format_args!(
                "could not read the URL of the database: {cause}; {SET_DATABASE_URL}"
            ))
        };
        if url.is_empty() {
            return Err(wrong(&"none was set"));
        }

        let mut server = Server::parse(url).map_err(|error| wrong(&error))?;
        let config = &mut server.config;
        if config.get_application_name().is_none() {
            config.application_name("tidegate");
        }
        set_timeouts(config);
        Ok(server)
    }

    /// Reads a URL and the certificates that it names.
    pub fn parse(url: &str) -> Result<Self, String> {
        let mut url = url.to_owned();
        let mode = take_option(&mut url, "sslmode");
        let files = ["sslrootcert", "sslcert", "sslkey"].map(|name| take_option(&mut url, name));
        let mode =
            mode.as_deref().or((files[0].as_deref() == Some("system")).then_some("verify-full"));

        let mut config: Config = url.parse().map_err(|error| format!("{error}"))?;
        config.ssl_mode(match mode {
            None => config.get_ssl_mode(),
            Some("disable") => SslMode::Disable,
            Some("allow" | "prefer") => SslMode::Prefer,
            Some("require" | "verify-ca" | "verify-full") => SslMode::Require,
            Some(other) => return Err(format!("invalid sslmode '{other}': expected disable, prefer, require, verify-ca or verify-full")),
        });
        if !cfg!(feature = "tls") && config.get_ssl_mode() == SslMode::Require {
            return Err("its sslmode needs the feature `tls`".to_owned());
        }

        Ok(Server {
            config,
            #[cfg(feature = "tls")]
            tls: super::tls::connector(mode.unwrap_or_default(), files)?,
        })
    }

    pub fn connect(&self) -> Result<Client, postgres::Error> {
        let mut failure = None;
        for config in self.with_addresses().unwrap_or_default() {
            match self.connect_with(&config) {
                Err(error) => failure = Some(error),
                connected => return connected,
            }
        }
        failure.map_or_else(|| self.connect_with(&self.config), Err)
    }

    /// Returns settings that need no DNS; `None` if the client has to find the hosts itself. It takes one address for each
    /// host, so there are settings for the first addresses, for the second ones, and so on.
    fn with_addresses(&self) -> Option<Vec<Config>> {
        let hosts = self
            .config
            .get_hosts()
            .iter()
            .map(|host| match host {
                Host::Tcp(name) if self.config.get_hostaddrs().is_empty() => {
                    dns::resolve(name, 0).ok()
                }
                _ => None,
            })
            .collect::<Option<Vec<_>>>()?;

        let mut configs = vec![self.config.clone(); hosts.iter().map(Vec::len).max()?];
        for addresses in hosts {
            for (config, address) in configs.iter_mut().zip(addresses.iter().cycle()) {
                config.hostaddr(address.ip());
            }
        }
        Some(configs)
    }

    fn connect_with(&self, config: &Config) -> Result<Client, postgres::Error> {
        #[cfg(feature = "tls")]
        match config.connect(self.tls.clone()) {
            // Like libpq, `prefer` continues without TLS if the handshake fails or pg_hba.conf allows none.
            Err(error)
                if config.get_ssl_mode() == SslMode::Prefer
                    && super::tls::may_have_caused(&error) => {}
            connected => return connected,
        }
        config.connect(NoTls)
    }
}
