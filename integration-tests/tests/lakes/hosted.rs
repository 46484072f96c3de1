//! The ways of hosted catalogs and their buckets, as proxies imitate them.

use crate::iceberg::{TABLE, is_commit};
use crate::lake::{Lake, RECORDS, assert_fails};
use crate::proxy::{self, Fate};
use integration_tests::processes::run_command;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::{Duration, Instant};

fn refusal(status: u16, message: &str) -> Fate {
    Fate::Answer(status, json!({ "error": { "message": message } }).to_string())
}

#[test]
fn a_bucket_need_not_list_or_delete_and_a_catalog_need_not_choose_a_folder() {
    let Some(mut lake) = Lake::new() else { return };
    lake.python("rest('', {'namespace': ['@'], 'properties': {'location': 's3://lake/@/glue/'}})");
    let store = lake.store;
    lake.store = proxy::start(store, |request| {
        let is_refused =
            ["list-type=", "DELETE /", "?delete"].iter().any(|word| request.contains(word));
        if is_refused { refusal(405, "") } else { Fate::Pass }
    });
    lake.catalog = proxy::start(lake.catalog, |request| {
        let lacks_folder = request.contains("/tables HTTP") && !request.contains("\"location\"");
        if lacks_folder { refusal(400, "Location information cannot be null") } else { Fate::Pass }
    });

    assert_fails(lake.run("--to=iceberg=@other.rows"), &["cannot be null", ".location(..)"]);
    lake.finish(&format!("--to={TABLE} --parallelism=3 --roll-bytes=40000"));
    lake.store = store;
    lake.assert_whole(TABLE, RECORDS);
    assert_eq!(
        lake.python("show(metadata('@.rows')['location'])"),
        lake.expand("s3://lake/@/glue/rows")
    );
}

#[test]
fn each_folder_gets_its_keys_and_a_table_its_token() {
    let Some(mut lake) = Lake::new() else { return };
    lake.finish(&format!("--to={TABLE} --records=0"));
    lake.python("catalog().load_table('@.rows').transaction().set_properties({'write.data.path': 's3://lake/data/@'}).commit_transaction()");
    let open = lake.catalog;
    let run = |lake: &Lake| {
        run_command(
            lake.job(&format!("--to={TABLE} --parallelism=1"))
                .env("AWS_SECRET_ACCESS_KEY", "wrong"),
        )
    };

    lake.catalog = proxy::start(open, |_| {
        Fate::Extend(r#""config": {"s3.remote-signing-enabled": "true"}"#.to_owned())
    });
    assert_fails(run(&lake), &["remote signing"]);

    let loads = AtomicU32::new(0);
    lake.catalog = proxy::start(open, move |request| {
        if is_commit(request) && !request.contains("Bearer of-table") {
            return refusal(403, "");
        }

        // The check and the recovery load it first. The keys for the first upload have expired.
        let is_expired = request.contains("?snapshots=") && loads.fetch_add(1, SeqCst) == 2;
        let keys = json!({ "s3.access-key-id": "testing", "s3.secret-access-key": if is_expired { "old" } else { "testing-secret" } });
        let credentials = json!(
            ["s3://lake/data/", "s3://lake/tables/"]
                .map(|prefix| json!({ "prefix": prefix, "config": keys }))
        );
        Fate::Extend(format!(
            r#""config": {{"token": "of-table"}}, "storage-credentials": {credentials}"#
        ))
    });
    let ended = run(&lake);
    assert_eq!(ended.code, Some(0), "{ended:?}");

    lake.catalog = open;
    lake.assert_whole(TABLE, RECORDS);
}

#[test]
fn a_token_is_renewed_before_it_expires_and_each_commit_loads_the_table_once() {
    let Some(mut lake) = Lake::new() else { return };
    lake.finish(&format!("--to={TABLE} --records=0"));
    let (sender, requests) = crossbeam_channel::unbounded();
    lake.catalog = proxy::start(lake.catalog, move |request| {
        sender.send(request.to_owned()).unwrap();
        let token = json!({ "access_token": "short", "expires_in": 0 });
        if request.contains("client_secret") {
            Fate::Answer(200, token.to_string())
        } else {
            Fate::Pass
        }
    });
    lake.finish(&format!("--to={TABLE} --parallelism=1 --roll-bytes=40000 --login=secret"));

    let requests: Vec<_> = requests.try_iter().collect();
    let count = |word| requests.iter().filter(|request| request.contains(word)).count();
    assert_eq!(count("client_secret"), count("Bearer short"));
    assert_eq!(count("?snapshots=refs"), 2 + count("add-snapshot"));
}

#[test]
fn passing_troubles_fail_nothing_and_leave_no_files() {
    let Some(mut lake) = Lake::new() else { return };
    let (requests, commits, parts) =
        (AtomicU32::new(0), AtomicU32::new(0), Arc::new(AtomicU32::new(0)));
    let (sender, times) = crossbeam_channel::unbounded();
    lake.catalog = proxy::start(lake.catalog, move |request| {
        if !is_commit(request) {
            return if requests.fetch_add(1, SeqCst) == 0 { refusal(503, "") } else { Fate::Pass };
        }

        sender.send(Instant::now()).unwrap();
        match commits.fetch_add(1, SeqCst) {
            0 => Fate::Raw(b"HTTP/1.0 429 Slow down\r\nRetry-After: 2\r\n\r\n".to_vec()),
            1 => refusal(
                400,
                "Cannot add snapshot with sequence number 1 older than last sequence number 1",
            ),
            _ => Fate::Pass,
        }
    });
    let (store, sent_parts) = (lake.store, parts.clone());
    lake.store = proxy::start(store, move |request| {
        let is_first_part = request.contains("partNumber=") && sent_parts.fetch_add(1, SeqCst) == 0;
        if is_first_part {
            Fate::Answer(404, "<Error><Code>NoSuchUpload</Code></Error>".to_owned())
        } else {
            Fate::Pass
        }
    });

    lake.finish(&format!("--to={TABLE} --parallelism=1 --records=1100 --words=1000"));
    let times: Vec<_> = times.try_iter().collect();
    assert!(times[1] - times[0] >= Duration::from_secs(2) && parts.load(SeqCst) > 2);

    lake.store = store;
    assert_eq!(
        lake.python(&format!("show([len(ids('{TABLE}')), len(stored('@.rows'))])")),
        json!([1100, 3])
    );
}

#[test]
fn the_url_among_the_overrides_is_followed() {
    let Some(mut lake) = Lake::new() else { return };
    let real = lake.catalog;
    lake.catalog = proxy::start(real, move |request| {
        let config = json!({ "overrides": { "uri": format!("http://127.0.0.1:{real}/") } });
        if request.contains("/v1/config") {
            Fate::Answer(200, config.to_string())
        } else {
            refusal(404, "")
        }
    });

    lake.finish(&format!("--to={TABLE}"));
    lake.catalog = real;
    lake.assert_whole(TABLE, RECORDS);
}
