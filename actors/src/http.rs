//! The HTTP server of a running job: its dashboard, its metrics as JSON and events, and those for Prometheus.
//!
//! | path | answers |
//! |---|---|
//! | `/` | the dashboard |
//! | `/metrics` | all metrics, in the text format of Prometheus; with `?names=flink`, under Flink's names |
//! | `/health` | `{"status":"running"}` |
//! | `/tidegate/v1/jobs` | the jobs of this server, as a list |
//! | `/tidegate/v1/jobs/{job}` | graph and settings; `{job}` is an id, or `current` |
//! | `.../live` | the metrics of each second, as server-sent events |
//! | `.../figures`, `.../history` | the latest metrics; those of the last ten minutes |
//! | `.../series`, `.../series/events` | the curves of the metrics in `get` over the last `seconds`; the events of that time |
//! | `.../actors` | all actors, now or `at` a time of the last ten minutes |
//! | `.../subtasks/{subtask}/history?vertex=N` | the curves of the actor that runs this subtask |
//! | `.../operator-states` | the size and the backend of each operator's state |
//! | `.../subtasks` | all subtasks, filtered by `vertex` and `filter`, sorted by `sort`, `limit` of them from `offset` on |
//! | `.../subtasks/{subtask}/flame-graph` | the functions in which the thread of these subtasks spends the next `seconds` |
//! | `.../report` | description, metrics, events and checkpoints together |
//! | `.../events` | the events after number `after` |
//! | `.../checkpoints` | the latest checkpoints with the times of each subtask |
//! | `.../edges/{edge}/records` | a sample of the records on the edge, and its most frequent keys |
//! | `.../vertices/{vertex}/records` | the latest records of its sources and sinks |
//! | `.../dead-letters`, `.../dead-letters/retry` | the rejected records by reason; a POST retries those that wait in a folder |
//! | `.../metrics` | the names of all metrics, with the values of those in `get` |
//! | `.../scripts` | the SQL that defines the job |
//! | `.../explanations` | the output of `EXPLAIN` for that SQL |
//! | `.../state`, `.../state/{uid}/{name}` | all states; the entries of a `key` in one of them, or any `limit` entries |
//! | `.../observe` | the raw counters of all subtasks |
//! | `/tidegate/v1/internal/masters/{job}/checkpoints/{id}` | on a cluster, a checkpoint for another region |
//! | `/tidegate/v1/internal/series` | on a cluster, the minutes of series `since` a second, for the JobManagers |
//!
//! HEAD is answered like GET, without a body.
//!
//! By default, the server listens on loopback, where only users of this machine reach it. Any other address needs a
//! token, which each request for data must send. The socket is bound before the job starts, so the job fails
//! immediately if its port is in use.

mod actors;
mod dashboard;
mod dead_letters;
mod export;
mod guard;
mod head;
mod job;
mod json;
mod operator_states;
pub mod options;
mod page;
mod records;
mod routes;
mod series;
mod state;
mod state_backends;
mod subtasks;

pub use crate::monitoring::chart_metrics::{ChartMetric, MetricSpread};
pub use crate::monitoring::edge_samples::{KeyShare, RecordSample};
pub use crate::monitoring::job_report::{JobDescription, JobEdge, JobEntry};
pub use crate::monitoring::subtask_history::ActorHistory;
pub use dashboard::Dashboard;
pub use dead_letters::{DeadLetterReport, FolderLetters, OperatorLetters, Retried};
pub use guard::{ForeignPage, has_token, header_text};
pub use head::end_stream_of_head;
pub use json::{json_config, query_config};
pub use operator_states::OperatorState;
pub use page::{is_page, routes as page_routes};
pub use records::OperatorRecords;
pub use state::{StateDescription, StateEntries};
pub use state_backends::{BackendFigures, BackendKind};
pub use subtasks::{ChosenSubtasks, SubtaskSpread};

use crate::monitoring::telemetry::Telemetry;
use crate::system::ports;
use crate::tls::{Callers, CertificateRole, TlsFiles};
use actix_web::dev::{Server, Service, ServiceResponse};
use actix_web::{App, HttpServer};
use guard::Guard;
use std::fmt;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, ToSocketAddrs};
use tidegate_engine::constants::{DEFAULT_HOST, JOB_MANAGER_HTTP_PORT};
use tidegate_engine::error::Error;

