//! Losses of regions, planned moves, and the way back.

use super::*;

#[test]
fn a_job_fails_over_from_its_copy_and_its_event_says_what_is_repeated() {
    let mut leader = Leader::with_job();
    (2..=4).for_each(|id| leader.checkpoint("a", id));
    leader.now += 7400;
    leader.silence("east", 4);
    assert_eq!(leader.decide(), Plan::default(), "a short cut moves nothing");
    leader.now += 1000;
    leader.silence("east", 5);
    let (_, change) = leader.decide().moves.remove(0);
    let expected = "region east was lost; the job resumes in west from checkpoint 1, and repeats 3.4 s of work; the output of \
                    checkpoints 2 to 4 may appear twice";
    assert_eq!(change.text, expected);
    let job = &leader.cluster_state.jobs["a"];
    let from = job.placement.restore_from.as_ref().expect("the copy");
    assert_eq!(from.location, "/west/a/chk-1");
    assert_eq!((job.newest_checkpoint(), job.highest_checkpoint()), (1, 4));
    assert_eq!((job.placement.epoch, job.quick_losses), (1, 0));
    let status = leader.status();
    assert!(status.is_failover_active);
    assert_eq!((status.healthy_regions, status.total_regions), (2, 3));
    // The region that returns takes nothing back.
    leader.silence("east", 0);
    leader.decide();
    assert_eq!((leader.region_of("a"), leader.view().active()), ("west", "west"));
    assert_eq!(leader.decide(), Plan::default());
}

#[test]
fn a_new_leader_moves_nothing_before_all_have_had_the_time_to_report() {
    let mut leader = Leader::with_job();
    leader.contacts.has_all_reports = false;
    leader.silence("east", 60);
    assert_eq!(leader.decide(), Plan::default());
}

#[test]
fn an_older_record_gets_no_command_about_regions() {
    let mut leader = Leader::without_reports();
    leader.cluster_state.version = 3;
    leader.silence("east", 0);
    assert_eq!(leader.decide(), Plan::default());
}

#[test]
fn each_job_that_cannot_move_waits_with_its_own_reason() {
    let mut leader = Leader::with_job();
    leader.submit("bound", None, Some("sink 'totals' writes files"));
    for job in ["large", "new", "old"] {
        leader.submit(job, None, None);
        leader.checkpoint(job, 1);
    }
    leader.copy("large", "west", 1);
    let jobs = &mut leader.cluster_state.jobs;
    jobs.get_mut("large").expect("it runs").spec.slots = 4;
    jobs.get_mut("old").expect("it runs").placement.traits = Some(JobTraits::default());
    let summary = "west can take over 1 of 5 jobs; it lacks 2 slots";
    assert_eq!(leader.status().summary, summary);
    leader.silence("east", 5);
    let plan = leader.decide();
    let reasons: Vec<&str> = plan.waits.values().map(String::as_str).collect();
    let expected = [
        "its sink 'totals' writes files of east",
        "it needs 4 slots, and 3 are free in west",
        "west has no copy of its checkpoints",
        "its program is too old for copies; build job old anew",
    ];
    assert_eq!(reasons, expected.map(|reason| format!("region east is lost, and {reason}")));
    assert_eq!(leader.region_of("a"), "west");
    assert_eq!(leader.status().summary, "east is lost; 4 jobs wait");
}

#[test]
fn without_auto_failover_jobs_wait_for_an_order() {
    let mut leader = Leader::with_job();
    leader.settings.auto_failover = false;
    leader.silence("east", 5);
    assert!(leader.decide().waits["a"].contains("`tidegate region failover west`"));
    assert_eq!(leader.view().active(), "east");
    assert_eq!(leader.switch(Switch::Failover, "west"), Ok(()));
    assert!(leader.decide().moves[0].1.is_failover);
}

#[test]
fn a_planned_move_starts_from_the_newest_checkpoint_only() {
    let mut leader = Leader::with_job();
    assert_eq!(leader.switch(Switch::Failover, "west"), Ok(()));
    assert!(leader.decide().moves.is_empty(), "it orders a checkpoint");
    leader.apply(leader.report("a"));
    let (_, change) = leader.plan().moves.remove(0);
    leader.checkpoint("a", 2);
    let late = leader.begin("a", "west", Some(change));
    let before = leader.cluster_state.clone();
    assert_eq!(leader.cluster_state.apply(late), Err(Refused::Outdated("a".to_owned())));
    assert_eq!(leader.cluster_state, before);
    leader.copy("a", "west", 2);
    let (_, change) = leader.decide().moves.remove(0);
    assert_eq!((change.is_failover, change.checkpoint), (false, 2));
    // Until its first checkpoint there, the job could go back to the original.
    leader.silence("west", 5);
    leader.decide();
    let from = leader.cluster_state.jobs["a"].placement.restore_from.clone();
    assert_eq!(from.expect("the original").location, "/east/a/chk-2");
}

