//! Tests requests to a store that is late, slow or wrong.

mod credentials;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use super::super::s3_mock::{BUCKET, MockS3, Reaction};
use super::*;
use tidegate_engine::checkpoint::CheckpointStorage;
use tidegate_engine::checkpoint::progress::Listening;

fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Opens a folder of the store. Requests time out soon.
pub(in super::super) fn open(server: &MockS3, more: &[(&str, &str)]) -> ObjectStorage {
    let mut variables = server.environment();
    let more = [("AWS_READ_TIMEOUT", "200ms")].iter().chain(more);
    variables.extend(more.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
    open_with(&format!("s3://{BUCKET}/job"), &variables).expect("opens")
}

/// Returns content whose pieces differ.
fn content() -> Vec<u8> {
    (0..40_000u32).map(|n| (n / 100) as u8).collect()
}

#[test]
fn a_file_may_take_longer_than_any_timeout() {
    let server = MockS3::start();
    let storage = open(&server, &[]);
    storage.write("chk-1/a", &[&content()]).expect("writes");
    server.react("GET", "chk-1/a", 2, Reaction::Slow(millis(50)));
    assert!(storage.read("chk-1/a", 40_000).expect("reads") == content());
    let range = storage.read_range("chk-1/a", 100, 30_000).expect("reads");
    assert!(range == content()[100..30_100]);
    assert_eq!(server.count("GET", "chk-1/a"), 2, "one request for each");
}

#[test]
fn a_large_request_reports_progress_while_it_is_under_way() {
    let server = MockS3::start();
    server.set_link(millis(30), 2e6);
    let storage = open(&server, &[]);
    let reports = Arc::new(AtomicUsize::new(0));
    let counter = reports.clone();
    let _listening = Listening::start(Some(Arc::new(move |_| {
        counter.fetch_add(1, Relaxed);
    })));

    storage.write("shared/1-a", &[&vec![7; 2 << 20]]).expect("writes");
    assert!(reports.load(Relaxed) > 0);
    assert_eq!(server.received_bytes(), 2 << 20);
}

#[test]
fn a_range_takes_one_request_and_may_reach_beyond_the_end() {
    let server = MockS3::start();
    let storage = open(&server, &[("AWS_READ_TIMEOUT", "60s")]);
    storage.write("chk-1/a", &[b"tide"]).expect("writes");
    assert_eq!(storage.read_range("chk-1/a", 1, 9).expect("reads"), b"ide");
    assert_eq!((server.count("GET", "chk-1/a"), server.count("HEAD", "chk-1/a")), (1, 0));
    assert_eq!(server.sent_bytes("job/chk-1/a"), 3);

    assert_eq!(storage.read_range("chk-1/a", 4, 9).expect("reads"), b"");
    let error = storage.read_range("chk-1/b", 0, 9).expect_err("missing");
    assert!(matches!(error, CheckpointError::Missing { .. }), "{error}");
}

#[test]
fn files_are_deleted_together_and_a_refusal_is_an_error() {
    let server = MockS3::start();
    let storage = open(&server, &[("AWS_READ_TIMEOUT", "60s")]);
    for path in ["chk-1/a", "chk-1/b", "chk-2/a"] {
        storage.write(path, &[b"tide"]).expect("writes");
    }
    storage.delete_all(&["chk-1/a", "chk-1/b", "chk-1/gone"]).expect("deletes");
    server.set_date("1970-01-01T00:00:01Z");
    let left = storage.list("").expect("lists");
    assert_eq!((left.len(), left[0].path.as_str(), left[0].modified.0), (1, "chk-2/a", 1000));
    assert_eq!(server.count("POST", ""), 1);

    server.react("POST", "", 1, Reaction::Status(403, "AccessDenied"));
    let error = storage.delete_all(&["chk-2/a"]).expect_err("refused").to_string();
    assert!(error.contains("chk-2/a") && error.contains("AccessDenied"), "{error}");
}

#[test]
fn several_requests_wait_at_the_same_time() {
    let storage = open(&MockS3::start(), &[]);
    let together = std::sync::Barrier::new(4);
    let done = std::sync::Mutex::new(Vec::new());
    storage.run_requests(100, &|number| {
        if number < 4 {
            together.wait();
        }
        done.lock().unwrap().push(number);
    });

    let mut done = done.into_inner().unwrap();
    done.sort_unstable();
    assert_eq!(done, (0..100).collect::<Vec<_>>());
}

#[test]
fn a_response_that_breaks_off_is_resumed() {
    let server = MockS3::start();
    let storage = open(&server, &[]);
    storage.write("chk-1/a", &[&content()]).expect("writes");
    // More often than requests in a row may fail: each one returns some data.
    server.react("GET", "chk-1/a", 8, Reaction::BreakOff);
    assert!(storage.read("chk-1/a", 40_000).expect("reads") == content());
}

#[test]
fn timeouts_of_the_environment_are_kept() {
    let server = MockS3::start();
    let storage = open(&server, &[("AWS_TIMEOUT", "180ms")]);
    storage.write("chk-1/a", &[&content()]).expect("writes");
    server.react("GET", "chk-1/a", 9, Reaction::Slow(millis(50)));
    assert!(storage.read("chk-1/a", 40_000).expect("reads") == content());
    let requests = server.count("GET", "chk-1/a");
    assert!(requests > 1, "no request may take 500 ms: {requests}");
    let error = open_with("s3://bucket/job", &[("AWS_TIMEOUT".into(), "soon".into())]);
    let error = error.expect_err("'soon' isn't a duration").to_string();
    assert!(error.contains("soon") && error.contains("AWS_"), "{error}");
}

#[test]
fn a_large_file_has_more_time_than_other_requests() {
    let server = MockS3::start();
    let storage = open(&server, &[]);
    server.react("PUT", "chk-1/large", 1, Reaction::Late(millis(500)));
    let large = vec![7; 2 << 20];
    storage.write("chk-1/large", &[&large]).expect("writes");
    assert_eq!(server.count("PUT", "chk-1/large"), 1, "no retry");
}

#[test]
fn a_publication_that_is_carried_out_late_is_completed() {
    let server = MockS3::start();
    let storage = open(&server, &[]);
    let path = "chk-1/_metadata";
    server.react("PUT", path, 1, Reaction::Late(millis(600)));
    storage.publish(path, b"gate").expect_err("no answer");
    assert!(server.object("job/chk-1/_metadata").is_none(), "not yet");
    assert!(storage.resolve_publication(path, b"gate").expect("known"));
    assert!(server.object("job/chk-1/_metadata").is_some());
    storage.publish(path, b"other").expect_err("it is taken");
}

#[test]
fn the_outcome_is_unknown_as_long_as_the_store_does_not_answer() {
    let server = MockS3::start();
    let storage = open(&server, &[]);
    let path = "chk-1/_metadata";
    server.react("PUT", path, 1, Reaction::Late(millis(600)));
    server.react("PUT", path, 1, Reaction::Status(403, "AccessDenied"));
    storage.publish(path, b"gate").expect_err("no answer");
    // This request was rejected, and the first one is still running.
    let unknown = storage.resolve_publication(path, b"gate");
    let unknown = unknown.expect_err("unknown").to_string();
    assert!(unknown.contains("AccessDenied"), "{unknown}");
    assert!(storage.resolve_publication(path, b"gate").expect("known"));
}

#[test]
fn a_publication_that_was_rejected_has_failed() {
    for (status, code) in [(403, "AccessDenied"), (400, "NotSupported")] {
        let server = MockS3::start();
        let storage = open(&server, &[]);
        server.react("PUT", "_metadata", 1, Reaction::Status(status, code));
        let error = storage.publish("_metadata", b"gate").expect_err("rejected");
        assert!(error.to_string().contains(code), "{error}");
        let resolved = storage.resolve_publication("_metadata", b"gate");
        assert!(!resolved.expect("known"), "{code}");
        assert!(server.paths().is_empty());
    }
}

#[test]
fn a_conflict_with_another_request_is_retried() {
    let server = MockS3::start();
    let storage = open(&server, &[]);
    let conflict = Reaction::Status(409, "ConditionalRequestConflict");
    server.react("PUT", "_metadata", 2, conflict);
    storage.publish("_metadata", b"gate").expect("publishes");
    assert_eq!(server.object("job/_metadata").as_deref(), Some(&b"gate"[..]));
    server.react("PUT", "other", usize::MAX, conflict);
    let error = storage.publish("other", b"gate").expect_err("conflicts");
    assert!(error.to_string().contains("conflicts"), "{error}");
}

#[test]
fn a_store_that_ignores_conditions_is_noticed_and_nothing_is_overwritten() {
    let server = MockS3::start();
    server.react("PUT", "", usize::MAX, Reaction::Overwrite);
    let storage = open(&server, &[]);
    storage.publish("claims/1", b"first").expect("publishes");
    assert_eq!(server.count("PUT", "claims/1"), 2, "with the probe");
    let error = storage.publish("claims/1", b"second").expect_err("taken");
    assert!(matches!(error, CheckpointError::Exists { .. }), "{error}");
    storage.publish("claims/2", b"second").expect("publishes");
    assert_eq!(server.count("PUT", "claims/2"), 1, "probed once");
}
