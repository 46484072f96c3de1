//! The stored form of commands and of the record. Logs and snapshots of running clusters have it, so it must stay readable.

use crate::registry::*;
use serde_json::Value;

/// One command of each kind as a log stores it, and a few more that they need.
const COMMANDS: &str = r#"
"Nothing"
{"Upgrade":{"version":2}}
{"Join":{"member":{"url":"http://node1:8081","region":"eu"}}}
{"Join":{"member":{"url":"http://node2:8081","region":"us"}}}
{"Leave":{"id":1}}
{"Store":{"id":"1_flights","program":{"name":"flights","artifact":"ab01","uploaded":5}}}
{"Store":{"id":"2_flights","program":{"name":"flights","artifact":"ab02","uploaded":6}}}
{"Discard":{"id":"1_flights"}}
{"Grant":{"name":"ci","token":{"role":"submit","hash":"cd01","created":7}}}
{"Grant":{"name":"old","token":{"role":"read","hash":"cd02","created":7}}}
{"Revoke":{"name":"old"}}
{"Submit":{"job":"a","spec":{"name":"flights","artifact":"ab02","arguments":["--fast"],"environment":[["A","1"]],"folder":"/data","slots":2,"subtasks":6,"checkpoints":true,"parallelism":{}},"at":10}}
{"Wait":{"job":"a","reason":"it needs 2 slots"}}
{"Begin":{"job":"a","run":1,"master":"tm1","workers":[{"taskmanager":"tm1","slots":1},{"taskmanager":"tm2","slots":1}],"at":20}}
{"Move":{"job":"a","run":1,"worker":1,"taskmanager":"tm3"}}
{"Order":{"job":"a","order":{"id":"o1","action":{"savepoint":{"folder":null}}},"at":25}}
{"Report":{"job":"a","run":1,"status":"RUNNING","attempt":1,"checkpoints":true,"address":"10.0.0.1:7000","call":{"master":"10.0.0.1:7001","token":"secret","lives":{"0":1,"1":2},"connected":[0]},"answers":[{"id":"o1","result":{"Ok":"/savepoints/1"}}],"at":30}}
{"Complete":{"job":"a","checkpoint":{"run":1,"id":4,"location":"/checkpoints/4"}}}
{"CountCrash":{"job":"a","run":1,"attempt":1}}
{"Rescale":{"job":"a","run":1,"parallelism":{"2":3},"slots":3,"subtasks":7}}
{"Submit":{"job":"b","spec":{"name":"","artifact":"","arguments":[],"environment":[],"folder":"","slots":1,"subtasks":1,"checkpoints":false,"parallelism":{}},"at":40}}
{"Begin":{"job":"b","run":1,"master":"tm1","workers":[],"at":41}}
{"End":{"job":"b","run":1,"end":{"status":"FINISHED","error":null,"result":null,"last":null},"at":50}}
"#;

/// The record after these commands, as a snapshot stores it.
const RECORD: &str = r#"
{"version":2,
"members":{"2":{"region":"us","url":"http://node2:8081"}},
"last_member":2,
"jobs":{
  "a":{
    "spec":{"arguments":["--fast"],"artifact":"ab02","checkpoints":true,"environment":[["A","1"]],"folder":"/data","name":"flights","parallelism":{"2":3},"slots":3,"subtasks":7},
    "submitted":10,"run":1,"began":20,"quick_losses":0,"crashes":{"attempt":1,"count":1,"run":1},"is_replaced":true,"earlier_attempts":0,"master":"tm1","workers":[{"slots":1,"taskmanager":"tm1"},{"slots":1,"taskmanager":"tm3"}],
    "call":{"connected":[0],"lives":{"0":1,"1":2},"master":"10.0.0.1:7001","token":"secret"},"address":"10.0.0.1:7000","status":"RUNNING","attempt":1,"times":{"INITIALIZING":10,"RUNNING":30},
    "checkpoints":[{"id":4,"location":"/checkpoints/4","run":1}],"orders":[{"answer":{"Ok":"/savepoints/1"},"order":{"action":{"savepoint":{"folder":null}},"id":"o1"}}],
    "end":null,"ended":null,"waits":null},
  "b":{
    "spec":{"arguments":[],"artifact":"","checkpoints":false,"environment":[],"folder":"","name":"","parallelism":{},"slots":1,"subtasks":1},
    "submitted":40,"run":1,"began":41,"quick_losses":0,"crashes":{"attempt":0,"count":0,"run":0},"is_replaced":false,"earlier_attempts":0,"master":"tm1","workers":[],
    "call":null,"address":null,"status":"FINISHED","attempt":0,"times":{"FINISHED":50,"INITIALIZING":40},
    "checkpoints":[],"orders":[],
    "end":{"error":null,"last":null,"result":null,"status":"FINISHED"},"ended":50,"waits":null}},
"programs":{"2_flights":{"artifact":"ab02","name":"flights","uploaded":6}},
"tokens":{"ci":{"created":7,"hash":"cd01","role":"submit"}}}
"#;

