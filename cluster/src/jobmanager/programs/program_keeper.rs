//! Keeps the programs of a JobManager complete, and deletes those that nothing refers to.

use super::routes::fetch_if_missing;
use crate::actor::{Round, Rounds, start_rounds};
use crate::jobmanager::http::{Entry, routes};
use crate::jobmanager::state::{Cluster, ProgramStore};
use crate::program_files;
use crate::registry::{ClusterState, JobRecord};
use actix::WrapFuture;
use actix_web::HttpResponse;
use actix_web::web::Data;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The time between two checks for missing and unneeded programs.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The longest wait for the leader's list of needed programs.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) const ROUTES: &[Entry] = routes! {
    /// Lists the programs that jobs need, also those that have ended and may be resumed.
    GET(Internal) program_files::PATH => needed, answers::<BTreeSet<String>>();
};

async fn needed(cluster: Data<Cluster>) -> HttpResponse {
    HttpResponse::Ok().json(cluster.replica.read(needed_programs))
}

fn needed_programs(state: &ClusterState) -> BTreeSet<String> {
    let of_jobs = state.jobs.values().flat_map(JobRecord::artifacts);
    let stored = state.programs.values().map(|program| &program.artifact);
    of_jobs.chain(stored).map(|hash| hash.to_lowercase()).collect()
}

/// The actor that checks the programs.
pub(crate) struct ProgramKeeper {
    pub cluster: Arc<Cluster>,
    pub programs: Arc<ProgramStore>,
}

start_rounds!(ProgramKeeper);

impl Rounds for ProgramKeeper {
    fn round(&mut self) -> Round<Self> {
        let (cluster, programs) = (self.cluster.clone(), self.programs.clone());
        let check = async move {
            fetch_missing(&cluster, &programs).await;
            delete_unneeded(&cluster).await;
            Some(CHECK_INTERVAL)
        };
        Box::pin(check.into_actor(self))
    }
}

/// Fetches missing programs of running jobs and of users. This JobManager may have joined after their upload, or have lost its
/// disk.
async fn fetch_missing(cluster: &Cluster, programs: &ProgramStore) {
    let named: BTreeSet<String> = cluster.replica.read(|state| {
        let of_jobs = state.open_jobs().flat_map(|(_, job)| job.artifacts());
        let stored = state.programs.values().map(|program| &program.artifact);
        of_jobs.chain(stored).cloned().collect()
    });

    for hash in named {
        fetch_if_missing(cluster, programs, &hash).await;
    }
}

async fn delete_unneeded(cluster: &Cluster) {
    let folder = &cluster.settings.artifacts;
    let known = cluster.replica.read(needed_programs);
    if program_files::find_unneeded(folder, &known).is_empty() {
        return;
    }

    // This JobManager may lack the latest jobs, and others may use the same folder. So the leader's list decides.
    if let Some(needed) = leaders_list(cluster).await {
        let unneeded = program_files::find_unneeded(folder, &needed);
        let _ = tokio::task::spawn_blocking(move || program_files::delete(&unneeded)).await;
    }
}

/// Returns the needed programs in the view of the leader; `None` if it doesn't answer.
async fn leaders_list(cluster: &Cluster) -> Option<BTreeSet<String>> {
    let leader = cluster.url(cluster.replica.leadership().leader)?;
    cluster.fetch(format!("{leader}{}", program_files::PATH), REQUEST_TIMEOUT).await.ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actor::tests::with_clock;
    use crate::jobmanager::tests::{Setup, accept_request, answer, until_without_time};
    use std::fs::File;
    use std::time::SystemTime;

    #[test]
    fn the_list_of_the_leader_decides_which_programs_are_deleted() {
        with_clock(async {
            let leader = Setup::new().lead().await;
            let hashes = ["a", "b"].map(|digit| digit.repeat(64));
            let [needed, unneeded] = hashes.each_ref().map(|hash| {
                let path = leader.parts.cluster.settings.artifacts.join(hash);
                File::create(&path).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
                path
            });

            tokio::time::advance(CHECK_INTERVAL).await;
            let (request, _) = accept_request(&leader.listener).await;
            assert!(unneeded.exists(), "the leader has not answered yet");

            answer(request, 200, &serde_json::to_string(&hashes[..1]).unwrap());
            until_without_time(|| !unneeded.exists()).await;
            assert!(needed.exists());
        });
    }
}
