//! Tests of single rules of exactly-once output: what a takeover refuses, and that an old run is fenced.

use super::simulation::{Disk, Process, World, simulate};
use crate::kafka::sink::committable::{About, Committable, Owner};
use crate::kafka::sink::committer::Committer;
use crate::kafka::sink::protocol::Marker;
use crate::kafka::sink::record::KafkaRecord;
use crate::kafka::sink::takeover::Takeover;
use std::cell::Cell;
use std::rc::Rc;
use tidegate_engine::error::ErrorKind;

fn calm_world() -> Rc<World> {
    let world = simulate(7);
    world.calm.set(true);
    world
}

fn process(world: &Rc<World>) -> Rc<Process> {
    let number = world.youngest.get() + 1;
    world.youngest.set(number);
    Rc::new(Process { world: world.clone(), number, dies_in: Cell::new(u32::MAX) })
}

fn committable(slot: u32, checkpoint: u64, owner: u64) -> Committable {
    let mut bytes = Committable::buffer();
    let mut record = KafkaRecord::default();
    record.key().extend(99u32.to_le_bytes());
    record.value().extend(1u32.to_le_bytes());
    record.write(&mut bytes);
    let about = About { slot, checkpoint, owner: Owner(owner), records: 1 };
    Committable::decode(Committable::close(bytes, about, &[])).unwrap()
}

#[test]
fn a_restart_from_an_older_checkpoint_is_refused_unless_allowed() {
    let world = calm_world();
    let newest = world.latest.borrow().as_ref().unwrap().id;
    let older = || Takeover::new(Owner(1000), 2, Some(newest - 1), Vec::new());
    let error = older().run(&process(&world), &Disk::default()).unwrap_err();
    assert!(error.message().contains("would be there twice"), "{error}");
    older().allow_reemit(true).run(&process(&world), &Disk::default()).unwrap();
    assert_eq!(world.kafka.borrow().markers[&0].checkpoint, newest - 1);
}

/// The newer checkpoint holds output that is in Kafka already, but the marker is older than that.
#[test]
fn after_a_restart_from_an_older_checkpoint_the_newer_one_is_refused() {
    let world = calm_world();
    let newest = world.latest.borrow().as_ref().unwrap().id;
    let old = process(&world);
    Takeover::new(Owner(50), 2, Some(newest), Vec::new()).run(&old, &Disk::default()).unwrap();
    let output = committable(0, newest + 1, 50);
    Committer::new(old, 0, Owner(50))
        .commit(std::slice::from_ref(&output), &Disk::default())
        .unwrap();
    Takeover::new(Owner(51), 2, Some(newest), Vec::new())
        .allow_reemit(true)
        .run(&process(&world), &Disk::default())
        .unwrap();
    let error = Takeover::new(Owner(52), 2, Some(newest + 1), vec![output])
        .run(&process(&world), &Disk::default())
        .unwrap_err();
    assert!(error.message().contains("taken over from since"), "{error}");
}

/// An older run may commit at any moment of a takeover. Then the takeover fails with a temporary error, and the
/// next attempt succeeds.
#[test]
fn a_takeover_succeeds_after_a_restart_if_an_older_run_commits_during_it() {
    let mut again = 0;
    for (moment, reemits) in (0..24).flat_map(|moment| [(moment, false), (moment, true)]) {
        let world = calm_world();
        let newest = world.latest.borrow().as_ref().unwrap().id;
        let (old, new) = (process(&world), process(&world));
        Takeover::new(Owner(50), 2, Some(newest), Vec::new()).run(&old, &Disk::default()).unwrap();
        let commits = move |_| {
            let mut old = Committer::new(old, 1, Owner(50));
            drop(old.commit(&[committable(1, newest + 1, 50)], &Disk::default()));
        };
        *world.interruption.borrow_mut() = Some((moment, Box::new(commits)));
        let takes_over = |restored| {
            let takeover = Takeover::new(Owner(51), 2, Some(restored), Vec::new());
            let takeover = takeover.allow_reemit(reemits);
            takeover.run(&new, &Disk::default())
        };
        let Err(error) = takes_over(newest) else {
            continue;
        };
        assert!(!reemits, "it may pass over what was committed: {error}");
        let stale = error.message().contains("would be there twice");
        assert!(error.kind() == ErrorKind::External || stale, "at moment {moment}: {error}");
        again += u32::from(!stale);
        takes_over(newest + 1).unwrap();
    }
    assert!(again > 0, "some commits interrupt the takeover");
}

