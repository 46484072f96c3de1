//! The state that the requests and the tasks of a JobManager share.

use super::log_store::LogStore;
use super::program_store::ProgramStore;
use super::region_watch::{Lead, RegionWatch};
use super::report_cache::Reports;
use super::sessions::Sessions;
use super::timelines::Timelines;
use crate::autoscaler::Verdict;
use crate::jobmanager::http::audit::Audit;
use crate::jobmanager::http::certificates::Clients;
use crate::jobmanager::http::failure::Failure;
use crate::jobmanager::http::guard::Guard;
use crate::jobmanager::settings::JobManagerSettings;
use crate::raft::Replica;
use crate::regions::RegionView;
use crate::registry::{ClusterState, Command, Member};
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::OnceLock;
use tidegate_engine::clock::Clock;
use tidegate_engine::sync::Mutex;
use tokio::sync::{Mutex as AsyncMutex, Notify};

/// The shared state of a JobManager that is a member of its cluster.
pub(crate) struct JobManager {
    pub settings: JobManagerSettings,
    pub replica: Replica,
    pub sessions: Sessions,
    pub programs: ProgramStore,
    pub logs: LogStore,
    pub clients: Clients,
    pub guard: Guard,
    pub audit: Audit,
    /// The members at the time when this one joined. They are reachable before the cluster state lists them.
    pub contacts: BTreeMap<u64, Member>,
    /// Held during each change of the members.
    pub membership: AsyncMutex<()>,
    /// Notified when the cluster has removed this JobManager.
    pub removed: Notify,
    /// The latest version of the cluster state that each other member supports, from its Raft messages.
    pub versions: Mutex<HashMap<u64, u32>>,
    pub reports: Reports,
    pub timelines: Timelines,
    pub regions: RegionWatch,
    /// The hash of the image and the settings that this JobManager gives new TaskManagers.
    pub template_hash: OnceLock<String>,
    /// The result of the autoscaler's latest check of each job.
    pub verdicts: Mutex<HashMap<String, Verdict>>,
    pool_problems: Mutex<Vec<PoolProblem>>,
}

/// The reason why a desired TaskManager is missing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(crate) struct PoolProblem {
    /// The name of the TaskManager; empty if the problem concerns all.
    pub instance: String,
    /// The reason, in the words of Docker or Kubernetes.
    pub reason: String,
    /// `true` if it needs a change, such as a higher quota or another image.
    pub is_lasting: bool,
}

impl JobManager {
    pub fn new(
        settings: &JobManagerSettings,
        clients: Clients,
        replica: Replica,
        contacts: BTreeMap<u64, Member>,
    ) -> io::Result<Self> {
        Ok(JobManager {
            guard: Guard::new(settings),
            audit: Audit::open(&settings.folder)?,
            sessions: Sessions::new(settings.taskmanager_timeout),
            programs: ProgramStore::new(settings.artifacts.clone())?,
            logs: LogStore::new(&settings.folder),
            settings: settings.clone(),
            replica,
            clients,
            contacts,
            membership: AsyncMutex::default(),
            removed: Notify::new(),
            versions: Mutex::default(),
            reports: Reports::default(),
            timelines: Timelines::default(),
            regions: RegionWatch::default(),
            template_hash: OnceLock::new(),
            verdicts: Mutex::default(),
            pool_problems: Mutex::default(),
        })
    }

    /// Returns the URL of a member.
    pub fn url(&self, id: u64) -> Option<String> {
        self.replica
            .read(|state| state.members.get(&id).cloned())
            .or_else(|| self.contacts.get(&id).cloned())
            .map(|member| self.settings.url_of(&member))
    }

    /// Changes the cluster state. The change is durable once this returns.
    pub async fn change(&self, command: Command) -> Result<(), Failure> {
        Ok(self.replica.propose(command).await??)
    }

    /// Returns the URLs of all members. This one comes first, so that a new process doesn't wait for a lost machine.
    pub fn urls(&self) -> Vec<String> {
        let mut urls: Vec<String> = self.replica.read(|state| {
            state.members.values().map(|member| self.settings.url_of(member)).collect()
        });
        urls.sort_by_key(|url| *url != self.settings.url);
        urls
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

    /// Calls `read` with the leader's view of the regions. Returns `None` without regions, and before the scheduler's first
    /// pass in this term.
    pub fn view_regions<R>(&self, read: impl FnOnce(&RegionView<'_>, &mut Lead) -> R) -> Option<R> {
        let settings = self.settings.regions.as_ref()?;
        let term = self.replica.leadership().term;
        self.replica.read(|state| {
            self.regions.with_lead(term, |contacts, lead| {
                let now = Clock::System.now().0;
                let view = RegionView { settings, cluster_state: state, contacts, now };
                read(&view, lead)
            })
        })
    }

    /// Returns the reasons why desired TaskManagers are missing.
    pub fn pool_problems(&self) -> Vec<PoolProblem> {
        let mut problems = self.pool_problems.lock().clone();
        self.replica
            .read(|state| problems.retain(|problem| !state.pool.is_leaving(&problem.instance)));
        problems
    }

    /// Replaces these reasons, and logs new ones.
    pub fn set_pool_problems(&self, problems: Vec<PoolProblem>) {
        let mut known = self.pool_problems.lock();
        for PoolProblem { instance, reason, is_lasting } in
            problems.iter().filter(|problem| !known.contains(problem))
        {
            match (instance.as_str(), is_lasting) {
                ("", _) => tracing::warn!("could not manage TaskManagers, retrying: {reason}"),
                (_, true) => tracing::warn!("TaskManager {instance}: {reason}"),
                (_, false) => tracing::info!("TaskManager {instance}: {reason}"),
            }
        }
        *known = problems;
    }
}