/// Environment variable that contains the token.
pub const TOKEN_VARIABLE: &str = "TIDEGATE_TOKEN";

/// Concurrent connections. Each browser with a dashboard has up to six.
const MAX_CONNECTIONS: usize = 256;

/// The number of ports after the default one that are tried if it is in use.
const MAX_NEXT_PORTS: u16 = 100;

/// Address and permissions of the server.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct HttpSettings {
    /// `host:port`, or `:port` or just a port for loopback. Port 0 lets the system choose. `None` uses the first free port
    /// from 8081 on.
    pub address: Option<String>,
    /// Token that each request for data must send as `Authorization: Bearer TOKEN`.
    pub token: Option<String>,
    /// `true` if readers may see records in flight.
    pub show_records: bool,
    /// The certificates of the server, which then only answers the cluster's JobManagers; `None` without TLS.
    pub tls: Option<TlsFiles>,
}

impl HttpSettings {
    /// Creates settings for an address. The token comes from the environment, if [`TOKEN_VARIABLE`] is set.
    pub fn from_env(address: Option<&str>) -> Self {
        let token = std::env::var(TOKEN_VARIABLE).ok().filter(|token| !token.is_empty());
        HttpSettings { address: address.map(str::to_owned), token, show_records: false, tls: None }
    }
}

impl fmt::Debug for HttpSettings {
    /// Hides the token: a secret must never reach a log.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let token = self.token.as_ref().map(|_| "...");
        f.debug_struct("HttpSettings")
            .field("address", &self.address)
            .field("token", &token)
            .field("show_records", &self.show_records)
            .field("tls", &self.tls)
            .finish()
    }
}

/// The reasons for which a job can't be served.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// The address is invalid.
    #[error("invalid address '{0}'; use host:port, such as 127.0.0.1:9090")]
    Address(String),
    /// Other machines could read the metrics, as no token protects them.
    #[error(
        "the job's metrics at '{0}' could be read from other machines; set {TOKEN_VARIABLE} to a secret that \
         readers must send, or serve at 127.0.0.1"
    )]
    Unprotected(SocketAddr),
    /// The system refused to bind the address.
    #[error("could not serve at '{address}': {cause}; choose another port, or 0 for any")]
    Bind {
        /// The address.
        address: SocketAddr,
        /// The error of the system.
        cause: io::Error,
    },
}

impl From<HttpError> for Error {
    fn from(error: HttpError) -> Self {
        Error::user(error)
    }
}

/// A bound socket that is not served yet.
#[derive(Debug)]
pub struct HttpSocket {
    listener: TcpListener,
    address: SocketAddr,
    settings: HttpSettings,
}

impl HttpSocket {
    /// Binds the address. Without a token, only loopback addresses are allowed.
    pub fn bind(settings: &HttpSettings) -> Result<Self, HttpError> {
        let mut settings = settings.clone();
        // An empty token protects nothing: any client can send it.
        settings.token = settings.token.filter(|token| !token.is_empty());

        let listener = match &settings.address {
            Some(address) => {
                let address = resolve(address)?;
                if !address.ip().is_loopback() && settings.token.is_none() {
                    return Err(HttpError::Unprotected(address));
                }
                ports::listen(address).map_err(|cause| HttpError::Bind { address, cause })?
            }
            None => first_free()?,
        };

        let unspecified = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
        let address = listener
            .local_addr()
            .map_err(|cause| HttpError::Bind { address: unspecified, cause })?;
        Ok(HttpSocket { listener, address, settings })
    }

    /// Returns the bound address, with the port that the system chose.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Serves requests on one thread until the returned server is stopped. Must be called within an actix system.
    pub fn serve(self, telemetry: Telemetry) -> io::Result<Server> {
        let mut dashboard = Dashboard::new(telemetry);
        dashboard.access.retry = true;
        self.serve_dashboard(dashboard)
    }

