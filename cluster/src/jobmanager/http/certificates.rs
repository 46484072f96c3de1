//! The TLS settings of a JobManager as a server and as a client.

use crate::jobmanager::settings::{JobManagerError, JobManagerSettings};
use actix_tls::accept::rustls_0_23::TlsStream;
use actix_web::HttpRequest;
use actix_web::dev::Extensions;
use actix_web::rt::net::TcpStream;
use rustls::{ClientConfig, ServerConfig};
use std::any::Any;
use std::time::Duration;
use tidegate_actors::dns::CachingResolver;
use tidegate_actors::tls::{Callers, CertificateRole, PeerCertificate, TlsError};

/// The longest wait for a connection to another process.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The HTTP clients of a JobManager. Each expects other certificates.
pub(crate) struct Clients {
    /// For requests to other JobManagers.
    pub jobmanagers: reqwest::Client,
    /// For requests to the masters of jobs.
    pub masters: reqwest::Client,
}

impl Clients {
    pub fn new(settings: &JobManagerSettings) -> Result<Self, JobManagerError> {
        let tls = settings.tls.as_ref();
        let jobmanagers = tls.map(|tls| tls.to_jobmanager().client(None));
        let masters = tls
            .and_then(|tls| tls.internal.as_ref())
            .map(|files| files.client(Some(CertificateRole::TaskManager)));
        Ok(Clients {
            jobmanagers: client(jobmanagers.transpose()?)?,
            masters: client(masters.transpose()?)?,
        })
    }
}

/// Creates the clients for the endpoints of regions, in the order in which they are tried. An endpoint may have the
/// certificate of a public authority, one of the cluster's for its name, or that of any JobManager behind a load balancer.
pub(crate) fn endpoint_clients(settings: &JobManagerSettings) -> Vec<reqwest::Client> {
    let of_cluster = [None, Some(CertificateRole::JobManager)]
        .map(|role| settings.tls.as_ref()?.to_jobmanager().client(role).ok());
    std::iter::once(None)
        .chain(of_cluster.into_iter().filter(Option::is_some))
        .filter_map(|tls| client(tls).ok())
        .collect()
}

fn client(tls: Option<ClientConfig>) -> Result<reqwest::Client, reqwest::Error> {
    let builder = || {
        reqwest::Client::builder()
            // A proxy would see the token, and may not reach the other processes.
            .no_proxy()
            // Requests go to the addresses in the cluster state and the settings, and nowhere else.
            .redirect(reqwest::redirect::Policy::none())
            .dns_resolver(CachingResolver)
            .tcp_nodelay(true)
            .connect_timeout(CONNECT_TIMEOUT)
    };

    match tls {
        Some(tls) => builder().https_only(true).tls_backend_preconfigured(tls).build(),
        // Small systems lack the certificates of public authorities, which plain HTTP doesn't need.
        None => builder().build().or_else(|_| builder().tls_certs_only([]).build()),
    }
}

/// Returns the TLS settings of the server; `None` for plain HTTP.
pub(crate) fn server(settings: &JobManagerSettings) -> Result<Option<ServerConfig>, TlsError> {
    // Commands made for Flink have a token and no certificate.
    let callers = if settings.must_authenticate { Callers::WithCertificate } else { Callers::Any };
    let files = settings.tls.as_ref().map(|tls| tls.at_jobmanager());
    files.map(|files| files.server(callers)).transpose()
}

/// Keeps the certificate of a caller, for all requests over its connection.
pub(crate) fn keep_certificate(connection: &dyn Any, data: &mut Extensions) {
    let tls = connection.downcast_ref::<TlsStream<TcpStream>>();
    let shown = tls.and_then(|tls| tls.get_ref().1.peer_certificates()?.first());
    if let Some(shown) = shown {
        data.insert(PeerCertificate::new(shown.clone().into_owned()));
    }
}

/// Returns the role of the caller's certificate.
pub(crate) fn role_of(request: &HttpRequest) -> Option<CertificateRole> {
    request.conn_data::<PeerCertificate>()?.role
}

/// Returns `true` if a request may come from the JobManager at this URL. A stolen certificate must not be valid for all others.
pub(crate) fn may_come_from(
    settings: &JobManagerSettings,
    request: &HttpRequest,
    url: &str,
) -> bool {
    if !settings.has_certificates() {
        return true;
    }

    let uri = url.parse::<actix_web::http::Uri>().ok();
    let host = uri.as_ref().and_then(|uri| uri.host()).map(|host| host.trim_matches(['[', ']']));
    let shown = request.conn_data::<PeerCertificate>();
    shown.zip(host).is_some_and(|(shown, host)| shown.is_valid_for(host))
}