#[test]
fn commands_and_the_record_keep_their_stored_form() {
    let mut state = ClusterState::default();
    for line in COMMANDS.lines().filter(|line| !line.is_empty()) {
        let command: Command = serde_json::from_str(line).expect(line);
        assert_eq!(serde_json::to_string(&command).expect("it is JSON"), line);
        assert_eq!(state.apply(command), Ok(()), "{line}");
    }
    let expected: Value = serde_json::from_str(RECORD).expect("it is JSON");
    let stored = serde_json::to_value(&state).expect("it is JSON");
    assert_eq!(stored, expected, "{stored}");
}

#[test]
fn the_reason_of_a_lost_run_is_stored_with_the_next_one() {
    let begin = |run: u64, loss: &str| {
        format!(
            r#"{{"Begin":{{"job":"a","run":{run},"master":"tm1","workers":[],{loss}"at":20}}}}"#
        )
    };
    let mut state = ClusterState::default();
    let job = "a".to_owned();
    let spec = tidegate_actors::cluster_client::JobSpec::default();
    let submitted = state.apply(Command::Submit { job, spec, at: 10 });
    assert_eq!(submitted, Ok(()));
    for line in [begin(1, ""), begin(2, r#""loss":"it was killed","#)] {
        let command: Command = serde_json::from_str(&line).expect(&line);
        assert_eq!(serde_json::to_string(&command).expect("it is JSON"), line);
        assert_eq!(state.apply(command), Ok(()), "{line}");
    }
    let stored = serde_json::to_value(&state.jobs["a"].restarts).expect("it is JSON");
    let expected =
        serde_json::json!([{ "run": 1, "attempt": 0, "at": 20, "reason": "it was killed" }]);
    assert_eq!(stored, expected);
}

/// The commands of version 3 as a log stores them.
const HISTORY: &str = r#"
{"Upgrade":{"version":3}}
{"Lead":{"member":1,"term":2,"at":5}}
{"Enlist":{"taskmanager":"tm1","host":"10.0.0.1","folder":"/logs","at":6}}
{"Enlist":{"taskmanager":"tm2","host":"10.0.0.2","folder":"/logs","at":7}}
{"Release":{"taskmanager":"tm1","loss":"it has not reported for 5 s","at":8}}
{"Release":{"taskmanager":"tm2","at":9}}
{"Forget":{"jobs":["a"]}}
{"Resize":{"last_instance":0,"add":2,"drain":[],"at":10}}
{"Resize":{"last_instance":2,"add":0,"drain":["tm-2"],"at":11}}
{"Dismiss":{"instance":"tm-1"}}
"#;

#[test]
fn the_history_of_the_cluster_keeps_its_stored_form() {
    let mut state = ClusterState::default();
    for line in HISTORY.lines().filter(|line| !line.is_empty()) {
        let command: Command = serde_json::from_str(line).expect(line);
        assert_eq!(serde_json::to_string(&command).expect("it is JSON"), line);
        assert_eq!(state.apply(command), Ok(()), "{line}");
    }
    let stored = serde_json::to_value(&state).expect("it is JSON");
    let expected = serde_json::json!([{ "member": 1, "term": 2, "at": 5 }]);
    assert_eq!(stored["leaders"], expected);
    let loss = serde_json::json!({ "at": 8, "reason": "it has not reported for 5 s" });
    let lost =
        serde_json::json!({ "host": "10.0.0.1", "folder": "/logs", "since": 6, "lost": loss });
    assert_eq!(stored["taskmanagers"], serde_json::json!({ "tm1": lost }));
    let instances = serde_json::json!({ "tm-2": { "created": 10, "draining": 11 } });
    let pool = serde_json::json!({ "last_instance": 2, "instances": instances });
    assert_eq!(stored["pool"], pool);
    let repeated = r#"{"Resize":{"last_instance":0,"add":2,"drain":[],"at":10}}"#;
    let repeated: Command = serde_json::from_str(repeated).expect("it is a command");
    assert_eq!(state.apply(repeated), Err(Refused::Resized));
}

#[test]
fn a_restart_is_recorded_once() {
    let mut state = ClusterState::default();
    let report = r#"{"Report":{"job":"a","run":1,"status":"RUNNING","attempt":2,"checkpoints":true,"address":null,"call":null,"answers":[],"restart":{"run":1,"attempt":1,"at":30,"reason":"no space"},"at":31}}"#;
    let begin = r#"{"Begin":{"job":"a","run":1,"master":"tm1","workers":[],"at":20}}"#;
    let job = "a".to_owned();
    let spec = tidegate_actors::cluster_client::JobSpec::default();
    let submitted = state.apply(Command::Submit { job, spec, at: 10 });
    assert_eq!(submitted, Ok(()));
    for line in [begin, report, report] {
        let command: Command = serde_json::from_str(line).expect(line);
        assert_eq!(serde_json::to_string(&command).expect("it is JSON"), line);
        assert_eq!(state.apply(command), Ok(()), "{line}");
    }
    let [restart] = &state.jobs["a"].restarts[..] else {
        panic!("{:?}", state.jobs["a"].restarts);
    };
    assert_eq!((restart.attempt, restart.reason.as_str()), (1, "no space"));
}

/// The commands about regions, as a log stores them.
const REGION_COMMANDS: &str = r#"
{"ConfigureRegions":{"primary":"east","known":["east","west"]}}
{"UpdateRegion":{"region":"east","change":"Reports","at":1}}
{"UpdateRegion":{"region":"eu","change":{"Registered":{"host":"eu","port":8081,"protocol":"https"}},"at":2}}
{"Submit":{"job":"a","spec":{"name":"","artifact":"","arguments":[],"environment":[],"folder":"","slots":1,"subtasks":1,"checkpoints":true,"parallelism":{}},"at":3}}
{"PlaceJob":{"job":"a","region":"east"}}
{"Begin":{"job":"a","run":1,"master":"tm1","workers":[],"at":4}}
{"DescribeJob":{"job":"a","run":1,"traits":{"storage":"/{region}","bound":null}}}
{"Complete":{"job":"a","checkpoint":{"run":1,"id":4,"location":"/east/a/chk-4"}}}
{"RecordCopy":{"job":"a","epoch":0,"region":"west","checkpoint":{"run":1,"id":4,"location":"/west/a/chk-4","created":5}}}
{"UpdateRegion":{"region":"east","change":"Lost","at":6}}
{"MoveJobs":{"jobs":["a"],"region":"west","activation":"Loss","at":7}}
{"Begin":{"job":"a","run":2,"master":"tm2","workers":[],"region":{"from":"east","to":"west","at":8,"since":6,"run":2,"is_failover":true,"checkpoint":4,"last_checkpoint":4,"repeated_ms":1,"text":"lost"},"at":8}}
{"UpdateRegion":{"region":"east","change":"Excluded","at":9}}
{"ForgetFolder":{"region":"west","folder":"a"}}
"#;

/// The regions and the job's placement after these commands, as a snapshot stores them.
const REGION_RECORD: &str = r#"[
{"primary":"east","known":["east","west"],"active":"west","activation":"Loss","planned_moves":0,"failovers":1,
 "states":{"east":{"endpoint":null,"has_reported":true,"lost":6,"returned":null,"is_excluded":true},
   "eu":{"endpoint":{"host":"eu","port":8081,"protocol":"https"},"has_reported":false,"lost":null,"returned":null,"is_excluded":false}},
 "leftovers":[{"job":"a","region":"east","storage":"/east","folder":"a","only_copies":false,"since":8}]},
{"region":"west","epoch":1,"last_checkpoint":4,"restore_from":{"run":1,"id":4,"location":"/west/a/chk-4","created":5},
 "copies":{},"target":null,"traits":{"storage":"/{region}","bound":null},
 "last_move":{"from":"east","to":"west","at":8,"since":6,"run":2,"is_failover":true,"checkpoint":4,"last_checkpoint":4,"repeated_ms":1,"text":"lost"}}
]"#;

