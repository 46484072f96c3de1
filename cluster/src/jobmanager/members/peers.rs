//! Sends Raft messages to the other JobManagers.

use crate::jobmanager::state::manager::JobManager;
use crate::raft::WireMessage;
use crate::version;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::checkpoint::codec;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// The path at which a JobManager receives the messages.
pub(crate) const PATH: &str = "/tidegate/v1/internal/raft";

/// The header with the latest version of the cluster state that the sender supports.
pub(crate) const VERSION: &str = "x-tidegate-version";

/// The most messages in a request. Later ones are dropped, because Raft sends them again.
const MAX_BATCH: usize = 1000;

/// The longest wait for a member to receive messages without a snapshot.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends each message to its receiver. Each member has its own task, so a slow one doesn't delay the others.
pub(crate) async fn send_all(
    manager: Arc<JobManager>,
    mut outgoing: UnboundedReceiver<WireMessage>,
) {
    let mut peers: HashMap<u64, UnboundedSender<WireMessage>> = HashMap::new();
    while let Some(message) = outgoing.recv().await {
        let to = message.to;
        // If a task has panicked, its channel is closed, and a new task replaces it.
        if peers.get(&to).is_none_or(UnboundedSender::is_closed) {
            let (sender, messages) = unbounded_channel();
            actix_rt::spawn(send_to(manager.clone(), to, messages));
            peers.insert(to, sender);
        }
        let _ = peers[&to].send(message);
    }
}

async fn send_to(manager: Arc<JobManager>, to: u64, mut messages: UnboundedReceiver<WireMessage>) {
    while let Some(first) = messages.recv().await {
        let mut batch = vec![first];
        // One request has all waiting messages, so a slow member receives fewer and larger ones.
        while let Ok(message) = messages.try_recv() {
            batch.push(message);
        }
        let dropped = batch.split_off(batch.len().min(MAX_BATCH));
        if dropped.iter().any(WireMessage::has_snapshot) {
            // Without this report, Raft would wait for the snapshot, and send this member nothing more.
            manager.replica.snapshot_sent(to, false);
        }

        let has_snapshot = batch.iter().any(WireMessage::has_snapshot);
        let sent = async {
            let url = manager.url(to)?;
            let body = codec::encode(&batch).ok()?;
            let request = manager
                .clients
                .jobmanagers
                .post(format!("{url}{PATH}"))
                .bearer_auth(&manager.settings.token)
                .body(body)
                .header(VERSION, version::supported());
            // A snapshot of the whole cluster state may take longer.
            let request = if has_snapshot { request } else { request.timeout(REQUEST_TIMEOUT) };

            let answer = request.send().await.ok()?;
            // The receiver knows that this JobManager was removed.
            if answer.status() == reqwest::StatusCode::GONE {
                manager.removed.notify_one();
            }
            answer.error_for_status().ok()
        };

        let arrived = sent.await.is_some();
        if has_snapshot {
            manager.replica.snapshot_sent(to, arrived);
        }
        if !arrived {
            manager.replica.unreachable(to);
        }
    }
}
