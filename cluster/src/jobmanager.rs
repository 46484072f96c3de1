//! A JobManager: one of the processes that keep the cluster state, schedule jobs, and answer over HTTP.
//!
//! Each of them answers all requests: followers forward them to the leader. The modules form layers, which are listed in
//! `integration-tests/tests/house_rules/layers.rs`.

mod actors;
mod flink;
mod forward;
mod health;
mod history;
mod http;
mod jobs;
mod members;
mod metrics;
mod openapi;
mod pool;
mod programs;
mod region_monitor;
mod regions;
mod relay;
mod reports;
mod routes;
mod scaling;
mod scheduler;
mod series;
mod settings;
mod state;
mod taskmanagers;
#[cfg(test)]
mod tests;
mod tokens;

pub use flink::job_settings;
pub use history::{ClusterHistory, LostTaskManager, PastLeader};
pub use jobs::job_info::JobInfo;
pub use jobs::routes::JobSummary;
pub use members::member_status::MemberStatus;
pub use pool::PoolSize;
pub use routes::routes;
pub use settings::{AvailabilitySettings, JobManagerError, JobManagerSettings};
pub use taskmanagers::TaskManagerStatus;

use crate::actor::{Inbox, Mailbox, mailbox};
use crate::raft::{Birth, RaftSettings, Replica};
use crate::registry::Member;
use actix_web::dev::Server;
use actix_web::{App, HttpServer, web};
use actors::{Actors, Parts};
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use http::certificates::Clients;
use members::outside::Signals;
use members::peers::Peers;
use state::Cluster;
use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tidegate_actors::cluster_client::KnownCluster;
use tidegate_actors::open_files::raise_file_limit;
use tidegate_actors::ports;
use tidegate_actors::tls::TlsFiles;
use tokio::task::JoinSet;

/// The size limit of authenticated requests.
const MAX_REQUEST_BYTES: usize = 256 << 20;

/// The most open connections, and the most TLS handshakes at a time, of each server thread.
const MAX_CONNECTIONS: usize = 2000;

/// The longest wait for the Raft log to be closed before the process exits.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs a JobManager until a signal ends it.
pub fn serve(settings: JobManagerSettings) -> Result<(), JobManagerError> {
    actix_rt::System::new().block_on(run(settings))
}

async fn run(settings: JobManagerSettings) -> Result<(), JobManagerError> {
    raise_file_limit();
    let mut signals = Signals::new()?;

    let address = settings.listen;
    // All servers share this socket, so it accepts connections from start to exit.
    let listener =
        ports::listen(address).map_err(|cause| JobManagerError::Listen { address, cause })?;

    // An error means that a provider is installed already, and any is good.
    #[allow(deprecated, reason = "the successor of ring needs cmake")]
    drop(rustls::crypto::ring::default_provider().install_default());

    let mut closed = None;
    let ended = join_and_serve(&settings, &listener, &mut signals, &mut closed).await;
    if let Some(closed) = closed {
        // The database's library must not be unloaded while a thread still uses it. Requests to others may take longer.
        let _ = tokio::time::timeout(CLOSING_TIMEOUT, closed).await;
    }

    match ended {
        Err(error @ (JobManagerError::Removed | JobManagerError::Moved(_)))
            if members::outside::is_container() =>
        {
            members::outside::stay(&settings, &listener, &error, &mut signals).await
        }
        ended => ended,
    }
}

/// Opens the replica, or founds or joins a cluster, and serves requests until a signal ends this JobManager. Sets `closed` to
/// a future that completes when the replica is closed.
async fn join_and_serve(
    settings: &JobManagerSettings,
    listener: &TcpListener,
    signals: &mut Signals,
    closed: &mut Option<LocalBoxFuture<'static, ()>>,
) -> Result<(), JobManagerError> {
    let clients = Clients::new(settings)?;
    std::fs::create_dir_all(&settings.folder)?;

    let (peers, inbox) = mailbox();
    let (replica, contacts) = tokio::select! {
        opened = open_replica(settings, listener, &clients.jobmanagers, peers) => opened?,
        () = signals.next() => return Ok(()),
    };
    *closed = Some(replica.closed().boxed_local());
    settings.check_recorded(&replica)?;
    remember_cluster(settings);

    let settings = settings.clone();
    let cluster = Cluster { settings, replica, clients, contacts, template_hash: OnceLock::new() };
    serve_as_member(Arc::new(cluster), inbox, listener, signals).await
}