#[test]
fn after_two_late_copies_a_move_holds_checkpoints_back_for_a_limited_time() {
    let mut leader = Leader::with_job();
    assert_eq!(leader.switch(Switch::Failover, "west"), Ok(()));
    leader.decide();
    leader.apply(leader.report("a"));
    leader.checkpoint("a", 2);
    for id in 2..=3 {
        assert!(leader.decide().held.is_empty());
        leader.checkpoint("a", id + 1);
        leader.copy("a", "west", id);
    }
    assert!(leader.decide().held.contains("a"));
    leader.now += 30_000;
    let plan = leader.decide();
    assert!(plan.held.is_empty() && plan.overtaken.contains("a"));
}

#[test]
fn a_job_stays_if_its_target_is_lost() {
    let mut leader = Leader::with_job();
    assert_eq!(leader.switch(Switch::Failover, "west"), Ok(()));
    leader.silence("west", 5);
    leader.decide();
    assert_eq!(leader.cluster_state.jobs["a"].placement.target, None);
    assert_eq!((leader.region_of("a"), leader.view().active()), ("east", "east"));
}

#[test]
fn orders_that_cannot_be_carried_out_are_rejected_with_the_reason() {
    let mut leader = Leader::with_job();
    let mut reason = |switch, region| leader.switch(switch, region).expect_err(region);
    assert_eq!(reason(Switch::Failover, "east"), "east is the active region already");
    assert!(reason(Switch::FailBack, "eu").starts_with("eu has no TaskManager"));
}

#[test]
fn jobs_go_back_only_to_a_region_that_has_answered_for_the_timeout() {
    for is_automatic in [false, true] {
        let mut leader = Leader::with_job();
        leader.settings.auto_fail_back = is_automatic;
        for seconds in [5, 0, 5, 0] {
            leader.now += 200_000;
            leader.silence("east", seconds);
            leader.decide();
        }
        leader.now += 299_000;
        let early = leader.switch(Switch::FailBack, "east").expect_err("too early");
        assert!(early.starts_with("east has answered for 299 s"), "{early}");
        assert_eq!(leader.decide(), Plan::default());
        leader.now += 1000;
        leader.decide();
        assert_eq!(leader.view().active() == "east", is_automatic);
        assert_eq!(leader.switch(Switch::FailBack, "east"), Ok(()));
        assert_eq!(leader.status().jobs[0].text, "moves to east");
    }
}

#[test]
fn a_region_that_a_user_has_chosen_is_not_left_automatically() {
    let mut leader = Leader::with_job();
    leader.settings.auto_fail_back = true;
    assert_eq!(leader.switch(Switch::Failover, "west"), Ok(()));
    leader.now += 600_000;
    leader.decide();
    assert_eq!(leader.view().active(), "west");
}

#[test]
fn the_jobs_that_name_a_region_return_there_without_the_others() {
    let mut leader = Leader::with_job();
    leader.submit("b", Some("west"), None);
    leader.checkpoint("b", 1);
    leader.copy("b", "east", 1);
    for seconds in [5, 0] {
        leader.silence("west", seconds);
        leader.decide();
    }
    assert_eq!(leader.region_of("b"), "east");
    leader.now += 300_000;
    assert_eq!(leader.switch(Switch::FailBack, "west"), Ok(()));
    let status = leader.status();
    assert_eq!((&*status.active_region, &*status.summary), ("east", "1 job moves to west"));
}

#[test]
fn a_region_is_excluded_after_the_timeout_until_it_answers() {
    let mut leader = Leader::with_job();
    for region in ["east", "eu"] {
        for (seconds, is_excluded) in [(299, false), (300, true), (0, false)] {
            leader.silence(region, seconds);
            leader.decide();
            assert_eq!(leader.cluster_state.regions.is_excluded(region), is_excluded);
        }
    }
}