#[test]
fn commands_and_the_record_of_regions_keep_their_stored_form() {
    let mut state = ClusterState::default();
    for line in REGION_COMMANDS.lines().filter(|line| !line.is_empty()) {
        let command: Command = serde_json::from_str(line).expect(line);
        assert_eq!(serde_json::to_string(&command).expect("it is JSON"), line);
        assert_eq!(state.apply(command), Ok(()), "{line}");
    }
    let expected: Value = serde_json::from_str(REGION_RECORD).expect("it is JSON");
    let stored = serde_json::to_value(&state).expect("it is JSON");
    let fields = [&stored["regions"], &stored["jobs"]["a"]["placement"]];
    assert_eq!(serde_json::json!(fields), expected);
    assert_eq!(serde_json::from_value::<ClusterState>(stored).ok(), Some(state));
}

/// The commands of version 6, which follow those about regions.
const PROTECTION_COMMANDS: &str = r#"
{"DescribeJob":{"job":"a","run":2,"traits":{"storage":"/{region}","bound":null,"protection":{"standby_timeout_ms":10000}}}}
{"SuspendProtection":{"job":"a","run":2,"released":4}}
{"MoveJobs":{"jobs":["a"],"region":"east","activation":"Planned","allows_repeats":true,"at":10}}
"#;