/// Opens this JobManager's replica of the cluster state. Without one, it founds or joins a cluster first, and also returns the
/// members that it met there. All Raft messages go to `peers`.
async fn open_replica(
    settings: &JobManagerSettings,
    listener: &TcpListener,
    client: &reqwest::Client,
    peers: Mailbox<Peers>,
) -> Result<(Replica, BTreeMap<u64, Member>), JobManagerError> {
    let start = |birth: Option<Birth>| {
        let peers = peers.clone();
        let folder = settings.folder.join("record");
        let spans_regions = settings.regions.is_some();
        Replica::start(RaftSettings { folder, birth, spans_regions }, move |message| {
            // Raft sends a lost message again.
            let _ = peers.send(message);
        })
    };

    if let Some(replica) = start(None)? {
        return Ok((replica, BTreeMap::new()));
    }

    let (birth, contacts) = members::founding::birth(settings, listener, client).await?;
    let replica = start(Some(birth))?.ok_or(JobManagerError::Vanished)?;
    Ok((replica, contacts))
}

/// Serves requests and does the work of a member, until a signal or the cluster ends it.
async fn serve_as_member(
    cluster: Arc<Cluster>,
    peers: Inbox<Peers>,
    listener: &TcpListener,
    signals: &mut Signals,
) -> Result<(), JobManagerError> {
    let orchestrator = match &cluster.settings.orchestrator {
        Some(settings) => Some((settings.clone(), settings.open(&cluster.settings.token)?)),
        None => None,
    };
    let arbiter = actix_rt::Arbiter::new().handle();
    let (mut actors, parts) = Actors::start(cluster.clone(), peers, &arbiter, orchestrator)?;
    actors.keep_series(&parts);
    jobs::logs::start_sender(&parts.rescaler.logs)?;

    // Dropping the set at the end of this function ends its task.
    let mut registration = JoinSet::new();
    if cluster.settings.regions.is_some() {
        registration.spawn_local(regions::registration::register(cluster.clone()));
    }

    let server = serve_api(parts, listener.try_clone()?)?;
    let handle = server.handle();
    let mut server = actix_rt::spawn(server);

    let ended = tokio::select! {
        ended = &mut server => return Ok(ended.map_err(io::Error::other)??),
        () = signals.next() => {
            members::member_status::resign(&cluster).await;
            Ok(())
        }
        error = actors.ended() => Err(error),
    };
    handle.stop(true).await;
    ended
}

/// Stores the address and the token of the cluster, so that commands of this user find it.
fn remember_cluster(settings: &JobManagerSettings) {
    let known = KnownCluster {
        jobmanagers: if settings.members.is_empty() {
            vec![settings.url.clone()]
        } else {
            settings.members.clone()
        },
        token: settings.token.clone(),
        tls: settings.tls.as_ref().map(|tls| {
            // `tidegate cluster init` has stored a client certificate there.
            KnownCluster::find(&settings.url)
                .filter(|stored| stored.token == settings.token)
                .and_then(|stored| stored.tls)
                .unwrap_or(TlsFiles { keystore: None, truststore: tls.rest.truststore.clone() })
        }),
    };

    if let Err(error) = known.remember(&settings.url) {
        tracing::warn!(
            "could not store the token for commands of this user: {error}; set TIDEGATE_TOKEN for them"
        );
    }
}

/// Creates the server of a JobManager that is a member of its cluster.
fn serve_api(parts: Parts, listener: TcpListener) -> Result<Server, JobManagerError> {
    let tls = http::certificates::server(&parts.cluster.settings)?;
    let app = move || {
        App::new()
            .configure(|config| parts.clone().configure(config))
            .app_data(web::PayloadConfig::new(MAX_REQUEST_BYTES))
            .app_data(tidegate_actors::http::json_config().limit(MAX_REQUEST_BYTES))
            .app_data(tidegate_actors::http::query_config())
            .configure(tidegate_actors::http::page_routes)
            .configure(routes::configure)
    };

    let server = HttpServer::new(app)
        .workers(2)
        .shutdown_timeout(1)
        .max_connections(MAX_CONNECTIONS)
        // Slow handshakes must not delay other connections.
        .max_connection_rate(MAX_CONNECTIONS)
        .on_connect(http::certificates::keep_certificate)
        .disable_signals();
    Ok(match tls {
        Some(tls) => server.listen_rustls_0_23(listener, tls)?.run(),
        None => server.listen(listener)?.run(),
    })
}
