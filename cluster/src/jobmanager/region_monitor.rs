//! The actor that knows when each region was last heard, and the work between regions that is in progress. None of it is
//! recorded: a new leader has its own within seconds.

mod endpoints;
mod signs;
#[cfg(test)]
mod tests;

pub(super) use signs::Signs;

use super::http::certificates::endpoint_clients;
use super::state::Cluster;
use crate::actor::{Busy, Mailbox, News, Round, Rounds, messages, start_rounds};
use crate::regions::{Contacts, Copier, Copies, RegionView};
use crate::registry::Command;
use actix::{ActorFutureExt, AsyncContext, Context, WrapFuture};
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tidegate_actors::cluster_client::{CopyOrder, CopyReport};
use tidegate_actors::failpoints;
use tidegate_engine::clock::Clock;
use tidegate_engine::metrics::Histogram;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The longest time until a new endpoint is checked.
const SEARCH_DELAY: Duration = Duration::from_millis(100);

/// The actor. Its rounds check the endpoints.
pub(super) struct RegionMonitor {
    cluster: Arc<Cluster>,
    endpoint_clients: Vec<reqwest::Client>,
    signs: Signs,
    /// The term in which this JobManager has led last, with the contacts of the scheduler's latest pass.
    lead: Option<(u64, Contacts, Lead)>,
}

/// The work of a leader in one term.
#[derive(Default)]
pub(super) struct Lead {
    pub copies: Copies,
    /// The jobs whose new checkpoints are not recorded now, because they are about to move.
    pub held: BTreeSet<String>,
    /// The jobs whose copy has not caught up while they were held.
    pub overtaken: BTreeSet<String>,
    /// The result of the last check of each region's endpoint.
    pub endpoints: BTreeMap<String, bool>,
    /// The start of that check, and its URLs.
    checked: Option<(Instant, BTreeMap<String, String>)>,
    /// The JobManagers whose settings for regions differ.
    pub differing_members: Vec<u64>,
    /// Milliseconds until a job runs in its new region, for planned moves.
    pub move_times: Histogram,
    /// Milliseconds until a job runs in its new region, for failovers.
    pub failover_times: Histogram,
}

/// An event that the monitor notes.
pub(super) enum Note {
    /// A master has reported from this region.
    Reported(String),
    /// A Raft message of this member has arrived.
    Heard(u64),
    /// A checkpoint has been recorded as complete.
    Completed { job: String, checkpoint: u64 },
    /// A job runs in its new region. Its move began at the time `since`.
    Arrived { is_failover: bool, since: i64 },
    /// The settings for regions of these JobManagers differ from the leader's.
    Differing(Vec<u64>),
}

pub(super) struct GetSigns;

/// The result of a pass of the scheduler. In a new term, the work starts anew.
pub(super) struct Pass {
    pub term: u64,
    pub contacts: Contacts,
    pub held: BTreeSet<String>,
    pub overtaken: BTreeSet<String>,
}

/// The copies in a TaskManager's report. The answer has its orders for copies, and the programs that it should have.
pub(super) struct Exchange {
    pub taskmanager: String,
    pub region: String,
    pub reports: Vec<CopyReport>,
}

