//! Tables of Iceberg: their types, their changes, and the faults of a catalog.

use crate::lake::{Lake, RECORDS, RECOVERING, Refusal, assert_fails};
use crate::parquet::{all_types, all_types_in_python};
use crate::proxy::{self, Fate};
use crossbeam_channel::bounded;
use integration_tests::processes::{example, root, run_command};
use integration_tests::{PATIENCE, kafka, until};
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::{fs, thread};

pub const TABLE: &str = "iceberg=@.rows";

pub fn is_commit(request: &str) -> bool {
    request.contains("add-snapshot")
}

/// Lets `decide` choose the fate of each commit, by its number. Returns the count of commits.
pub fn watch_commits(
    lake: &mut Lake,
    decide: impl Fn(u32) -> Fate + Send + Sync + 'static,
) -> Arc<AtomicU32> {
    let commits = Arc::new(AtomicU32::new(0));
    let count = commits.clone();
    lake.catalog = proxy::start(lake.catalog, move |request| {
        if is_commit(request) { decide(count.fetch_add(1, SeqCst)) } else { Fate::Pass }
    });
    commits
}

#[test]
fn a_new_table_has_all_types_and_finds_rows_by_partition() {
    let Some(lake) = Lake::new() else { return };
    fs::write(lake.path("in"), json!([all_types(0), all_types(1)]).to_string())
        .expect("there is room");
    lake.finish(&format!("--kind=types --from=json=in --to={TABLE} --by=days(at) --by=bucket(4,id) --by=host --by=truncate(2,colour)"));

    let found = lake.python(
        r#"wanted = "id = 0 and at > '2026-03-01T00:00:00+00:00' and host = '::1' and colour = 'Green'"
        show(catalog().load_table('@.rows').scan(wanted).to_arrow().to_pylist())"#);
    assert_eq!(found, json!([all_types_in_python()]));
}

#[test]
fn records_that_do_not_fit_become_dead_letters() {
    let Some(lake) = Lake::new() else { return };
    lake.python(
        "catalog().create_namespace('@')
         columns = [('ID', pa.int32()), ('part', pa.int64()), ('text', pa.decimal128(4, 2)), ('more', pa.string())]
         catalog().create_table('@.rows', pa.schema(columns))
         catalog().create_table('@.strict', pa.schema([*columns, ('note', pa.string(), False)]))
         catalog().create_table('@.narrow', pa.schema(columns[:2]))
         catalog().create_table('@.other', pa.schema([*columns[:2], ('text', pa.bool_())]))");
    fs::write(
        lake.path("in"),
        "id,part,text\n0,0,1\n1,0,12.3\n3000000000,0,1\n7,0,12.309\n8,0,100\n2,0,-0.01\n",
    )
    .expect("there is room");

    lake.run("--to=iceberg=@.strict").is_refused(&[".strict", "'note'", "is required"]);
    lake.run("--to=iceberg=@.narrow").is_refused(&[".narrow", "'text'", "no such column"]);
    lake.run("--to=iceberg=@.other").is_refused(&[".other", "'text'", "Boolean"]);
    lake.run("--to=iceberg=@.new --by=week(id)").is_refused(&["invalid partition 'week(id)'"]);
    assert_fails(
        lake.run(&format!("--from=csv=in --to={TABLE}")),
        &["'id'", "3000000000", ".on_error("],
    );

    lake.finish(&format!("--from=csv=in --to={TABLE} --letters=bad/letters {RECOVERING}"));
    assert_eq!(
        lake.python("show(catalog().load_table('@.rows').scan().to_arrow()['text'].to_pylist())"),
        json!(["1.00", "12.30", "-0.01"])
    );
    let letters = lake.json("bad");
    assert_eq!(letters.len(), 3);
    assert_eq!(letters[1]["raw"], r#"{"id":7,"part":0,"text":"12.309"}"#);
}

#[test]
fn none_for_a_required_column_is_a_dead_letter() {
    let Some(lake) = Lake::new() else { return };
    fs::write(lake.path("in"), json!([all_types(0), all_types(1)]).to_string())
        .expect("there is room");
    lake.finish("--kind=types --from=json=in --to=iceberg=@.model");
    lake.python(
        "schema = catalog().load_table('@.model').schema().as_arrow()
         catalog().create_table('@.rows', pa.schema([column.with_nullable(False) for column in schema]))");

    lake.finish(&format!("--kind=types --from=json=in --to={TABLE} --letters=bad/letters"));
    lake.assert_whole(TABLE, 1);
    assert_eq!(
        lake.json("bad")[0]["reason"],
        "field 'pair': it is None, and its column is required"
    );
}

#[test]
fn each_snapshot_can_be_read_in_each_format_version() {
    let Some(lake) = Lake::new() else { return };
    lake.python(
        "catalog().create_namespace('@')
         schema = pa.schema([('id', pa.int64()), ('part', pa.int64()), ('text', pa.string())])
         for n in '123': catalog().create_table(f'@.v{n}', schema, properties={'format-version': n})");

    for version in 1..=3 {
        lake.finish(&format!("--to=iceberg=@.v{version} --roll-bytes=40000 --parallelism=2"));
        lake.python(&format!(
            "table = catalog().load_table('@.v{version}')
             counts = [len(table.scan(snapshot_id=snapshot.snapshot_id).to_arrow()) for snapshot in table.snapshots()]
             assert counts == [int(snapshot.summary['total-records']) for snapshot in table.snapshots()], counts
             assert len(counts) > 1 and counts[-1] == {RECORDS}, counts"));
    }
}

#[test]
fn manifests_are_merged() {
    let Some(lake) = Lake::new() else { return };
    let job = format!("--to={TABLE} --records=1 --parallelism=1");
    lake.finish(&job);
    lake.python("catalog().load_table('@.rows').transaction().set_properties({'commit.manifest.min-count-to-merge': 4}).commit_transaction()");
    for _ in 1..9 {
        lake.finish(&job);
    }

    let counts = lake.python(
        "table = catalog().load_table('@.rows')
         manifests = table.current_snapshot().manifests(table.io)
         numbers = {entry.sequence_number for manifest in manifests for entry in manifest.fetch_manifest_entry(table.io)}
         show([len(manifests), len(numbers), len(table.scan().to_arrow())])");
    assert_eq!(counts, json!([3, 9, 9]));
}

#[test]
fn subtasks_share_a_snapshot() {
    let Some(mut lake) = Lake::new() else { return };
    let (sender, commits) = crossbeam_channel::unbounded();
    lake.catalog = proxy::start(lake.catalog, move |request| {
        let _ = sender.send(request.to_owned());
        Fate::Pass
    });

    let _job = lake.start(&format!("--to={TABLE} --parallelism=3 --roll-ms=5000"));
    until("a snapshot has the files of all subtasks", || {
        commits.try_iter().any(|commit| commit.contains(r#""added-data-files":"3""#))
    });
}

#[test]
fn lost_answers_and_conflicts_double_nothing() {
    let Some(mut lake) = Lake::new() else { return };
    let commits = watch_commits(&mut lake, |number| match number {
        0 | 3 => Fate::LoseAnswer,
        1 => Fate::Answer(503, String::new()),
        2 => Fate::Answer(409, String::new()),
        _ => Fate::Pass,
    });

    let mut job =
        lake.start(&format!("--to={TABLE} --parallelism=3 --roll-ms=1000 --restart=none"));
    until("it has committed several times", || commits.load(SeqCst) > 5);

    lake.release();
    assert!(job.0.wait().expect("it is a child").success());
    lake.assert_whole(TABLE, RECORDS);
}

#[test]
fn the_late_commit_of_a_frozen_run_doubles_nothing() {
    let Some(mut lake) = Lake::new() else { return };
    let (thaw, frozen) = bounded::<()>(0);
    let commits = watch_commits(&mut lake, move |number| {
        if number == 1 {
            let _ = frozen.recv_timeout(PATIENCE);
        }
        Fate::Pass
    });
    let job = format!("--to={TABLE} --parallelism=1 --roll-ms=200");
    let mut old = lake.start(&job);
    until("its second commit is on its way", || commits.load(SeqCst) > 1);
    let signal =
        |name: &str| run_command(lake.command("kill").args([name, &old.0.id().to_string()])).well();
    signal("-STOP");

    // The new run has a copy of the checkpoints, so only the table can stop the old one.
    run_command(lake.command("cp").args(["-r", "checkpoints", "copy"])).well();
    lake.finish(&format!("{job} --checkpoint-dir=copy --restore=latest"));
    drop(thaw);
    signal("-CONT");
    lake.release();

    assert!(!old.0.wait().expect("it is a child").success());
    lake.assert_whole(TABLE, RECORDS);
    assert_fails(
        lake.run(&format!("{job} {RECOVERING}")),
        &["after this checkpoint", ".allow_reemit(true)"],
    );
    lake.finish(&format!("{job} {RECOVERING} --again"));
    assert_eq!(
        lake.python(&format!("found = ids('{TABLE}'); show([found.count(0), len(set(found))])")),
        json!([1, RECORDS])
    );
}

#[test]
fn waiting_rows_survive_changes_of_their_table() {
    let Some(lake) = Lake::new() else { return };
    let job = format!("--to={TABLE} --partitions=2");
    let resume = format!("{job} {RECOVERING}");
    thread::scope(|scope| {
        let wide = scope.spawn(|| {
            run_command(&mut lake.held(&format!("{job} --kind=wide --roll-ms=300 --restart=none")))
        });
        until("the table exists", || lake.newest_checkpoint().is_some());
        lake.python(
            "catalog().load_table('@.rows').update_schema().delete_column('note').commit()",
        );
        assert_fails(wide.join().expect("it ends"), &[".rows has lost its column 'note'"]);
    });

    assert_fails(lake.run(&format!("{resume} --kind=wide")), &["has lost its column 'note'"]);

    lake.python("catalog().rename_table('@.rows', '@.kept')");
    assert_fails(lake.run(&resume), &[".rows was dropped or renamed"]);
    lake.finish(&format!("{job} --records=1"));
    assert_fails(lake.run(&resume), &[".rows was dropped and created again"]);

    lake.python(
        "catalog().drop_table('@.rows')
         catalog().rename_table('@.kept', '@.rows').update_spec().add_identity('part').commit()",
    );
    lake.finish(&resume);
    lake.assert_whole(TABLE, RECORDS);
}

#[test]
fn tokens_are_renewed_and_the_catalog_hands_out_keys() {
    const KEYS: &str = r#""storage-credentials": [{"prefix": "s3://lake/",
        "config": {"s3.access-key-id": "testing", "s3.secret-access-key": "testing-secret"}}]"#;

    let Some(mut lake) = Lake::new() else { return };
    let open = lake.catalog;
    // Each commit lets the token expire.
    let token = AtomicU32::new(0);
    lake.catalog = proxy::start(open, move |request| {
        let valid = token.load(SeqCst);
        if request.contains("client_secret=s%26cret&") {
            return Fate::Answer(200, json!({ "access_token": valid.to_string() }).to_string());
        }
        if !request.contains(&format!("Bearer {valid}\r"))
            && !request.contains("/eu-west-1/glue/aws4_request")
        {
            return Fate::Answer(401, String::new());
        }
        token.fetch_add(is_commit(request).into(), SeqCst);
        Fate::Extend(KEYS.to_owned())
    });

    let job = format!("--to={TABLE} --roll-bytes=40000 --parallelism=1");
    let error = lake.run(&format!("{job} --login=hunter2")).is_refused(&["login failed", "401"]);
    assert!(!error.contains("hunter2"), "{error}");
    run_command(lake.job(&format!("{job} --login=s&cret")).env("AWS_SECRET_ACCESS_KEY", "wrong"))
        .well();
    lake.finish(&format!("{job} --login=glue --records=0"));

    lake.catalog = open;
    lake.assert_whole(TABLE, RECORDS);
}

#[test]
fn a_catalog_that_stays_down_is_named_and_the_checkpoint_keeps_the_rows() {
    let Some(mut lake) = Lake::new() else { return };
    let direct = lake.catalog;
    watch_commits(&mut lake, |_| Fate::Answer(503, String::new()));
    let job = format!("--to={TABLE} --parallelism=1 {RECOVERING} --restart=none");
    assert_fails(
        lake.run(&format!("{job} --timeout=1")),
        &[&format!("127.0.0.1:{}", lake.catalog), "503", ".outage_timeout(..)"],
    );

    lake.catalog = direct;
    lake.finish(&job);
    lake.assert_whole(TABLE, RECORDS);
}

#[test]
fn the_demo_has_each_flight_once() {
    let (Some(lake), Some(broker)) = (Lake::new(), kafka::broker()) else { return };
    let ended = run_command(
        lake.command(root().join(".ci/demo-lake"))
            .arg(example("lake"))
            .env("TIDEGATE_KAFKA", broker),
    );
    assert!(ended.code == Some(0) && ended.stdout.contains("each flight once"), "{ended:?}");
}
