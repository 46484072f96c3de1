//! The sink keeps its table fit. `TIDEGATE_COMMITS` sets the number of commits.

use crate::iceberg::{TABLE, watch_commits};
use crate::lake::Lake;
use crate::proxy::Fate;
use crate::upserts::{apply, finish, orders};
use integration_tests::dice::number;
use integration_tests::shop::Shop;
use integration_tests::until;
use serde_json::{Value, json};
use std::sync::atomic::Ordering::SeqCst;

/// The failpoints of compaction and expiry.
pub const STEPS: [&str; 3] =
    ["iceberg::after_compaction", "iceberg::before_expiry", "iceberg::after_expiry"];

fn measure(lake: &Lake) -> Value {
    lake.python(
        "import time, timeit
         table = catalog().load_table('@.orders')
         summary = table.current_snapshot().summary
         seconds = min(timeit.repeat(lambda: table.scan().to_arrow(), timer=time.process_time, number=1))
         files = int(summary['total-data-files']) + int(summary['total-delete-files'])
         sizes = {'snapshots': len(table.snapshots()), 'metadata': len(json.dumps(metadata('@.orders'))), 'stored': len(stored('@.orders'))}
         show({'files': files, 'read': round(seconds, 3), **sizes})",
    )
}

#[test]
fn many_commits_leave_few_files_and_snapshots() {
    let count = number("TIDEGATE_COMMITS").unwrap_or(40);
    let (rows, kept) = (count * 50, count / 20);
    let (Some(mut lake), Some(shop)) = (Lake::new(), Shop::new(rows)) else { return };
    let commits = watch_commits(&mut lake, |_| Fate::Pass);
    let job = |options: &str| {
        lake.follower(&shop, &format!("lake --into=@.orders --parallelism=1 --keep={kept} --checkpoint-interval=20 {options}"))
    };

    let mut client = shop.client();
    let update = format!(
        "UPDATE orders SET cents = cents + 1 WHERE id = ANY(ARRAY(SELECT (random() * {rows})::int8 FROM generate_series(1, 200)))"
    );
    finish(&shop, job("--roll-ms=999999999999"));

    let mut running = shop.spawn(&mut job("--roll-ms=10"));
    for commit in 1..=count {
        let before = commits.load(SeqCst);
        client.batch_execute(&update).unwrap();
        shop.until(&mut running, "it commits", || commits.load(SeqCst) > before);
        if commit == 1 && count >= 250 || commit % 250 == 0 {
            println!("after {commit} commits: {}", measure(&lake));
        }
    }
    drop(running);

    for step in STEPS {
        let mut dying = shop.spawn(job("--roll-ms=10").env("FAILPOINTS", format!("{step}=1*exit")));
        until(step, || {
            client.batch_execute(&format!("{update}; SELECT pg_sleep(0.1)")).is_ok()
                && dying.0.try_wait().unwrap().is_some()
        });
        assert_eq!(dying.0.wait().unwrap().code(), None, "{}", shop.read("stderr"));
    }
    finish(&shop, job(""));

    let last = measure(&lake);
    for (name, limit) in [
        ("files", 12),
        ("snapshots", kept * 11 / 10 + 2),
        ("metadata", 1_000_000),
        ("stored", kept * 10 + 60),
    ] {
        assert!(last[name].as_u64().unwrap() <= limit, "{name}: {last}");
    }
    let expected = shop.sql("TABLE orders ORDER BY id");
    assert!(
        orders(&lake) == expected
            && lake.python("show(java('@.orders', 'id', 'customer', 'cents'))") == expected
    );
}

#[test]
fn expiry_spares_tags_branches_and_the_tables_of_others() {
    let Some(lake) = Lake::new() else { return };
    lake.python(
        "catalog().create_namespace('@')
         catalog().create_table('@.orders', pa.schema([(name, pa.int64()) for name in ['id', 'customer', 'cents']]))",
    );
    let write = |customer| apply(&lake, "--keep=1", &[(1, Some(customer))]).well();
    for customer in 0..4 {
        write(customer);
    }

    lake.python(
        "table = catalog().load_table('@.orders')
         _, tagged, branched, _ = [snapshot.snapshot_id for snapshot in table.snapshots()]
         table.manage_snapshots().create_tag(tagged, 'may').create_branch(branched, 'audit').commit()
         table.transaction().set_properties({'tidegate.expire-snapshots': 'true'}).commit_transaction()",
    );
    write(4);

    let left = lake.python(
        "table = catalog().load_table('@.orders')
         customers = [table.scan(snapshot_id=kept.snapshot_id).to_arrow()['customer'].to_pylist() for kept in table.snapshots()]
         show([customers, len(stored('@.orders'))])",
    );
    assert_eq!(left, json!([[[1], [2], [4]], 9]));
}

