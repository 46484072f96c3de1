//! Finds jobs, and gives them orders.

use super::requests::request_with_id;
use crate::actor::Mailbox;
use crate::jobmanager::http::{Caller, Failure};
use crate::jobmanager::scheduler::{Scheduler, has_live_master};
use crate::jobmanager::state::Cluster;
use crate::registry::{ClusterState, Command, HistoryKind, JobRecord, Refused, Request};
use std::sync::Arc;
use tidegate_actors::checkpoint_storage::Location;
use tidegate_actors::cluster_client::{JobOrder, OrderAction};
use tidegate_actors::runner::random_id;
use tidegate_engine::clock::Clock;

/// The fewest characters of a shortened id, of a job or a TaskManager.
pub(super) const MIN_ID_CHARS: usize = 4;

/// The longest id of an order.
const MAX_ORDER_ID_BYTES: usize = 64;

/// The way to give orders to jobs. The scheduler knows whether a job has a master that can carry them out.
pub(crate) struct Orders {
    pub cluster: Arc<Cluster>,
    pub scheduler: Mailbox<Scheduler>,
}

/// Returns `true` for 32 hexadecimal digits.
pub(crate) fn is_id(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Rejects an invalid id of a new job or handover. That of a job is used in file names.
pub(crate) fn check_id(name: &str, id: &str) -> Result<(), Failure> {
    if is_id(id) {
        return Ok(());
    }
    Err(Failure::Invalid(format!("invalid {name} '{id}': expected 32 hexadecimal digits")))
}

/// Returns a copy of the job that [`locate`] finds.
pub(crate) fn find(cluster: &Cluster, id: &str) -> Result<(String, JobRecord), Failure> {
    cluster.replica.read(|state| locate(state, id).map(|(id, job)| (id.clone(), job.clone())))
}

/// Finds the job of a request, which may have an id. Fails if an earlier job of the same name has had that id, because the request
/// may then be a repetition, or be meant for this job.
pub(super) fn find_for_request(
    cluster: &Cluster,
    name: &str,
    kind: HistoryKind,
    request: Option<&str>,
) -> Result<(String, JobRecord), Failure> {
    let (id, record) = find(cluster, name)?;
    let is_new = |request: &&str| record.find_request(kind, request).is_none();
    let Some(request) = request.filter(|_| !id.starts_with(name)).filter(is_new) else {
        return Ok((id, record));
    };

    let earlier = cluster.replica.read(|state| {
        let mut namesakes = state.jobs.iter().filter(|(_, job)| job.spec.name == record.spec.name);
        namesakes.find_map(|(id, job)| job.find_request(kind, request).map(|_| id.clone()))
    });
    match earlier {
        None => Ok((id, record)),
        Some(earlier) => Err(Failure::Conflict(format!(
            "could not take the request: job {earlier} has had one with the id {request}, and '{name}' now means job {id}; name \
             the job by its id, or choose a new id"
        ))),
    }
}

type Job<'a> = (&'a String, &'a JobRecord);

/// Returns a job by its id, or by the first characters of it or its name if no other job has them.
pub(super) fn locate<'a>(state: &'a ClusterState, id: &str) -> Result<Job<'a>, Failure> {
    if let Some(job) = state.jobs.get_key_value(id) {
        return Ok(job);
    }

    let jobs = state.jobs.iter().filter(|(known, job)| match id {
        // If only one job runs, its id is not needed.
        "current" => job.end.is_none(),
        id => id.len() >= MIN_ID_CHARS && known.starts_with(id),
    });
    let found: Vec<_> = jobs.take(2).collect();
    if found.is_empty()
        && let Some(named) = find_by_name(state, id)
    {
        return named;
    }

    let missing = match (id, &found[..]) {
        (_, [job]) => return Ok(*job),
        ("current", []) => "no job runs".to_owned(),
        ("current", _) => "several jobs run: name one by its id".to_owned(),
        (id, []) if id.len() < MIN_ID_CHARS => {
            format!("'{id}' is too short for a job's id: give {MIN_ID_CHARS} characters or more")
        }
        (id, []) => format!("job {id} not found"),
        (id, _) => format!("the ids of several jobs begin with {id}: give more of it"),
    };
    let hint = "`tidegate list --all` lists the jobs";
    Err(Failure::Missing(format!("{missing}; {hint}")))
}

/// Returns the job with a name, if there is any. If none of that name runs, it is the one that has ended last.
fn find_by_name<'a>(state: &'a ClusterState, name: &str) -> Option<Result<Job<'a>, Failure>> {
    let mut named: Vec<_> = state.jobs.iter().filter(|(_, job)| job.spec.name == name).collect();
    if named.iter().any(|(_, job)| job.end.is_none()) {
        named.retain(|(_, job)| job.end.is_none());
    } else {
        named = Vec::from_iter(named.into_iter().max_by_key(|(_, job)| job.ended));
    }

    match named[..] {
        [] => None,
        [job] => Some(Ok(job)),
        _ => Some(Err(Failure::Missing(format!(
            "several jobs are named '{name}': give the id of one; `tidegate list --all` lists the jobs"
        )))),
    }
}