/// A question, which changes nothing; see [`Mailbox::inspect`].
pub(super) struct Inspect(Box<Reader>);
type Reader = dyn FnOnce(&RegionView<'_>, &Lead) + Send;

messages!(RegionMonitor {
    Note => note,
    GetSigns => signs -> Signs,
    Pass => note_pass,
    Exchange => exchange(context) -> (Vec<CopyOrder>, Vec<String>),
    Inspect => inspect,
});

impl Mailbox<RegionMonitor> {
    /// Calls `read` with the leader's view of the regions. Returns `None` without regions, and before the scheduler's first
    /// pass in this term.
    pub(super) async fn inspect<R: Send + 'static>(
        &self,
        read: impl FnOnce(&RegionView<'_>, &Lead) -> R + Send + 'static,
    ) -> Result<Option<R>, Busy> {
        let (reply, answer) = oneshot::channel();
        self.tell(Inspect(Box::new(|view, lead| drop(reply.send(read(view, lead))))))?;
        Ok(answer.await.ok())
    }
}

impl RegionMonitor {
    pub fn new(cluster: Arc<Cluster>) -> Self {
        let clients =
            cluster.settings.regions.as_ref().map(|_| endpoint_clients(&cluster.settings));
        let endpoint_clients = clients.unwrap_or_default();
        RegionMonitor { cluster, endpoint_clients, signs: Signs::default(), lead: None }
    }

    /// Calls `work` with the state of this term; `None` if the scheduler has made no pass in it.
    fn with_lead<R>(&mut self, work: impl FnOnce(&RegionView<'_>, &mut Lead) -> R) -> Option<R> {
        let settings = self.cluster.settings.regions.as_ref()?;
        let (term, contacts, lead) = self.lead.as_mut()?;
        if *term != self.cluster.replica.leadership().term {
            return None;
        }

        let now = Clock::System.now().0;
        self.cluster.replica.read(|cluster_state| {
            Some(work(&RegionView { settings, cluster_state, contacts, now }, lead))
        })
    }

    fn note(&mut self, note: Note) {
        let now = Instant::now();
        match note {
            Note::Reported(region) => {
                self.signs.reported.insert(region, now);
            }
            Note::Heard(member) => {
                self.signs.heard.insert(member, now);
                if self.cluster.replica.leadership().leader == member {
                    self.signs.leader_heard = Some(now);
                }
            }
            Note::Completed { job, checkpoint } => {
                self.with_lead(|view, lead| {
                    lead.copies.note_completion(&job, checkpoint, view.now)
                });
            }
            Note::Arrived { is_failover, since } => {
                self.with_lead(|view, lead| {
                    let times = if is_failover { &lead.failover_times } else { &lead.move_times };
                    times.record((view.now - since).max(0) as u64);
                });
            }
            Note::Differing(members) => {
                self.with_lead(|_, lead| lead.differing_members = members);
            }
        }
    }

    fn signs(&mut self, _: GetSigns) -> Signs {
        self.signs.clone()
    }

    fn note_pass(&mut self, pass: Pass) {
        self.signs.leader_heard = Some(Instant::now());
        self.cluster.replica.read(|state| self.signs.heard.retain(|id, _| !state.has_left(*id)));

        let Pass { term, contacts, held, overtaken } = pass;
        let timeout = self.cluster.settings.taskmanager_timeout;
        let lead = match self.lead.take() {
            Some((known, _, lead)) if known == term => lead,
            _ => Lead { copies: Copies::new(term, timeout), ..Lead::default() },
        };
        self.lead = Some((term, contacts, Lead { held, overtaken, ..lead }));
    }

    fn exchange(
        &mut self,
        Exchange { taskmanager, region, reports }: Exchange,
        context: &mut Context<Self>,
    ) -> (Vec<CopyOrder>, Vec<String>) {
        self.note(Note::Reported(region.clone()));

        let cluster = self.cluster.clone();
        let exchanged = self.with_lead(|view, lead| {
            let copier = Copier {
                id: &taskmanager,
                region: &region,
                reports: &reports,
                urls_for: &|region| cluster.urls_for(view.cluster_state, region),
            };
            let (orders, commands) = lead.copies.exchange(view, copier);
            (orders, commands, view.standby_programs(&region))
        });
        let (orders, commands, programs) = exchanged.unwrap_or_default();

        for command in commands {
            // The answer to the report must not wait for a quorum.
            let recorded = record(cluster.clone(), command.clone()).into_actor(self);
            context.spawn(recorded.map(move |is_recorded, monitor, _| {
                monitor.with_lead(|view, lead| {
                    lead.copies.note_answer(&command, is_recorded, view.now);
                });
            }));
        }
        (orders, programs)
    }

    fn inspect(&mut self, Inspect(read): Inspect) {
        self.with_lead(|view, lead| read(view, lead));
    }
}

start_rounds!(RegionMonitor);

impl Rounds for RegionMonitor {
    fn news(&self) -> News {
        self.cluster.replica.news(SEARCH_DELAY)
    }

    /// Checks all endpoints: once in each interval, and when one has changed.
    fn round(&mut self) -> Round<Self> {
        let Cluster { settings, replica, .. } = &*self.cluster;
        let pause =
            (settings.regions.is_some() && replica.leadership().leads).then_some(SEARCH_DELAY);
        let Some(urls) = self.with_lead(|view, lead| lead.begin_check(view)).flatten() else {
            return Self::pause(pause);
        };

        let clients = self.endpoint_clients.clone();
        let checks = async move {
            let results = join_all(urls.values().map(|url| endpoints::check(&clients, url))).await;
            urls.into_iter().zip(results)
        };
        Box::pin(checks.into_actor(self).map(move |results, monitor, _| {
            for ((region, url), result) in results {
                monitor.with_lead(|_, lead| lead.note_check(region, &url, result));
            }
            pause
        }))
    }
}

impl Lead {
    /// Returns the URL of each region's check, if they are due.
    fn begin_check(&mut self, view: &RegionView<'_>) -> Option<BTreeMap<String, String>> {
        let urls = endpoints::check_urls(view.settings, view.cluster_state);
        let is_fresh = self.checked.as_ref().is_some_and(|(at, checked)| {
            at.elapsed() < view.settings.health_check_interval && *checked == urls
        });
        if is_fresh {
            return None;
        }

        self.endpoints.retain(|region, _| urls.contains_key(region));
        self.checked = Some((Instant::now(), urls.clone()));
        Some(urls)
    }

    fn note_check(&mut self, region: String, url: &str, result: Result<(), String>) {
        if let Err(reason) = &result
            && self.endpoints.get(&region) != Some(&false)
        {
            tracing::warn!("the endpoint of region {region} fails its check at {url}: {reason}");
        }
        self.endpoints.insert(region, result.is_ok());
    }
}

/// Records the work of a TaskManager. Returns `false` if the cluster state has not accepted it.
async fn record(cluster: Arc<Cluster>, command: Command) -> bool {
    failpoints::reach("regions::before_record_copy");
    let recorded = cluster.change(command.clone()).await;
    failpoints::reach("regions::after_record_copy");

    match &recorded {
        Ok(()) => tracing::debug!(?command, "recorded the work of a TaskManager"),
        Err(error) => {
            tracing::debug!(?command, "could not record the work of a TaskManager: {error}")
        }
    }
    recorded.is_ok()
}