/// Happens if a user forgets to restore the checkpoint.
#[test]
fn a_start_without_a_checkpoint_over_committed_output_is_refused_unless_allowed() {
    let world = calm_world();
    let newest = world.latest.borrow().as_ref().unwrap().id;
    let scratch = || Takeover::new(Owner(1000), 2, None, Vec::new());
    let error = scratch().run(&process(&world), &Disk::default()).unwrap_err();
    let words = format!("up to checkpoint {newest} is in Kafka already");
    assert!(error.message().contains(&words), "{error}");
    let allowed = scratch().allow_reemit(true);
    allowed.run(&process(&world), &Disk::default()).unwrap();
    let marker = world.kafka.borrow().markers[&0].clone();
    assert_eq!((marker.checkpoint, marker.owner), (0, Owner(1000)));
    // An attempt that ended before its first checkpoint has committed nothing, so the next one may start.
    let again = Takeover::new(Owner(1001), 2, None, Vec::new());
    again.run(&process(&world), &Disk::default()).unwrap();
}

#[test]
fn output_of_a_fenced_run_is_refused() {
    let world = calm_world();
    let newest = world.latest.borrow().as_ref().unwrap().id;
    let strange = vec![committable(0, newest + 1, 12345)];
    let takeover = Takeover::new(Owner(1000), 2, Some(newest + 1), strange.clone());
    let error = takeover.run(&process(&world), &Disk::default()).unwrap_err();
    assert!(error.message().contains("taken over from since"), "{error}");
    world.kafka.borrow_mut().markers.clear();
    let takeover = Takeover::new(Owner(1000), 2, Some(newest + 1), strange);
    let error = takeover.run(&process(&world), &Disk::default()).unwrap_err();
    assert!(error.message().contains("progress topic knows nothing"), "{error}");
    takeover.allow_reemit(true).run(&process(&world), &Disk::default()).unwrap();
    assert_eq!(world.kafka.borrow().log.last(), Some(&(99, 1)));
}

#[test]
fn a_run_that_trusts_its_last_marker_is_fenced_and_fences_nobody() {
    let world = calm_world();
    let newest = world.latest.borrow().as_ref().unwrap().id;
    let start = |owner, restored| {
        let process = process(&world);
        let takeover = Takeover::new(Owner(owner), 1, Some(restored), Vec::new());
        takeover.run(&process, &Disk::default()).unwrap();
        Committer::new(process, 0, Owner(owner))
    };
    let commit = |committer: &mut Committer<_>, checkpoint, owner| {
        committer.commit(&[committable(0, checkpoint, owner)], &Disk::default())
    };

    let mut zombie = start(50, newest);
    commit(&mut zombie, newest + 1, 50).unwrap();
    let reads = world.kafka.borrow().reads;
    commit(&mut zombie, newest + 2, 50).unwrap();
    assert_eq!(world.kafka.borrow().reads, reads);

    start(51, newest + 2);
    let progress = || (world.kafka.borrow().epochs[&0], world.kafka.borrow().log.len());
    let before = progress();
    assert_eq!(commit(&mut zombie, newest + 3, 50).unwrap_err().kind(), ErrorKind::Fenced);
    assert_eq!(progress(), before);
}

#[test]
fn a_fenced_run_stops_and_markers_keep_their_content() {
    let world = calm_world();
    let (old, new) = (process(&world), process(&world));
    let newest = world.latest.borrow().as_ref().unwrap().id;
    Takeover::new(Owner(50), 1, Some(newest), Vec::new()).run(&old, &Disk::default()).unwrap();
    let mut zombie = Committer::new(old, 0, Owner(50));
    zombie.warm_up().unwrap();
    Takeover::new(Owner(51), 1, Some(newest), Vec::new()).run(&new, &Disk::default()).unwrap();
    let error = zombie.commit(&[committable(0, newest + 1, 50)], &Disk::default()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Fenced);
    Committer::new(new, 0, Owner(51))
        .commit(&[committable(0, newest + 1, 51)], &Disk::default())
        .unwrap();
    let marker = Marker::take_over(7, Owner(u64::MAX), &Marker::new(6, Owner(3)));
    assert_eq!(Marker::decode(&marker.encode().unwrap()), Ok(marker));
    assert!(Marker::decode(br#"{"checkpoint":7}"#).is_err());
    assert!(Marker::decode(b"\xff poison").is_err());
}
