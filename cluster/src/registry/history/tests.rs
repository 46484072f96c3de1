//! Requests that are repeated, share an id, or come from before the history.

use super::*;
use crate::registry::{HandoverChange, REQUESTS_VERSION};
use tidegate_actors::cluster_client::{
    CheckpointEntry, HandoverOptions, JobEnd, JobOrder, JobSpec, OrderAction, OrderAnswer,
};

const SAVE: OrderAction = OrderAction::Savepoint { folder: None };
const STOP: OrderAction = OrderAction::Stop { folder: None, drain: false };

/// A cluster state with the job `a`, whose first run has begun.
struct Scene(ClusterState);

impl Scene {
    fn new(version: u32) -> Self {
        let mut scene = Scene(ClusterState::default());
        let spec = JobSpec {
            folder: "/work".to_owned(),
            artifact: "old".to_owned(),
            ..JobSpec::default()
        };
        scene.apply(Command::Upgrade { version });
        scene.apply(Command::Submit { job: "a".to_owned(), spec, at: 1 });
        scene.begin();
        scene
    }

    fn apply(&mut self, command: Command) {
        // Each command goes through the Raft log.
        let stored = serde_json::to_string(&command).unwrap();
        self.0.apply(serde_json::from_str(&stored).unwrap()).unwrap();
    }

    fn job(&self) -> &JobRecord {
        &self.0.jobs["a"]
    }

    fn begin(&mut self) {
        let (job, master, run) = ("a".to_owned(), "tm".to_owned(), self.job().next_run());
        self.apply(Command::Begin {
            job,
            run,
            master,
            workers: Vec::new(),
            loss: None,
            region: None,
            at: 2,
        });
        self.report(Vec::new(), None);
    }

    fn report(&mut self, answers: Vec<OrderAnswer>, restart: Option<JobRestart>) {
        self.apply(Command::Report {
            job: "a".to_owned(),
            run: self.job().run,
            status: JobStatus::Running,
            attempt: 1,
            checkpoints: true,
            address: None,
            call: None,
            answers,
            restart,
            at: 3,
        });
    }

    fn restart(&mut self, at: i64) {
        let reason = "it has failed".to_owned();
        self.report(
            Vec::new(),
            Some(JobRestart { run: self.job().run, attempt: 1, at, reason, operator: None }),
        );
    }

    fn complete(&mut self, id: u64) {
        let checkpoint =
            CheckpointEntry { run: self.job().run, id, location: String::new(), created: 0 };
        self.apply(Command::Complete { job: "a".to_owned(), checkpoint });
    }

    fn request(
        &mut self,
        kind: HistoryKind,
        id: &str,
        digest: &str,
        command: Command,
    ) -> Result<(), Refused> {
        let mut request =
            Request { digest: digest.to_owned(), ..Request::new(kind, "token ci", 5) };
        request.entry.id = Some(id.to_owned());
        let (request, command) = (Box::new(request), Box::new(command));
        self.0.apply(Command::Request { jobs: vec!["a".to_owned()], request, command })
    }

    fn order(&mut self, kind: HistoryKind, id: &str, action: OrderAction) -> Result<(), Refused> {
        let digest = format!("{action:?}");
        self.request(kind, id, &digest, order(id, action))
    }

    fn answer(&mut self, id: &str, result: &str) {
        let answer =
            OrderAnswer { id: id.to_owned(), result: Ok(result.to_owned()), bytes: Some(9) };
        self.report(vec![answer], None);
    }

    fn replace(&mut self, id: &str) {
        let spec = Box::new(JobSpec { artifact: id.to_owned(), ..self.job().spec.clone() });
        let change = HandoverChange::Replace {
            id: id.to_owned(),
            spec,
            options: HandoverOptions::default(),
        };
        let command =
            Command::Handover { job: "a".to_owned(), change, at: 6, notices: String::new() };
        self.request(HistoryKind::Upgrade, id, id, command).unwrap();
    }

    fn entries(&self) -> Vec<(HistoryKind, HistoryStatus)> {
        self.job().history_entries("a").iter().map(|entry| (entry.kind, entry.status)).collect()
    }

    fn savepoints(&self) -> Vec<String> {
        self.job().kept_savepoints().into_iter().map(|savepoint| savepoint.location).collect()
    }
}

fn order(id: &str, action: OrderAction) -> Command {
    Command::Order { job: "a".to_owned(), order: JobOrder { id: id.to_owned(), action }, at: 5 }
}

