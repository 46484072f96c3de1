//! Tables that other engines have created or changed, as Java and pyiceberg read them afterwards.

use crate::iceberg::TABLE;
use crate::lake::{Lake, RECORDS, RECOVERING, Refusal, assert_fails};
use crate::upserts::{apply, orders};
use integration_tests::cluster::signal;
use integration_tests::processes::{Running, run_command};
use integration_tests::until;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::fs;

const UUID: &str = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11";

/// Creates a table of version 3 with the columns `id` and `part`, further ones, and partitions of the first further one.
fn create(lake: &Lake, name: &str, further: &[Value], partitions: &[(&str, &str)]) {
    let mut fields =
        [&["id", "part"].map(|name| json!({ "name": name, "type": "long" })), further].concat();
    for (id, field) in (1..).zip(&mut fields) {
        field["id"] = id.into();
        field["required"] = false.into();
    }
    let partitions: Value = partitions
        .iter()
        .map(|(name, transform)| json!({ "name": name, "transform": transform, "source-id": 3 }))
        .collect();

    let table = json!({
        "name": name, "schema": { "type": "struct", "fields": fields }, "partition-spec": { "spec-id": 0, "fields": partitions },
        "properties": { "format-version": "3", "commit.manifest.min-count-to-merge": "2" },
    });
    lake.python(&format!("['@'] in rest('')['namespaces'] or rest('', {{'namespace': ['@']}}); rest('/@/tables', json.loads('{table}'))"));
}

fn write(lake: &Lake, table: &str, id: usize, text: &str) {
    fs::write(lake.path("in"), format!("id,part,text\n{id},0,{text}\n")).expect("there is room");
    let ended = lake.finish(&format!("--from=csv=in --to=iceberg=@.{table} --parallelism=1"));
    assert!(!ended.stderr.contains("could not"), "{ended:?}");
}

#[test]
fn odd_partitions_and_the_newest_types_are_written() {
    let Some(lake) = Lake::new() else { return };
    let mut columns = vec![
        json!({ "name": "text", "type": "uuid" }),
        json!({ "name": "origin", "type": "uuid", "write-default": UUID }),
    ];
    columns.push(json!({ "name": "price", "type": "decimal(5,2)", "write-default": "1.50" }));
    columns.extend(
        ["variant", "geometry", "unknown"].map(|name| json!({ "name": name, "type": name })),
    );
    create(&lake, "rows", &columns, &[("event-type", "identity"), ("1.größe", "bucket[4]")]);

    for id in 0..3 {
        write(&lake, "rows", id, UUID);
    }
    lake.finish("--from=csv=in --to=iceberg=@.rows --kind=wide");
    let expected = [0, 1, 2, 2].map(|id| format!("{id} {UUID} {UUID} 1.50")).join(" ");
    assert_eq!(lake.python("show(java('@.rows', 'id', 'text', 'origin', 'price'))"), expected);
    assert_eq!(
        lake.python(
            "show([field['type'] for field in metadata('@.rows')['schemas'][-1]['fields'][5:]])"
        ),
        json!(["variant", "geometry", "unknown", "string"])
    );

    create(&lake, "filled", &[json!({ "name": "text", "type": "variant" })], &[]);
    lake.run("--to=iceberg=@.filled").is_refused(&["can't write the column 'text'", "variant"]);
}

#[test]
fn manifests_are_merged_after_a_date_has_become_a_timestamp() {
    let Some(lake) = Lake::new() else { return };
    create(&lake, "rows", &[json!({ "name": "text", "type": "date" })], &[]);
    write(&lake, "rows", 0, "2026-03-01");

    lake.python(
        "schema = metadata('@.rows')['schemas'][0]
         schema['fields'][2]['type'] = 'timestamp'
         updates = [{'action': 'add-schema', 'schema': schema}, {'action': 'set-current-schema', 'schema-id': -1}]
         rest('/@/tables/rows', {'requirements': [], 'updates': updates})",
    );
    for id in 1..4 {
        write(&lake, "rows", id, "2026-03-01T12:00:00");
    }
    assert_eq!(lake.python("show(java('@.rows', 'id'))"), "0 1 2 3");
}

