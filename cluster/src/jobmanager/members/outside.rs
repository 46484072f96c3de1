//! The server of a JobManager without a cluster: it waits for the others, or was removed. All requests get that reason.

use super::admission::{FOUNDING_PATH, Founding};
use crate::jobmanager::health;
use crate::jobmanager::http::certificates::{self, keep_certificate, role_of};
use crate::jobmanager::settings::{JobManagerError, JobManagerSettings};
use actix_web::dev::{Server, ServerHandle};
use actix_web::http::header;
use actix_web::{App, HttpRequest, HttpResponse, HttpServer, web};
use std::io;
use std::net::TcpListener;
use tidegate_actors::http::has_token;
use tidegate_actors::tls::CertificateRole;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::JoinHandle;

/// The signals that end a JobManager. Process 1 of a container ignores those that it has no handler for.
pub(crate) struct Signals([Signal; 3]);

impl Signals {
    pub fn new() -> io::Result<Self> {
        Ok(Signals([
            signal(SignalKind::terminate())?,
            signal(SignalKind::interrupt())?,
            signal(SignalKind::quit())?,
        ]))
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) {
        let [terminate, interrupt, quit] = &mut self.0;
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            _ = quit.recv() => {}
        }
    }
}

/// The server of a JobManager without a cluster.
pub(crate) struct Outside {
    handle: ServerHandle,
    serving: JoinHandle<io::Result<()>>,
}

impl Outside {
    /// Answers requests at `listener` with a reason. `is_new` is `true` if this JobManager has no cluster state, which the others
    /// have to know before they found a cluster.
    pub fn serve(
        settings: &JobManagerSettings,
        listener: &TcpListener,
        reason: String,
        is_new: bool,
    ) -> Result<Self, JobManagerError> {
        let token = settings.token.clone();
        let has_certificates = settings.has_certificates();
        let founding = move |request: HttpRequest| {
            let given = request.headers().get(header::AUTHORIZATION);
            let is_known = has_token(given.map_or(&[], |value| value.as_bytes()), &token);
            let is_jobmanager = role_of(&request) == Some(CertificateRole::JobManager);
            let is_known = is_known && (is_jobmanager || !has_certificates);
            async move {
                if !is_known {
                    HttpResponse::Unauthorized().finish()
                } else if is_new {
                    HttpResponse::Ok().json(Founding::New)
                } else {
                    HttpResponse::ServiceUnavailable().finish()
                }
            }
        };

        let app = move || {
            let reason = reason.clone();
            let ready = reason.clone();
            App::new()
                .route(FOUNDING_PATH, web::get().to(founding.clone()))
                .route(health::HEALTH, web::route().to(async || health::health_of(0)))
                .route(
                    health::READY,
                    web::route().to(move || {
                        let reason = ready.clone();
                        async move { health::readiness(Some(reason)) }
                    }),
                )
                .default_service(web::to(move || {
                    let text = format!("{reason}\n");
                    async move { HttpResponse::ServiceUnavailable().body(text) }
                }))
        };

        let server = HttpServer::new(app)
            .workers(1)
            .disable_signals()
            .on_connect(keep_certificate)
            .shutdown_timeout(1);
        let shared = listener.try_clone()?;
        let server: Server = match certificates::server(settings)? {
            Some(tls) => server.listen_rustls_0_23(shared, tls)?.run(),
            None => server.listen(shared)?.run(),
        };
        Ok(Outside { handle: server.handle(), serving: actix_rt::spawn(server) })
    }

    /// Stops the server. Another one can use its listener afterwards.
    pub async fn stop(self) {
        self.handle.stop(false).await;
        let _ = self.serving.await;
    }
}

/// Returns `true` for the first process of a container, which would be restarted in an endless loop.
pub(crate) fn is_container() -> bool {
    std::process::id() == 1
}

/// Answers all requests with the reason why this JobManager can't join, until a signal ends it.
pub(crate) async fn stay(
    settings: &JobManagerSettings,
    listener: &TcpListener,
    error: &JobManagerError,
    signals: &mut Signals,
) -> Result<(), JobManagerError> {
    tracing::error!("{error}; as process 1 of a container, it keeps running and is not ready");
    let outside = Outside::serve(settings, listener, error.to_string(), false)?;
    signals.next().await;
    outside.stop().await;
    Ok(())
}
