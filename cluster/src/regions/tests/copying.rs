//! Orders to copy checkpoints, and to delete folders.

use super::*;

#[test]
fn the_first_copy_is_ordered_immediately_and_later_ones_once_in_each_interval() {
    let mut leader = Leader::with_job();
    leader.submit("b", None, None);
    leader.checkpoint("b", 7);
    assert_eq!((leader.fetched("east"), leader.fetched("west")), (vec![], vec![7]));
    let order = leader.exchange("west", &[]).0.remove(0);
    assert_eq!((&*order.storage, &*order.folder), ("/west", "b"));
    let entry = leader.entry("b", "west", 7);
    leader.checkpoint("b", 8);
    leader.checkpoint("b", 9);
    assert_eq!(leader.end_order("west", CopyEnd::Copied(entry)), []);
    leader.now += 59_000;
    assert_eq!(leader.fetched("west"), [0; 0]);
    assert_eq!(leader.status().jobs[1].text, "a loss would repeat 59 s");
    leader.now += 1000;
    assert_eq!(leader.fetched("west"), [9], "job a has no newer checkpoint");
}

#[test]
fn a_standby_that_returns_gets_a_new_copy_immediately() {
    let mut leader = Leader::with_job();
    leader.checkpoint("a", 2);
    for seconds in [5, 0] {
        leader.now += 5000;
        leader.silence("west", seconds);
        leader.decide();
    }
    assert_eq!(leader.fetched("west"), [2]);
}

#[test]
fn a_failed_copy_is_shown_and_retried_after_a_growing_delay() {
    let mut leader = Leader::with_job();
    leader.checkpoint("a", 2);
    leader.now += 60_000;
    for delay in [1, 2, 4, 8, 16, 32, 60, 60] {
        leader.end_order("west", CopyEnd::Failed("the disk is full".to_owned()));
        leader.now += delay * 1000 - 1;
        assert_eq!(leader.fetched("west"), [0; 0]);
        leader.now += 1;
    }
    let job = leader.status().jobs.remove(0);
    assert_eq!(job.copy_checkpoint, Some(1), "the last whole copy stays");
    assert!(job.text.ends_with("its last copy failed: the disk is full"));
    assert_eq!(leader.copies.stats["west"].failures, 8);
}

#[test]
fn sixteen_copies_run_at_a_time_and_share_the_rate() {
    let mut leader = Leader::with_job();
    leader.settings.replication_rate = Some(1600);
    for job in (0..20).map(|number| format!("job{number}")) {
        leader.submit(&job, None, None);
        leader.checkpoint(&job, 1);
    }
    let (orders, _) = leader.exchange("west", &[]);
    let rates = orders.iter().map(|order| match &order.task {
        CopyTask::Fetch(task) => task.rate,
        CopyTask::Delete { .. } => None,
    });
    assert_eq!(rates.collect::<Vec<_>>(), [Some(100); 16]);
}

#[test]
fn a_copy_from_before_a_move_is_not_recorded() {
    let mut leader = Leader::with_job();
    let late = Command::RecordCopy {
        job: "a".to_owned(),
        epoch: 0,
        region: "eu".to_owned(),
        checkpoint: leader.entry("a", "eu", 1),
    };
    leader.silence("east", 5);
    leader.decide();
    assert_eq!(leader.cluster_state.apply(late), Err(Refused::Outdated("a".to_owned())));
}

#[test]
fn the_folders_of_an_earlier_epoch_are_deleted_when_the_job_needs_them_no_longer() {
    let mut leader = Leader::with_job();
    leader.silence("east", 5);
    leader.decide();
    leader.now += 3_600_000;
    assert_eq!(leader.exchange("west", &[]).0, [], "it resumes from there");
    leader.checkpoint("a", 2);
    leader.silence("east", 0);
    leader.decide();
    for (region, only_copies) in [("west", true), ("east", false)] {
        let order = leader.exchange(region, &[]).0.remove(0);
        assert_eq!((&*order.folder, order.task), ("a", CopyTask::Delete { only_copies }));
        assert_eq!(leader.end_order(region, CopyEnd::Deleted), []);
    }
    assert_eq!(leader.cluster_state.regions.leftovers, []);
}

#[test]
fn the_copies_of_a_job_that_has_ended_are_deleted_after_their_time() {
    let mut leader = Leader::with_job();
    leader.apply(Command::End {
        job: "a".to_owned(),
        run: 1,
        end: Box::new(JobEnd::without_result(JobStatus::Canceled, None)),
        at: leader.now,
    });
    leader.now += 3_599_999;
    assert_eq!(leader.exchange("west", &[]).0, []);
    leader.now += 1;
    assert_eq!(leader.exchange("west", &[]).0.len(), 1);
    assert_eq!(leader.exchange("east", &[]).0, [], "its own checkpoints stay");
}

#[test]
fn an_upgrade_makes_a_copy_due_and_no_copy_outlives_two_programs() {
    let mut leader = Leader::with_job();
    let upgrade = |leader: &mut Leader, checkpoint| {
        leader.checkpoint("a", checkpoint);
        let job = leader.cluster_state.jobs.get_mut("a").expect("it runs");
        job.placement.upgrade_after(checkpoint);
        leader.checkpoint("a", checkpoint + 1);
    };

    upgrade(&mut leader, 2);
    assert_eq!(leader.fetched("west"), [3]);
    assert_eq!(leader.status().jobs[0].obstacle, None);

    upgrade(&mut leader, 4);
    assert_eq!(leader.status().jobs[0].text, "can't move: west has no copy of its checkpoints");

    let entry = leader.entry("a", "west", 3);
    leader.end_order("west", CopyEnd::Copied(entry));
    assert_eq!(leader.status().jobs[0].obstacle, None);
    assert_eq!(leader.fetched("west"), [5]);
}