#[test]
fn a_filter_finds_each_value_in_its_partition() {
    let Some(lake) = Lake::new() else { return };
    let cases = [
        ("timestamptz", "day", "1969-12-30T23:59:59.500000+00:00"),
        ("timestamptz", "identity", "1969-12-30T23:59:59.500000+00:00"),
        ("decimal(38,1)", "identity", "-1234567890123456789012345678901234567.8"),
        ("decimal(4,1)", "truncate[10]", "-12.5"),
    ];

    let mut counts = Vec::new();
    for (number, (kind, transform, value)) in cases.into_iter().enumerate() {
        let name = format!("t{number}");
        create(&lake, &name, &[json!({ "name": "text", "type": kind })], &[("place", transform)]);
        write(&lake, &name, 0, value);
        counts.push(format!(
            "len(catalog().load_table('@.{name}').scan(\"text = '{value}'\").to_arrow())"
        ));
    }
    assert_eq!(lake.python(&format!("show([{}])", counts.join(","))), json!([1, 1, 1, 1]));
}

#[test]
fn an_old_row_is_deleted_after_its_partition_was_widened() {
    let Some(lake) = Lake::new() else { return };
    lake.python(
        "catalog().create_namespace('@')
         columns = pa.schema([(name, pa.int32()) for name in ['id', 'customer', 'cents']])
         catalog().create_table('@.orders', columns).update_spec().add_identity('customer').commit()",
    );
    apply(&lake, "", &[1, 2, 3].map(|id| (id, Some(5)))).well();
    lake.python("import pyiceberg.types; catalog().load_table('@.orders').update_schema().update_column('customer', pyiceberg.types.LongType()).commit()");

    apply(&lake, "", &[(1, Some(6))]).well();
    assert_eq!(lake.python("show(java('@.orders', 'id', 'customer'))"), "1 6 2 5 3 5");
    apply(&lake, "", &[(2, None)]).well();
    assert_eq!(orders(&lake), "1 6 0 3 5 0");
}

#[test]
fn a_table_from_version_1_with_a_dropped_partition_and_equal_decimals_takes_rows() {
    let Some(lake) = Lake::new() else { return };
    lake.python(
        "catalog().create_namespace('@')
         columns = pa.schema({'id': pa.int64(), 'part': pa.int64(), 'text': pa.decimal128(9, 2), 'more': pa.decimal128(9, 2)})
         table = catalog().create_table('@.rows', columns, properties={'format-version': '1'})
         table.append(pa.Table.from_pylist([{'id': 9}], columns))
         table.update_spec().add_identity('part').add_identity('text').add_identity('more').commit()
         table.update_spec().remove_field('part').commit()",
    );
    write(&lake, "rows", 0, "1.5");

    lake.python("rest('/@/tables/rows', {'requirements': [], 'updates': [{'action': 'upgrade-format-version', 'format-version': 3}]})");
    write(&lake, "rows", 1, "2.5");
    assert_eq!(lake.python("show(java('@.rows', 'id', 'text'))"), "0 1.50 1 2.50 9 null");
}

#[test]
fn manifests_that_the_library_refuses_are_merged() {
    let Some(lake) = Lake::new() else { return };
    create(
        &lake,
        "rows",
        &[json!({ "name": "text", "type": "timestamp" })],
        &[("day", "day"), ("hour", "hour")],
    );
    write(&lake, "rows", 0, "2026-03-01T10:00:00");

    // This spoils the schema in the header.
    lake.python(
        r#"path, = [path for path in stored('@.rows') if path.endswith('avro') and 'snap-' not in path]
           old = s3.open_input_file(path).read()
           with s3.open_output_stream(path) as file: file.write(old.replace(b'"required"', b'"xxxxxxxx"'))"#,
    );
    for id in 1..3 {
        write(&lake, "rows", id, "2026-03-01T11:00:00");
    }
    lake.assert_whole(TABLE, 3);
}

