//! Forwards requests to the leader.

use super::http::{
    CALLER_NAME, CALLER_ROLE, Caller, Entry, FORWARDED, Failure, IGNORED_FIELDS, IGNORED_SETTINGS,
    Permission, Refusal,
};
use super::state::Cluster;
use actix_web::dev::{Payload, ServiceRequest};
use actix_web::http::{StatusCode, header};
use actix_web::web::Bytes;
use actix_web::{HttpMessage, HttpResponse, ResponseError};
use futures_util::{StreamExt, stream};
use std::io;
use std::time::{Duration, Instant};
use tidegate_actors::http::header_text;
use tokio::sync::mpsc;

/// The header of answers from a JobManager that doesn't lead, and so didn't handle the request.
const UNHANDLED: &str = "x-tidegate-unhandled";

/// The longest wait for a leader. An election takes less.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// The time between two checks for a leader.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The longest time in which a client may send the body of a request. A process of the cluster has it for each piece: a
/// snapshot grows with the cluster state.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// The size limits of a body, from users and from processes of the cluster.
const MAX_BODY_BYTES: usize = 1 << 20;
const MAX_INTERNAL_BODY_BYTES: usize = 256 << 20;

/// The longest wait for the next piece of a streamed answer. Event streams send at least a comment every ten seconds.
const STREAM_TIMEOUT: Duration = Duration::from_secs(30);

/// The pieces of a program that may wait until the leader has received them.
const MAX_WAITING_PIECES: usize = 4;

/// Reads the body of a request. Fails if the body is too large or arrives too slowly.
pub(super) async fn read_body(
    request: &mut ServiceRequest,
    needs: Permission,
) -> Result<Bytes, Refusal> {
    let is_internal = needs >= Permission::Internal || request.headers().contains_key(FORWARDED);
    let max_bytes = if is_internal { MAX_INTERNAL_BODY_BYTES } else { MAX_BODY_BYTES };

    let mut payload = request.take_payload();
    let mut deadline = tokio::time::Instant::now() + BODY_TIMEOUT;
    let too_slow =
        |_| Refusal::new(StatusCode::REQUEST_TIMEOUT, "the body of the request arrived too slowly");

    let mut content = Vec::new();
    while let Some(piece) =
        tokio::time::timeout_at(deadline, payload.next()).await.map_err(too_slow)?
    {
        let piece =
            piece.map_err(|error| Refusal::new(StatusCode::BAD_REQUEST, format!("{error}")))?;
        if content.len() + piece.len() > max_bytes {
            let reason = format!("the body of this request may have {max_bytes} bytes at most");
            return Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, reason));
        }
        content.extend_from_slice(&piece);

        if needs >= Permission::Internal {
            deadline = tokio::time::Instant::now() + BODY_TIMEOUT;
        }
    }
    Ok(Bytes::from(content))
}

/// Returns the first sender of a request, for the history and for handlers whose rule depends on the content.
pub(super) fn first_caller(request: &ServiceRequest, caller: &Caller) -> Caller {
    if !request.headers().contains_key(FORWARDED) {
        return caller.clone();
    }

    // Older JobManagers name neither. Their callers may have had the lower role.
    let name = header_text(request, header::HeaderName::from_static(CALLER_NAME));
    let role = request.headers().get(CALLER_ROLE);
    let is_admin = role.is_some_and(|role| role == Permission::Manage.role());
    Caller {
        name: name.unwrap_or_default(),
        may: if is_admin { Permission::Manage } else { Permission::Start },
    }
}

