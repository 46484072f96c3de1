//! Jobs whose output waits for its copy.

use super::*;
use tidegate_actors::ledger::Recording::{self, Recorded, TakenOver, Unknown};

const TIMEOUT_MS: u64 = 10_000;

/// Returns a leader whose job has the copied checkpoint 1, and waits for the copy of checkpoint 2.
fn waiting(standby_timeout_ms: Option<u64>) -> Leader {
    let mut leader = Leader::with_job();
    leader.protect("a", standby_timeout_ms);
    leader.checkpoint("a", 2);
    leader.decide();
    leader
}

/// Returns such a leader after checkpoint 2 was released without its copy.
fn unprotected() -> Leader {
    let mut leader = waiting(Some(TIMEOUT_MS));
    leader.decide_after(TIMEOUT_MS);
    leader.checkpoint("a", 2);
    leader
}

impl Leader {
    fn answer(&self, checkpoint: u64) -> Option<Recording> {
        self.cluster_state.answer_for("a", self.cluster_state.jobs["a"].run, checkpoint)
    }

    fn decide_after(&mut self, millis: u64) {
        self.now += millis as i64;
        self.decide();
    }

    /// Loses the first region. If the job fails over, its new master reports.
    fn lose_east(&mut self) -> Plan {
        self.silence("east", 5);
        let plan = self.decide();
        self.apply(self.report("a"));
        self.decide();
        plan
    }
}

#[test]
fn each_checkpoint_is_copied_immediately_and_released_by_its_copy() {
    let mut leader = waiting(None);
    assert_eq!((leader.answer(1), leader.answer(2)), (Some(Recorded), None));

    for _ in 0..4 {
        assert_eq!(leader.fetched("west"), [2], "without a back-off");
        leader.end_order("west", CopyEnd::Failed("the disk is full".to_owned()));
        leader.now += 1000;
    }
    assert!(leader.status().jobs[0].text.starts_with("its output waits for a copy"));

    leader.end_order("west", CopyEnd::Copied(leader.entry("a", "west", 2)));
    assert_eq!(leader.answer(2), Some(Recorded));
    assert_eq!(leader.status().jobs[0].text, "a loss would repeat no output");
}

#[test]
fn the_copies_of_other_jobs_do_not_delay_it() {
    let mut leader = Leader::with_job();
    leader.protect("a", None);
    for job in (0..20).map(|number| format!("other-{number}")) {
        leader.submit(&job, None, None);
        leader.checkpoint(&job, 1);
    }
    assert_eq!(leader.fetched("west").len(), 16);

    leader.checkpoint("a", 2);
    assert!(leader.fetched("west").contains(&2));
}

#[test]
fn output_waits_for_the_timeout_and_not_for_ever_unless_the_job_says_so() {
    for (timeout, answer) in [(Some(TIMEOUT_MS), Some(Recorded)), (None, None)] {
        let mut leader = waiting(timeout);
        leader.silence("west", 5);
        leader.decide_after(TIMEOUT_MS - 1);
        assert_eq!(leader.answer(2), None);

        leader.decide_after(1);
        leader.checkpoint("a", 2);
        assert_eq!(leader.answer(2), answer);
        assert_eq!(leader.status().jobs[0].is_protected, Some(false));
    }
}

#[test]
fn the_protection_returns_although_checkpoints_are_faster_than_copies() {
    let mut leader = unprotected();
    leader.checkpoint("a", 3);
    leader.copy("a", "west", 2);
    leader.checkpoint("a", 4);
    assert_eq!((leader.answer(4), leader.status().jobs[0].is_protected), (None, Some(false)));

    leader.copy("a", "west", 4);
    assert_eq!(leader.status().jobs[0].is_protected, Some(true));
}

#[test]
fn a_suspension_that_a_copy_has_overtaken_is_rejected() {
    let mut leader = waiting(Some(TIMEOUT_MS));
    leader.now += TIMEOUT_MS as i64;
    let late = leader.plan().commands.remove(0);
    leader.copy("a", "west", 2);
    assert_eq!(leader.cluster_state.apply(late), Err(Refused::Outdated("a".to_owned())));
}

