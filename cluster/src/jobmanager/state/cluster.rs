//! The way of a JobManager to the cluster state and to the other processes.

use crate::jobmanager::http::Failure;
use crate::jobmanager::http::certificates::Clients;
use crate::jobmanager::settings::JobManagerSettings;
use crate::raft::Replica;
use crate::registry::{ClusterState, Command, Member, Request};
use crate::root_cause::root_cause;
use reqwest::{Method, RequestBuilder};
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, HashMap};
use std::sync::OnceLock;
use std::time::Duration;

/// The cluster as one JobManager reaches it. It has no state of its own that changes.
pub(crate) struct Cluster {
    pub settings: JobManagerSettings,
    pub replica: Replica,
    pub clients: Clients,
    /// The members at the time when this one joined. They are reachable before the cluster state lists them.
    pub contacts: BTreeMap<u64, Member>,
    /// The hash of the image and the settings of new TaskManagers. The pool asks the orchestrator for it, once.
    pub template_hash: OnceLock<String>,
}

impl Cluster {
    /// Returns the URL of a member.
    pub fn url(&self, id: u64) -> Option<String> {
        self.replica
            .read(|state| state.members.get(&id).cloned())
            .or_else(|| self.contacts.get(&id).cloned())
            .map(|member| self.settings.url_of(&member))
    }

    /// Returns `true` if a member has left both the cluster state and the group. Until the group has removed it, its vote may
    /// still be needed for that.
    pub fn is_former_member(&self, id: u64) -> bool {
        self.replica.read(|state| state.has_left(id)) && !self.replica.group().contains(id)
    }

    /// Changes the cluster state. The change is durable once this returns.
    pub async fn change(&self, command: Command) -> Result<(), Failure> {
        Ok(self.replica.propose(command).await??)
    }

    /// Changes the cluster state for a request, which enters the history of these jobs.
    pub async fn carry_out(
        &self,
        jobs: Vec<String>,
        request: Request,
        command: Command,
    ) -> Result<(), Failure> {
        if !self.replica.read(ClusterState::knows_requests) {
            return self.change(command).await;
        }
        self.change(Command::Request {
            jobs,
            request: Box::new(request),
            command: Box::new(command),
        })
        .await
    }

    /// Begins a request to another JobManager.
    pub fn request(&self, method: Method, url: String) -> RequestBuilder {
        self.clients.jobmanagers.request(method, url).bearer_auth(&self.settings.token)
    }

    /// Returns the JSON at the URL of another JobManager, or the reason why it has not sent any.
    pub async fn fetch<T: DeserializeOwned>(
        &self,
        url: String,
        timeout: Duration,
    ) -> Result<T, String> {
        let request = self.request(Method::GET, url).timeout(timeout);
        let body = async { request.send().await?.error_for_status()?.bytes().await };
        let body = body.await.map_err(|error| root_cause(&error))?;
        serde_json::from_slice(&body).map_err(|error| format!("its answer is invalid: {error}"))
    }

    /// Returns the URLs of all members. This one comes first, so that a new process doesn't wait for a lost machine.
    pub fn urls(&self) -> Vec<String> {
        let mut urls: Vec<String> = self.replica.read(|state| {
            state.members.values().map(|member| self.settings.url_of(member)).collect()
        });
        urls.sort_by_key(|url| *url != self.settings.url);
        urls
    }

    /// Returns the URLs of the other members.
    pub fn other_urls(&self) -> impl Iterator<Item = String> {
        self.urls().into_iter().filter(|url| *url != self.settings.url)
    }

    /// Returns the URLs of all members, in the order in which the processes of a region try them: their own region first,
    /// and that of this JobManager last. If their own can't reach the leader, a third region may.
    pub fn urls_for(&self, state: &ClusterState, region: &str) -> Vec<String> {
        let mut seen = HashMap::<&str, u32>::new();
        let mut urls = Vec::new();
        for (id, member) in &state.members {
            let url = self.settings.url_of(member);
            let is_other = url != self.settings.url;
            // The rank: outside of `region`; the position within the member's region; in this JobManager's region.
            let mut rank = (false, 0, false);
            if let Some(settings) = &self.settings.regions {
                let of_member = settings.of_member(state, &member.region);
                let is_here = of_member == settings.of_member(state, &self.settings.region);
                // A region that is lost takes all of its members with it, so the others alternate.
                let earlier = seen.entry(of_member).or_default();
                *earlier += 1;
                if of_member != region {
                    rank = (true, *earlier, is_here);
                }
            }
            urls.push(((rank, is_other, *id), url));
        }

        urls.sort_unstable();
        urls.into_iter().map(|(_, url)| url).collect()
    }
}
