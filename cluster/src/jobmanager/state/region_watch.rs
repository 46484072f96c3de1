//! The times at which regions were last heard, and the work between regions that is in progress. None of it is recorded: a
//! new leader has its own within seconds.

use crate::regions::{Contact, Contacts, Copies, RegionSettings};
use crate::registry::ClusterState;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};
use tidegate_engine::metrics::Histogram;
use tidegate_engine::sync::Mutex;

/// The silence after which a JobManager no longer counts as live. The leader has answers several times a second.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

/// A JobManager's knowledge of the regions.
#[derive(Default)]
pub(crate) struct RegionWatch(Mutex<State>);

#[derive(Default)]
struct State {
    /// The latest report of a TaskManager or master, by region.
    reported: HashMap<String, Instant>,
    /// The latest Raft message of each member.
    heard: HashMap<u64, Instant>,
    /// The latest sign of life of a leader, including this JobManager.
    leader_heard: Option<Instant>,
    /// The term in which this JobManager has led last, with the contacts of the scheduler's latest pass.
    lead: Option<(u64, Contacts, Lead)>,
}

/// The work of a leader in one term.
#[derive(Default)]
pub(crate) struct Lead {
    pub copies: Copies,
    /// The jobs whose new checkpoints are not recorded now, because they are about to move.
    pub held: BTreeSet<String>,
    /// The jobs whose copy has not caught up while they were held.
    pub overtaken: BTreeSet<String>,
    /// The result of the last check of each region's endpoint.
    pub endpoints: BTreeMap<String, bool>,
    /// The JobManagers whose settings for regions differ.
    pub differing_members: Vec<u64>,
    /// Milliseconds until a job runs in its new region, for planned moves.
    pub move_times: Histogram,
    /// Milliseconds until a job runs in its new region, for failovers.
    pub failover_times: Histogram,
}

impl RegionWatch {
    /// Notes the report of a TaskManager or master.
    pub fn note_report(&self, region: &str) {
        self.0.lock().reported.insert(region.to_owned(), Instant::now());
    }

    /// Notes a message of a member.
    pub fn note_message(&self, member: u64, is_leader: bool) {
        let mut state = self.0.lock();
        let now = Instant::now();
        state.heard.insert(member, now);
        if is_leader {
            state.leader_heard = Some(now);
        }
    }

    /// Returns the time of a member's latest message.
    pub fn last_message(&self, member: u64) -> Option<Instant> {
        self.0.lock().heard.get(&member).copied()
    }

    /// Returns the time from which a new leader counts the silence of regions: that at which its predecessor fell silent.
    /// After a long time without a leader, all regions get half of the failover delay to find the new one.
    pub fn start_of_silence(&self, failover_delay: Duration) -> Instant {
        let now = Instant::now();
        let earliest = now.checked_sub(failover_delay / 2).unwrap_or(now);
        self.0.lock().leader_heard.map_or(now, |at| at.max(earliest))
    }

    /// Returns the silence of all regions, as leader `me` counts it from `start`.
    pub fn contacts(
        &self,
        settings: &RegionSettings,
        cluster_state: &ClusterState,
        me: u64,
        start: Instant,
    ) -> BTreeMap<String, Contact> {
        let mut state = self.0.lock();
        let now = Instant::now();
        state.leader_heard = Some(now);
        state.heard.retain(|id, _| !cluster_state.has_left(*id));
        state.heard.insert(me, now);

        let silence = |at: Option<&Instant>| now - at.map_or(start, |at| start.max(*at));
        let mut contacts = BTreeMap::new();
        let reporting = state.reported.keys().map(String::as_str);
        for region in settings.names(cluster_state).chain(reporting) {
            let reported = state.reported.get(region);
            let heard: Vec<&Instant> = cluster_state
                .members
                .iter()
                .filter(|(_, member)| settings.of_member(cluster_state, &member.region) == region)
                .filter_map(|(id, _)| state.heard.get(id))
                .collect();
            let live = heard.iter().filter(|at| now - ***at < MEMBER_TIMEOUT);
            let contact = Contact {
                silence: silence(reported),
                has_reported: reported.is_some_and(|at| *at >= start),
                member_silence: silence(heard.iter().copied().max()),
                live_members: live.count() as u32,
                ..Contact::default()
            };
            contacts.insert(region.to_owned(), contact);
        }
        contacts
    }

    /// Stores the contacts of the scheduler's latest pass. In a new term, the work starts anew. `timeout` is that of
    /// TaskManagers.
    pub fn publish(&self, term: u64, timeout: Duration, contacts: Contacts) {
        let mut state = self.0.lock();
        let lead = match state.lead.take() {
            Some((known, _, lead)) if known == term => lead,
            _ => Lead { copies: Copies::new(term, timeout), ..Lead::default() },
        };
        state.lead = Some((term, contacts, lead));
    }

    /// Calls `work` with the state of this term; `None` if the scheduler has published none.
    pub fn with_lead<R>(
        &self,
        term: u64,
        work: impl FnOnce(&Contacts, &mut Lead) -> R,
    ) -> Option<R> {
        let mut state = self.0.lock();
        let (known, contacts, lead) = state.lead.as_mut()?;
        (*known == term).then(|| work(contacts, lead))
    }
}