#[test]
fn a_compaction_keeps_the_columns_of_others() {
    let Some(lake) = Lake::new() else { return };
    lake.python(
        "catalog().create_namespace('@')
         more = pa.array([{'tags': [7], 'sizes': [('a', 1)]}] * 2, pa.struct({'tags': pa.list_(pa.int32()), 'sizes': pa.map_(pa.string(), pa.int32())}))
         rows = pa.table({'id': [1, 2], 'customer': [0, 0], 'cents': [0, 0], 'more': more})
         table = catalog().create_table('@.orders', rows.schema)
         table.append(rows)
         table.update_schema().rename_column('more.tags', 'labels').commit()",
    );
    apply(&lake, "", &[(1, None)]).well();

    assert_eq!(orders(&lake), "2 0 0 {'labels': [7], 'sizes': [('a', 1)]}");
    assert_eq!(measure(&lake)["files"], 1);
}

#[test]
fn files_without_ids_keep_no_others_from_being_merged() {
    let Some(lake) = Lake::new() else { return };
    lake.python(
        "catalog().create_namespace('@')
         for n in range(2): pq.write_table(rows := pa.table({'id': [n], 'customer': [0], 'cents': [0]}), f'lake/@/{n}', filesystem=s3)
         catalog().create_table('@.orders', rows.schema).add_files(['s3://lake/@/0', 's3://lake/@/1'])",
    );
    for id in 2..6 {
        apply(&lake, "", &[(id, Some(0))]).well();
    }
    assert_eq!(lake.python("show([metadata('@.orders')['snapshots'][-1]['summary'][f'total-{name}'] for name in ['data-files', 'records']])"), json!(["4", "6"]));
}

#[test]
fn an_imported_file_is_searched_by_the_name_that_its_key_had() {
    let Some(lake) = Lake::new() else { return };
    lake.python(
        "catalog().create_namespace('@')
         pq.write_table(rows := pa.table({'number': [1, 2], 'customer': [0, 0], 'cents': [0, 0]}), 'lake/@/0', filesystem=s3)
         table = catalog().create_table('@.orders', rows.schema)
         table.add_files(['s3://lake/@/0'])
         table.update_schema().rename_column('number', 'id').commit()",
    );
    apply(&lake, "", &[(1, None)]).well();
    assert_eq!(orders(&lake), "2 0 0");
}

#[test]
fn files_of_a_dropped_partition_are_compacted_with_widened_columns() {
    let Some(lake) = Lake::new() else { return };
    lake.python(
        "from pyiceberg.types import LongType
         catalog().create_namespace('@')
         rows = pa.table({'id': [1, 2, 3], 'customer': pa.array([0] * 3, 'int32'), 'cents': [0] * 3, 'region': ['north'] * 3})
         table = catalog().create_table('@.orders', rows.schema)
         table.update_spec().add_identity('region').commit()
         table.append(rows)
         table.update_spec().remove_field('region').commit()
         table.update_schema().delete_column('region').update_column('customer', LongType()).commit()",
    );
    apply(&lake, "", &[(1, None), (2, None)]).well();
    apply(&lake, "", &[(3, Some(7))]).well();

    assert_eq!(
        lake.python("show(metadata('@.orders')['snapshots'][-1]['summary']['total-records'])"),
        "1"
    );
}

#[test]
fn merged_manifests_keep_the_ids_of_their_rows() {
    let Some(lake) = Lake::new() else { return };
    lake.python(
        "catalog().create_namespace('@')
         schema = pa.schema([('id', pa.int64()), ('part', pa.int64()), ('text', pa.string())])
         catalog().create_table('@.rows', schema, properties={'format-version': '3', 'commit.manifest.min-count-to-merge': '2'})",
    );
    for _ in 0..3 {
        lake.finish(&format!("--to={TABLE} --records=2 --parallelism=1"));
    }

    let found = lake.python("table = catalog().load_table('@.rows'); show([len(table.current_snapshot().manifests(table.io)), java('@.rows', '_row_id', 'id')])");
    assert_eq!(found, json!([2, "0 0 1 1 2 0 3 1 4 0 5 1"]));
}

#[test]
fn expiry_removes_statistics_and_the_data_of_an_earlier_folder() {
    let Some(lake) = Lake::new() else { return };
    apply(&lake, "--keep=1", &[(1, Some(0))]).well();
    lake.python(
        "table = metadata('@.orders')
         path = table['location'] + '/metadata/figures.stats'
         s3.open_output_stream(path[5:]).close()
         file = {'snapshot-id': table['current-snapshot-id'], 'statistics-path': path, 'file-size-in-bytes': 0}
         whole = {**file, 'file-footer-size-in-bytes': 0, 'blob-metadata': []}
         moved = {'action': 'set-properties', 'updates': {'write.data.path': table['location'] + '/moved'}}
         described = [{'action': 'set-statistics', 'statistics': whole}, {'action': 'set-partition-statistics', 'partition-statistics': file}]
         rest('/@/tables/orders', {'requirements': [], 'updates': [*described, moved]})",
    );

    for customer in 1..3 {
        apply(&lake, "--keep=1", &[(1, Some(customer))]).well();
    }
    assert_eq!(lake.python("show(orphans('@.orders'))"), json!([]));
}
