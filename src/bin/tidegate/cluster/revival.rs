//! `tidegate members --revive`: a new cluster from the cluster state of one JobManager, after most of the others were lost.

use super::{Outcome, failed};
use serde::Deserialize;
use std::path::Path;
use std::time::Duration;
use tidegate::actors::cluster_client::CallError;
use tidegate::config::Config;
use tidegate_cluster::raft::{Survivor, revive};

/// The response of `/health`.
#[derive(Deserialize)]
struct Health {
    leader: u64,
}

/// Shows the cluster state in the folder of a JobManager. With `is_sure`, creates a new cluster from it.
pub(super) fn run(folder: &Path, is_sure: bool) -> Outcome {
    let survivor = revive(folder, false).map_err(failed)?;
    let shown = describe(&survivor);
    if !is_sure {
        return Ok(format!(
            "{shown}\nnothing was changed; compare the records of all JobManagers, and repeat this with --yes for the latest\n"
        ));
    }

    check_lost(&survivor)?;
    revive(folder, true).map_err(failed)?;
    Ok(format!(
        "{shown}\nthe record now belongs to a new cluster: start this JobManager, then let others join with empty folders\n"
    ))
}

fn describe(survivor: &Survivor) -> String {
    let registry = &survivor.registry;
    let url = registry.members.get(&survivor.id).map(|member| &member.url);
    let jobs = registry.jobs.values().filter(|job| job.end.is_none());
    let (term, index) = survivor.last;

    format!(
        "JobManager {} at {}: latest change {index} in term {term}, {} running jobs",
        survivor.id,
        url.map_or("", |url| url),
        jobs.count()
    )
}

/// Fails if the old cluster has a leader. Two clusters would run the same jobs.
fn check_lost(survivor: &Survivor) -> Result<(), CallError> {
    let config = Config::load().map_err(failed)?;
    for member in survivor.registry.members.values() {
        let mut managers = config.jobmanagers(&member.url).map_err(failed)?;
        managers.patience = Duration::ZERO;
        let health = managers.get::<Health>("/health");
        if health.is_ok_and(|health| health.leader != 0) {
            return Err(failed(format_args!(
                "could not create a new cluster: the old one has a leader, according to {}; let this JobManager join it \
                 with an empty folder",
                member.url
            )));
        }
    }
    Ok(())
}