    /// Serves a dashboard, which changes nothing unless it was allowed to.
    pub(crate) fn serve_dashboard(self, dashboard: Dashboard) -> io::Result<Server> {
        let guard = Guard::new(self.address, &self.settings);
        let dashboard = dashboard.show_records(self.settings.show_records);
        let app = move || {
            let checked = guard.clone();
            App::new()
                .wrap_fn(move |request, service| {
                    let answer = match checked.reject(&request) {
                        Some(response) => {
                            let (request, _) = request.into_parts();
                            Err(ServiceResponse::new(request, response))
                        }
                        None => Ok(service.call(request)),
                    };
                    async {
                        match answer {
                            Ok(answer) => answer.await.map(end_stream_of_head),
                            Err(rejection) => Ok(rejection),
                        }
                    }
                })
                .configure(|config| dashboard.configure(config))
                .configure(export::routes)
        };

        let server = HttpServer::new(app)
            .workers(1)
            .max_connections(MAX_CONNECTIONS)
            // The job handles signals. By default, the server would stop at the first one.
            .disable_signals();
        if let Some(files) = &self.settings.tls {
            let config = files.server(Callers::Role(CertificateRole::JobManager));
            #[cfg(feature = "tls")]
            return Ok(server.listen_rustls_0_23(self.listener, config?)?.run());
            #[cfg(not(feature = "tls"))]
            match config {
                Err(error) => return Err(error.into()),
            }
        }
        Ok(server.listen(self.listener)?.run())
    }
}

/// Binds the first free port of loopback from the default one on, or else one that the system chooses.
fn first_free() -> Result<TcpListener, HttpError> {
    let mut ports = JOB_MANAGER_HTTP_PORT..=JOB_MANAGER_HTTP_PORT + MAX_NEXT_PORTS;
    let bind = |port| {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        TcpListener::bind(address).map_err(|cause| HttpError::Bind { address, cause })
    };
    ports.find_map(|port| bind(port).ok()).map_or_else(|| bind(0), Ok)
}

fn resolve(address: &str) -> Result<SocketAddr, HttpError> {
    let unknown = || HttpError::Address(address.to_owned());
    if let Ok(port) = address.strip_prefix(':').unwrap_or(address).parse::<u16>() {
        return Ok((Ipv4Addr::LOCALHOST, port).into());
    }

    // `localhost` may resolve to an IPv6 address, which clients of 127.0.0.1 don't reach.
    if let Some(port) = address.strip_prefix(DEFAULT_HOST).and_then(|rest| rest.strip_prefix(':')) {
        let port = port.parse::<u16>().map_err(|_| unknown())?;
        return Ok((Ipv4Addr::LOCALHOST, port).into());
    }

    address.to_socket_addrs().ok().and_then(|mut found| found.next()).ok_or_else(unknown)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bind(address: &str, token: Option<&str>) -> Result<HttpSocket, HttpError> {
        HttpSocket::bind(&HttpSettings {
            address: Some(address.to_owned()),
            token: token.map(str::to_owned),
            ..HttpSettings::default()
        })
    }

    #[test]
    fn only_addresses_beyond_loopback_need_a_token() {
        for address in ["127.0.0.1:0", "localhost:0", ":0", "0", "[::1]:0"] {
            match bind(address, None) {
                Ok(socket) => assert!(socket.address().ip().is_loopback(), "{address}"),
                // A machine may have no IPv6.
                Err(HttpError::Bind { address, .. }) => assert!(address.is_ipv6(), "{address}"),
                Err(other) => panic!("{address}: {other}"),
            }
        }
        for token in [None, Some("")] {
            let error = bind("0.0.0.0:0", token).expect_err("unprotected").to_string();
            assert!(error.contains("set TIDEGATE_TOKEN"), "{error}");
        }
        assert!(bind("0.0.0.0:0", Some("secret")).is_ok());
    }

    #[test]
    fn errors_are_one_line_with_advice() {
        let first = bind("127.0.0.1:0", None).expect("a free port");
        let taken = first.address().to_string();
        for (address, advice) in [
            (taken.as_str(), "choose another port"),
            ("nonsense", "use host:port"),
            ("127.0.0.1:99999", "use host:port"),
            ("", "use host:port"),
        ] {
            let error = bind(address, None).expect_err(address).to_string();
            assert!(error.contains(advice) && !error.contains('\n'), "{error}");
        }
    }

    #[test]
    fn a_dashboard_takes_the_next_free_port() {
        let [one, other] = [(); 2].map(|()| {
            let socket = HttpSocket::bind(&HttpSettings::default());
            socket.expect("some port is free")
        });
        assert_ne!(one.address().port(), other.address().port());
        assert!(other.address().ip().is_loopback());
    }

    #[test]
    fn a_token_is_not_shown() {
        let settings = HttpSettings { token: Some("secret".into()), ..HttpSettings::default() };
        assert!(!format!("{settings:?}").contains("secret"));
    }
}