#[test]
fn an_id_and_its_savepoint_outlast_the_list_of_orders() {
    let mut scene = Scene::new(REQUESTS_VERSION);
    scene.order(HistoryKind::Savepoint, "first", SAVE).unwrap();
    scene.answer("first", "state/savepoint-1");
    for id in (0..2 * MAX_ENTRIES).map(|number| number.to_string()) {
        scene.order(HistoryKind::Checkpoint, &id, OrderAction::Checkpoint).unwrap();
        scene.answer(&id, "7");
    }
    assert_eq!(scene.savepoints(), ["/work/state/savepoint-1"]);
    assert_eq!(scene.entries().len(), 2 + MAX_ROUTINE_ENTRIES);

    let before = scene.0.clone();
    assert_eq!(scene.order(HistoryKind::Savepoint, "first", SAVE), Ok(()));
    assert_eq!(
        scene.order(HistoryKind::Stop, "first", STOP),
        Err(Refused::UsedId("first".to_owned()))
    );
    assert_eq!(scene.0, before);
}

#[test]
fn the_history_is_bounded_and_keeps_its_submission() {
    let mut scene = Scene::new(REQUESTS_VERSION);
    for id in (0..2 * MAX_ENTRIES).map(|number| number.to_string()) {
        scene.order(HistoryKind::Savepoint, &id, SAVE).unwrap();
        scene.answer(&id, &id);
    }
    assert_eq!(scene.entries().len(), MAX_ENTRIES);
    assert_eq!(scene.entries()[0], (HistoryKind::Submission, HistoryStatus::Done));
    assert_eq!(scene.savepoints().len(), 2 * MAX_ENTRIES);
}

#[test]
fn a_job_of_the_previous_version_begins_with_what_its_record_has() {
    let mut scene = Scene::new(REQUESTS_VERSION - 1);
    scene.apply(order("first", SAVE));
    scene.answer("first", "/savepoint-1");
    scene.restart(4);
    assert_eq!(scene.job().history, None, "an older JobManager has none");

    let entries = scene.entries();
    assert_eq!(entries[1], (HistoryKind::Restart, HistoryStatus::Failed));
    scene.apply(Command::Upgrade { version: REQUESTS_VERSION });
    assert!(scene.job().history.is_some());
    assert_eq!((scene.entries(), scene.savepoints()), (entries, vec!["/savepoint-1".to_owned()]));

    let stored = serde_json::to_string(&scene.0).unwrap();
    assert_eq!(serde_json::from_str::<ClusterState>(&stored).unwrap(), scene.0);
}

#[test]
fn a_job_does_not_resume_from_a_savepoint_that_was_deleted() {
    let mut scene = Scene::new(REQUESTS_VERSION);
    scene.order(HistoryKind::Stop, "stop", STOP).unwrap();
    scene.answer("stop", "state/savepoint-1");
    let end = Box::new(JobEnd::without_result(JobStatus::Finished, None));
    scene.apply(Command::End { job: "a".to_owned(), run: 1, end, at: 9 });
    assert_eq!(
        scene.entries()[1..],
        [HistoryKind::Stop, HistoryKind::End].map(|kind| (kind, HistoryStatus::Done))
    );
    assert!(scene.job().resume_location().is_ok());

    scene.apply(Command::RecordDisposal {
        job: "a".to_owned(),
        location: "/work/state/savepoint-1".to_owned(),
    });
    assert!(scene.savepoints().is_empty());
    assert!(scene.job().resume_location().is_err());
}

#[test]
fn a_program_replaces_one_that_keeps_restarting_and_goes_back_if_it_fails_too() {
    let mut scene = Scene::new(REQUESTS_VERSION);
    scene.complete(4);
    scene.restart(10);
    assert!(!scene.job().keeps_restarting(11));
    scene.restart(12);
    assert!(scene.job().keeps_restarting(13) && !scene.job().keeps_restarting(3_600_000));

    scene.replace("wrong");
    let checkpoint = CheckpointEntry { run: 1, id: 5, location: String::new(), created: 0 };
    let late = Command::Complete { job: "a".to_owned(), checkpoint };
    assert_eq!(scene.0.apply(late), Err(Refused::OtherRun(1)), "the old run is fenced at once");
    scene.begin();
    scene.restart(14);
    assert_eq!(scene.job().spec.artifact, "old");
    assert!(matches!(scene.job().handover_status("wrong"), Some(HandoverStatus::Failed(_))));

    scene.begin();
    assert!(scene.job().keeps_restarting(15), "although the old program runs for a moment");
    scene.replace("right");
    scene.begin();
    assert_eq!(scene.job().handovers.resume_at, Some(4));
    scene.complete(4);
    assert_eq!(scene.entries().last(), Some(&(HistoryKind::Upgrade, HistoryStatus::Running)));
    scene.complete(5);
    assert_eq!(scene.entries().last(), Some(&(HistoryKind::Upgrade, HistoryStatus::Done)));
    assert_eq!(
        scene.job().versions().map(|spec| &*spec.artifact).collect::<Vec<_>>(),
        ["right", "old"]
    );
}