#[test]
fn the_protection_of_a_job_keeps_its_stored_form() {
    let mut state = ClusterState::default();
    for line in REGION_COMMANDS.trim().lines().chain(PROTECTION_COMMANDS.trim().lines()) {
        let command: Command = serde_json::from_str(line).expect(line);
        assert_eq!(serde_json::to_string(&command).expect("it is JSON"), line);
        assert_eq!(state.apply(command), Ok(()), "{line}");
    }

    let stored = serde_json::to_value(&state).expect("it is JSON");
    let placement = &stored["jobs"]["a"]["placement"];
    assert_eq!(placement["protection"], serde_json::json!({ "released": 4, "is_suspended": true }));
    assert_eq!(placement["target"]["allows_repeats"], true);
    assert_eq!(serde_json::from_value::<ClusterState>(stored).ok().as_ref(), Some(&state));

    // Version 0.1.2 has written this snapshot after the same commands.
    let released = include_str!("../version-6.json");
    assert_eq!(serde_json::from_str::<ClusterState>(released).ok(), Some(state));
}

#[test]
fn decisions_keep_their_stored_form_and_are_recorded_once() {
    let load = r#"{"parallelism":2,"key_groups":128,"arriving":30.0,"processed":20.0,"backlog":7,"busy":2.0,"cpu":1.5,"busiest":1.0,"needed_cores":3.0,"obstacle":null,"has_failing_checkpoints":false,"is_bounded":false}"#;
    let decision =
        format!(r#"{{"at":5,"action":"scale_up","from":2,"to":6,"load":{load},"text":"a"}}"#);
    let mut state = ClusterState::default();
    let (job, spec) = ("a".to_owned(), Default::default());
    assert_eq!(state.apply(Command::Submit { job, spec, at: 1 }), Ok(()));
    for job in ["null", r#""a""#, r#""a""#] {
        let line = format!(r#"{{"Decide":{{"job":{job},"decision":{decision}}}}}"#);
        let command: Command = serde_json::from_str(&line).expect(&line);
        assert_eq!(serde_json::to_string(&command).expect("it is JSON"), line);
        assert_eq!(state.apply(command), Ok(()));
    }
    let stored = serde_json::to_value(&state).expect("it is JSON");
    let expected: Value = serde_json::from_str(&format!("[{decision}]")).expect("it is JSON");
    assert_eq!([&stored["decisions"], &stored["jobs"]["a"]["decisions"]], [&expected; 2]);
}

#[test]
fn an_eviction_replaces_the_loss_that_it_has_caused() {
    let first = r#"{"Begin":{"job":"a","run":1,"master":"tm1","workers":[],"at":20}}"#;
    let loss =
        r#"{"Begin":{"job":"a","run":2,"master":"tm2","workers":[],"loss":"unreachable","at":30}}"#;
    let eviction = r#"{"Dismiss":{"instance":"tm-1","eviction":{"message":"no room","attempts":[{"job":"a","run":1,"attempt":0}],"at":31}}}"#;

    for lines in [[first, loss, eviction], [first, eviction, loss]] {
        let mut state = ClusterState::default();
        state
            .apply(Command::Submit { job: "a".to_owned(), spec: Default::default(), at: 10 })
            .unwrap();
        for line in lines {
            state.apply(serde_json::from_str(line).unwrap()).unwrap();
        }

        let reasons: Vec<_> =
            state.jobs["a"].restarts.iter().map(|restart| &restart.reason).collect();
        assert_eq!(reasons, ["the platform has ended TaskManager tm-1: no room"]);
    }
}