#[test]
fn a_page_that_claims_gigabytes_is_refused() {
    let Some(lake) = Lake::new() else { return };
    apply(&lake, "", &[(1, Some(1))]).well();
    lake.python(
        r"path, = [path for path in stored('@.orders') if path.endswith('parquet')]
          old = s3.open_input_file(path).read()
          with s3.open_output_stream(path) as file: file.write(old[:7] + b'\xfe\xff\xff\xff\x0f' + old[12:])",
    );
    assert_fails(apply(&lake, "", &[(1, None)]), &["more than 256 MiB", "rewrite that file"]);
}

fn roll_back(lake: &Lake, snapshot: &Value) {
    lake.python(&format!(
        "rest('/@/tables/rows', {{'requirements': [], 'updates': [{{'action': 'set-snapshot-ref', 'ref-name': 'main', 'type': 'branch', 'snapshot-id': {snapshot}}}]}})"
    ));
}

fn snapshots(lake: &Lake) -> Vec<Value> {
    serde_json::from_value(
        lake.python("show([entry['snapshot-id'] for entry in metadata('@.rows')['snapshot-log']])"),
    )
    .expect("it is a list")
}

#[test]
fn rows_that_a_rollback_has_taken_are_written_again_or_named() {
    let Some(lake) = Lake::new() else { return };
    let job = format!("--to={TABLE} --parallelism=1 --again");
    for _ in 0..3 {
        lake.leave_rows_waiting(&job);
    }
    run_command(lake.command("cp").args(["-r", "checkpoints", "older"])).well();
    lake.finish(&format!("{job} {RECOVERING}"));

    let resume = format!("{job} --checkpoint-dir=older --restore=latest");
    let snapshots = snapshots(&lake);
    roll_back(&lake, &snapshots[0]);
    assert_fails(lake.run(&resume), &["was rolled back"]);

    roll_back(&lake, &snapshots[1]);
    lake.finish(&resume);
    lake.assert_whole(TABLE, RECORDS);
}

#[test]
fn a_rollback_stops_a_running_job_that_may_write_rows_again() {
    let Some(lake) = Lake::new() else { return };
    lake.finish(&format!("--to={TABLE} --records=1"));

    fs::create_dir(lake.path("in")).unwrap();
    let add_row = |id: u32| {
        fs::write(lake.path("new"), format!("id,part,text\n{id},0,a\n")).unwrap();
        fs::rename(lake.path("new"), lake.path(&format!("in/{id}.csv"))).unwrap();
    };
    add_row(1);

    let mut job = lake.job(&format!(
        "--from=csv=in --follow --to={TABLE} --parallelism=1 --roll-ms=1 --again {RECOVERING}"
    ));
    let log = fs::File::create(lake.path("log")).unwrap();
    let _running = Running(job.stderr(log).spawn().unwrap());
    until("it has committed", || snapshots(&lake).len() == 2);

    roll_back(&lake, &snapshots(&lake)[0]);
    add_row(2);
    until("it fails", || fs::read_to_string(lake.path("log")).unwrap().contains("current again"));
    lake.assert_whole(TABLE, 1);
}

#[test]
fn an_older_checkpoint_of_the_same_run_is_refused() {
    let Some(lake) = Lake::new() else { return };
    let job = format!("--to={TABLE} --parallelism=1");
    let mut running = lake.start(&job);
    until("it has a checkpoint", || lake.newest_checkpoint().is_some());
    signal(running.0.id().into(), Signal::STOP);
    run_command(lake.command("cp").args(["-r", "checkpoints", "older"]));
    signal(running.0.id().into(), Signal::CONT);

    lake.release();
    assert!(running.0.wait().unwrap().success());
    assert_fails(
        lake.run(&format!("{job} --checkpoint-dir=older --restore=latest")),
        &["after this checkpoint"],
    );
}
