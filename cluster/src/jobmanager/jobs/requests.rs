//! Describes the requests that change a job, for its history and for the recognition of their repetitions.

use crate::jobmanager::http::{Caller, hash_of};
use crate::registry::{HistoryKind, Request};
use serde::Serialize;
use tidegate_actors::cluster_client::JobSpec;
use tidegate_engine::clock::Clock;

/// The digits of a hash that are kept.
const DIGEST_CHARS: usize = 32;

/// The digits by which the history names a program.
const PROGRAM_CHARS: usize = 12;

/// Describes a request with an id. Its `content` is all that a repetition must have, too.
pub(crate) fn request_with_id(
    kind: HistoryKind,
    caller: &Caller,
    id: &str,
    content: &impl Serialize,
) -> Request {
    let content = serde_json::to_string(content).unwrap_or_default();
    let mut request = request_of(kind, &caller.name);
    request.entry.id = Some(id.to_owned());
    request.digest = hash_of(&content)[..DIGEST_CHARS].to_owned();
    request
}

/// Describes a request of a caller, or a decision of a part of the cluster.
pub(crate) fn request_of(kind: HistoryKind, by: &str) -> Request {
    Request::new(kind, by, Clock::System.now().0)
}

pub(super) fn describe_program(spec: &JobSpec) -> String {
    format!("program {:.PROGRAM_CHARS$}, parallelism {}", spec.artifact, spec.slots)
}
