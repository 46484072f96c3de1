//! The calls of scripts that change keys. On a single server, they refuse an outdated request.

use super::connection::Request;
use super::names::OWN_PREFIX;
use redis::Cmd;
use tidegate_connectors::kit::store::Version;

const FENCE: &str = include_str!("fence.lua");

/// The key with a sink's token is removed after a week without writes. No replaced run sleeps that long.
const FENCE_SECONDS: u64 = 7 * 24 * 60 * 60;

/// The version of a batch, and the key that has the newest ones of its sink.
pub(super) struct Fence {
    pub key: String,
    pub token: u64,
    subtask: u32,
    number: u64,
}

impl Fence {
    pub fn of_sink(sink: &str) -> Self {
        Fence { key: format!("{OWN_PREFIX}{sink}"), token: 0, subtask: 0, number: 0 }
    }

    pub fn of(version: &Version) -> Self {
        let Version { token, subtask, number, .. } = *version;
        Fence { token, subtask, number, ..Fence::of_sink(&version.sink) }
    }
}

/// Returns the call of a script, behind a fence if there is one. `add_arguments` adds those of the script.
pub(super) fn call_of<'a>(
    script: &str,
    mut keys: Vec<&'a [u8]>,
    fence: Option<&'a Fence>,
    add_arguments: impl FnOnce(&mut Cmd),
) -> Request {
    keys.extend(fence.map(|fence| fence.key.as_bytes()));
    let text = [fence.map_or("", |_| FENCE), script].concat();

    let mut command = redis::cmd("EVAL");
    command.arg(text).arg(keys.len()).arg(&keys);
    add_arguments(&mut command);
    if let Some(Fence { token, subtask, number, .. }) = fence {
        command.arg(token).arg(subtask).arg(number).arg(FENCE_SECONDS);
    }
    Request::new(keys[0], &command)
}