#[test]
fn a_timeout_releases_nothing_for_a_master_that_is_gone() {
    let mut leader = waiting(Some(1000));
    leader.decide_after(1000);
    assert_eq!(leader.answer(2), Some(Unknown));
    assert_eq!(leader.lose_east().moves.len(), 1);
}

#[test]
fn a_job_commits_without_copies_after_a_failover_to_the_last_region() {
    let mut leader = waiting(None);
    let (_, change) = leader.lose_east().moves.remove(0);
    assert!(change.text.ends_with("no committed output appears twice"), "{change:?}");
    assert!(!leader.cluster_state.jobs["a"].can_repeat_output());

    leader.checkpoint("a", 3);
    assert_eq!(leader.answer(3), Some(Recorded));
    assert_eq!(leader.cluster_state.answer_for("a", 1, 2), Some(TakenOver));
}

#[test]
fn a_third_region_keeps_a_job_protected_after_a_failover() {
    let mut leader = waiting(None);
    leader.contacts.regions.insert("eu".to_owned(), leader.contacts.regions["west"].clone());
    leader.lose_east();
    leader.checkpoint("a", 3);
    assert_eq!((leader.region_of("a"), leader.answer(3)), ("west", None));
}

#[test]
fn a_consent_to_repeats_ends_if_the_region_is_alive() {
    let mut leader = unprotected();
    assert_eq!(leader.switch(Switch::FailoverWithRepeats, "west"), Ok(()));
    assert!(leader.cluster_state.jobs["a"].can_fail_over_from(1));

    leader.checkpoint("a", 3);
    assert!(!leader.cluster_state.jobs["a"].can_fail_over_from(1));
}

#[test]
fn an_unprotected_job_fails_over_only_with_consent() {
    let mut leader = unprotected();
    assert!(leader.lose_east().waits["a"].contains("failover west --allow-repeats"));
    assert_eq!(leader.switch(Switch::Failover, "west"), Ok(()));
    assert_eq!(leader.decide().moves, []);

    assert_eq!(leader.switch(Switch::FailoverWithRepeats, "west"), Ok(()));
    let (_, change) = leader.decide().moves.remove(0);
    assert!(change.text.ends_with("checkpoint 2 may appear twice"), "{change:?}");
    let job = &leader.cluster_state.jobs["a"];
    assert!(job.can_repeat_output() && !job.can_fail_over_from(1), "the consent is used up");
}

#[test]
fn a_failover_that_a_release_has_overtaken_is_rejected() {
    let mut leader = waiting(Some(TIMEOUT_MS));
    leader.decide_after(TIMEOUT_MS);
    leader.silence("east", 5);
    let (_, change) = leader.plan().moves.remove(0);

    leader.checkpoint("a", 2);
    let late = leader.begin("a", "west", Some(change));
    assert_eq!(leader.cluster_state.apply(late), Err(Refused::Outdated("a".to_owned())));
}

#[test]
fn nothing_waits_for_a_copy_that_cannot_come() {
    // A master that restarts after the savepoint of a stop names only the job's folder.
    for location in ["/savepoints/savepoint-3", "/east/a"] {
        let mut leader = waiting(None);
        let checkpoint = CheckpointEntry { run: 1, id: 3, location: location.into(), created: 0 };
        leader.apply(Command::Complete { job: "a".to_owned(), checkpoint });
        assert_eq!(leader.answer(3), Some(Recorded));
    }

    let mut leader = waiting(Some(TIMEOUT_MS));
    let suspension = suspend_without_regions(&leader.cluster_state).next();
    leader.apply(suspension.expect("a leader without regions orders no copy"));
    leader.checkpoint("a", 2);
    assert_eq!(leader.answer(2), Some(Recorded));
}