/// Records an order to a job, and returns the order's id. A repeated order has no second effect, and another one with the same id
/// fails. The history leaves out the cluster's own orders, which have no `caller`.
///
/// Only a master can carry out orders, except for `Cancel`: the scheduler cancels jobs that wait without one.
pub(crate) async fn give_order(
    Orders { cluster, scheduler }: &Orders,
    job: &str,
    id: Option<String>,
    mut action: OrderAction,
    caller: Option<&Caller>,
) -> Result<String, Failure> {
    resolve_folder(&mut action)?;
    let (job, record) = find_for_request(cluster, job, HistoryKind::Checkpoint, id.as_deref())?;
    let id = id.unwrap_or_else(random_id);
    let request = caller.map(|caller| describe(&action, caller, &id));
    match record.orders.iter().find(|known| known.order.id == id) {
        Some(known) if known.order.action != action => return Err(Refused::UsedId(id).into()),
        Some(_) => return Ok(id),
        None if request.as_ref().map_or(Ok(false), |request| record.has_request(request))? => {
            return Ok(id);
        }
        None => {}
    }

    if id.len() > MAX_ORDER_ID_BYTES {
        let reason = format!("the id of an order has {MAX_ORDER_ID_BYTES} characters at most");
        return Err(Failure::Invalid(reason));
    }
    if let Some(reason) = &record.waits
        && action != OrderAction::Cancel
        && !has_live_master(&scheduler.sessions().await?, &job, &record)
    {
        return Err(Failure::Invalid(format!("the job does not run now: {reason}")));
    }

    tracing::debug!(job, run = record.run, order = id, ?action, "recording an order");
    let order = JobOrder { id: id.clone(), action };
    let command = Command::Order { job: job.clone(), order, at: Clock::System.now().0 };
    match request {
        Some(request) => cluster.carry_out(vec![job], request, command).await?,
        None => cluster.change(command).await?,
    }
    Ok(id)
}

fn describe(action: &OrderAction, caller: &Caller, id: &str) -> Request {
    let (kind, detail) = match action {
        OrderAction::Cancel => (HistoryKind::Cancellation, ""),
        OrderAction::Checkpoint => (HistoryKind::Checkpoint, ""),
        OrderAction::Savepoint { .. } => (HistoryKind::Savepoint, ""),
        OrderAction::Stop { drain: false, .. } => (HistoryKind::Stop, ""),
        OrderAction::Stop { drain: true, .. } => {
            (HistoryKind::Stop, "after all windows have fired")
        }
    };
    request_with_id(kind, caller, id, action).with_detail(detail.to_owned())
}

/// Rejects or rewrites the URL of a savepoint. The job's program may be an older one, which treats it as a local folder.
fn resolve_folder(action: &mut OrderAction) -> Result<(), Failure> {
    if let OrderAction::Savepoint { folder: Some(folder) }
    | OrderAction::Stop { folder: Some(folder), .. } = action
    {
        let location = Location::parse(folder.as_ref())
            .map_err(|error| Failure::Invalid(error.to_string()))?;
        *folder = match location {
            Location::Bucket(url) => url,
            Location::Local(path) => path.to_string_lossy().into_owned(),
        };
    }
    Ok(())
}

/// Takes a checkpoint, so that no work is repeated after the restart.
pub(super) async fn take_checkpoint(orders: &Orders, id: &str) -> Result<(), Failure> {
    let order = give_order(orders, id, None, OrderAction::Checkpoint, None).await?;
    let taken = wait_for(&orders.cluster, id, |record| {
        let asked = record.orders.iter().find(|known| known.order.id == order);
        let ended = record.end.as_ref().map(|_| Err("the job has ended".to_owned()));
        asked.and_then(|known| known.answer.clone()).or(ended)
    })
    .await?;

    taken.map(drop).map_err(|reason| {
        Failure::Invalid(format!("the job can't be restarted without a checkpoint: {reason}"))
    })
}

/// Calls `result` with a job after each change of the cluster state, until it returns a value.
pub(super) async fn wait_for<T>(
    cluster: &Cluster,
    id: &str,
    result: impl Fn(&JobRecord) -> Option<T>,
) -> Result<T, Failure> {
    let mut changes = cluster.replica.changes();
    loop {
        changes.borrow_and_update();
        if let Some(result) = result(&find(cluster, id)?.1) {
            return Ok(result);
        }
        changes.changed().await.map_err(|_| {
            Failure::Invalid("could not change the job: this JobManager is stopping".to_owned())
        })?;
    }
}