/// Forwards a request to the leader, and returns its answer; `None` if this JobManager leads. Without a `body`, it streams that
/// of the request.
pub(super) async fn forward_to_leader(
    cluster: &Cluster,
    entry: &Entry,
    request: &mut ServiceRequest,
    body: Option<&Bytes>,
) -> Option<HttpResponse> {
    let was_forwarded = request.headers().contains_key(FORWARDED);
    let began = Instant::now();
    loop {
        let leadership = cluster.replica.leadership();
        if leadership.leads
            && entry.needs < Permission::Internal
            && let Err(busy) = cluster.replica.check_room()
        {
            return Some(Failure::from(busy).error_response());
        }
        // A leader that was replaced unnoticed must not answer from a stale cluster state.
        if leadership.leads && (!entry.reads() || cluster.replica.confirm().await.is_ok()) {
            return None;
        }

        if let Some(leader) = cluster.url(leadership.leader)
            && leadership.leader != cluster.replica.id()
            && !was_forwarded
        {
            // Processes report several times a second, which would hide all other messages.
            if entry.needs < Permission::Internal {
                let method = request.method();
                let path = request.path();
                let member = leadership.leader;
                tracing::debug!(member, %method, path, "forwarding a request to the leader");
            }

            // A streamed body can only be sent once.
            let can_repeat = entry.can_repeat() && body.is_some();
            let sent_body = match body {
                Some(body) => body.clone().into(),
                None => stream_payload(request.take_payload()),
            };
            // A broken connection may return no error.
            let lost = async {
                cluster.replica.until_lost(leadership.leader).await;
                if !can_repeat {
                    tokio::time::sleep(LEADER_TIMEOUT).await;
                }
            };
            let sent = tokio::select! {
                sent = send(cluster, &leader, request, sent_body) => sent,
                () = lost => Sent::Lost,
            };

            match sent {
                Sent::Answered(answer) => return Some(answer),
                Sent::Unhandled if body.is_some() => {}
                // The leader may have handled the request. Other requests may only be repeated by their caller.
                Sent::Lost if can_repeat => {}
                Sent::Unhandled | Sent::Lost => {
                    let mut response = HttpResponse::ServiceUnavailable();
                    return Some(response.body("the leader was lost before it answered\n"));
                }
            }
        }

        if began.elapsed() > LEADER_TIMEOUT || was_forwarded {
            let mut response = HttpResponse::ServiceUnavailable();
            response.insert_header((UNHANDLED, "1"));
            return Some(response.body("no JobManager leads now: too few of them answer\n"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Sends a request without a body to the leader. Returns `None` if this JobManager leads, or the other one doesn't answer as
/// leader.
pub(super) async fn request_leader(
    cluster: &Cluster,
    method: reqwest::Method,
    path: &str,
) -> Option<HttpResponse> {
    let member = cluster.replica.leadership().leader;
    let leader = cluster.url(member)?;
    if member == cluster.replica.id() {
        return None;
    }

    let request = cluster.request(method, format!("{leader}{path}"));
    let answer = request.header(FORWARDED, "1").send().await.ok()?;

    let is_handled = !answer.headers().contains_key(UNHANDLED);
    is_handled.then(|| relay(answer))
}

/// Forwards a payload while it arrives. A payload is bound to this thread, and the client sends from any, hence the channel.
fn stream_payload(mut payload: Payload) -> reqwest::Body {
    let (sender, receiver) = mpsc::channel(MAX_WAITING_PIECES);
    actix_rt::spawn(async move {
        while let Some(piece) = payload.next().await {
            let piece = piece.map_err(|error| io::Error::other(error.to_string()));
            if sender.send(piece).await.is_err() {
                return;
            }
        }
    });

    reqwest::Body::wrap_stream(stream::unfold(receiver, |mut pieces| async {
        Some((pieces.recv().await?, pieces))
    }))
}

/// The outcome of a request to the leader.
enum Sent {
    Answered(HttpResponse),
    /// The leader has not started to handle the request.
    Unhandled,
    /// The leader has not answered, and may have handled the request.
    Lost,
}

async fn send(
    cluster: &Cluster,
    leader: &str,
    request: &ServiceRequest,
    body: reqwest::Body,
) -> Sent {
    // A client may send an absolute URI. Its host must not decide where the request goes.
    let path = request.uri().path_and_query();
    let url = format!("{leader}{}", path.map_or("/", |path| path.as_str()));
    let Ok(method) = reqwest::Method::from_bytes(request.method().as_str().as_bytes()) else {
        return Sent::Answered(HttpResponse::MethodNotAllowed().finish());
    };

    // This JobManager has checked the permission, so the request has its own token.
    let mut sent = cluster.request(method, url).body(body);
    for name in [header::CONTENT_TYPE, header::ACCEPT] {
        if let Some(value) = request.headers().get(&name) {
            sent = sent.header(name.as_str(), value.as_bytes());
        }
    }

    if let Some(caller) = request.extensions().get::<Caller>() {
        sent = sent.header(CALLER_ROLE, Permission::Manage.min(caller.may).role());
        sent = sent.header(CALLER_NAME, &caller.name);
    }

    match sent.header(FORWARDED, "1").send().await {
        Ok(answer) if answer.headers().contains_key(UNHANDLED) => Sent::Unhandled,
        Ok(answer) => Sent::Answered(relay(answer)),
        Err(error) if error.is_connect() => Sent::Unhandled,
        Err(_) => Sent::Lost,
    }
}

/// Returns the answer of another server as the answer to our client.
pub(super) fn relay(answer: reqwest::Response) -> HttpResponse {
    let status = StatusCode::from_u16(answer.status().as_u16());
    let mut response = HttpResponse::build(status.unwrap_or(StatusCode::BAD_GATEWAY));
    for name in ["content-type", "retry-after", IGNORED_SETTINGS, IGNORED_FIELDS] {
        if let Some(value) = answer.headers().get(name) {
            response.insert_header((name, value.as_bytes()));
        }
    }

    let pieces = Box::pin(answer.bytes_stream());
    let pieces = stream::unfold(pieces, |mut pieces| async {
        // Without a timeout, a dashboard would show the last event of a lost machine forever.
        let next = match tokio::time::timeout(STREAM_TIMEOUT, pieces.next()).await {
            Ok(next) => next?.map_err(io::Error::other),
            Err(late) => Err(late.into()),
        };
        Some((next, pieces))
    });
    response.streaming(pieces)
}
