//! A table of Iceberg equals its stream of changes, as pyiceberg reads it.

use crate::iceberg::watch_commits;
use crate::lake::{Lake, Refusal, assert_fails};
use crate::proxy::Fate;
use crossbeam_channel::bounded;
use integration_tests::PATIENCE;
use integration_tests::cluster::signal;
use integration_tests::dice::{Dice, number};
use integration_tests::processes::{Ended, example, root, run_command};
use integration_tests::shop::Shop;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::process::Command;
use std::{fs, thread};

/// Replaces all files, as a compaction does. The rows get other positions.
const REWRITE: &str = "table = catalog().load_table('@.orders')
    table.overwrite(table.scan().to_arrow().sort_by([('id', 'descending')]))";

/// Returns all values in the order of the ids, with spaces between them.
pub fn orders(lake: &Lake) -> Value {
    lake.python(
        "rows = catalog().load_table('@.orders').scan().to_arrow().sort_by('id').to_pylist()
         show(' '.join(str(value) for row in rows for value in row.values()))",
    )
}

/// Runs a job over changes, each with an id and the new customer.
pub fn apply(lake: &Lake, options: &str, changes: &[(i64, Option<i64>)]) -> Ended {
    let lines = changes.iter().map(|(id, customer)| {
        let row = customer.map(|customer| json!({ "id": id, "customer": customer, "cents": 0 }));
        json!({ "key": id, "after": row }).to_string() + "\n"
    });
    fs::write(lake.path("in"), String::from_iter(lines)).expect("there is room");

    let arguments = lake.expand(&format!(
        "lake --file=in --into=@.orders --roll-ms=999999999999 --parallelism=1 {options}"
    ));
    run_command(
        lake.command(example("shop_changes"))
            .env("RUST_LOG", "error")
            .args(arguments.split_whitespace()),
    )
}

/// Runs a job until its table has all that the database has now.
pub fn finish(shop: &Shop, mut job: Command) {
    let mut running = shop.spawn(job.arg("--savepoint-dir=savepoints"));
    shop.await_confirmation(&mut running);
    shop.catch_up(&mut running);
    signal(running.0.id().into(), Signal::TERM);
    assert!(running.0.wait().expect("it is a child").success(), "{}", shop.read("stderr"));
}

#[test]
fn random_changes_of_a_database_arrive_through_kills_and_a_rewrite() {
    let (Some(lake), Some(shop)) = (Lake::new(), Shop::new(15_000)) else { return };
    let kills = number("TIDEGATE_KILLS").unwrap_or(8);
    let mut dice = Dice::new("upserts");
    let job = |options: &str| {
        lake.follower(&shop, &format!("lake --into=@.orders --by=bucket(2,customer) {options}"))
    };
    let finish = || finish(&shop, job("--roll-ms=60000"));

    for kill in 1..=kills {
        shop.sql("SELECT change(500, 16000)");
        shop.kill_once(job(""), &mut dice);
        if kill % 20 == 4 {
            finish();
            lake.python(REWRITE);
        }
    }
    finish();

    assert!(orders(&lake) == shop.sql("TABLE orders ORDER BY id"), "the table differs");
    shop.assert_fails(shop.spawn(&mut job("--key=cents")), &["key", "cents"]);
    println!(
        "the table of Iceberg equals the database's after {} changes and {kills} kills",
        500 * kills
    );
}

#[test]
fn a_rewrite_between_scan_and_commit_costs_another_scan() {
    let Some(mut lake) = Lake::new() else { return };
    apply(&lake, "", &[(1, Some(1)), (2, Some(2)), (3, Some(3))]).well();
    let (arrived, arrival) = bounded(1);
    let (release, released) = bounded(1);
    watch_commits(&mut lake, move |number| {
        if number == 0 {
            arrived.send(()).unwrap();
            released.recv_timeout(PATIENCE).unwrap()
        }
        Fate::Pass
    });

    thread::scope(|scope| {
        scope.spawn(|| apply(&lake, "", &[(1, Some(9)), (2, None)]).well());
        arrival.recv_timeout(PATIENCE).unwrap();
        lake.python(REWRITE);
        release.send(()).unwrap();
    });
    assert_eq!(orders(&lake), "1 9 0 3 3 0");
}

#[test]
fn each_old_row_is_deleted_once_in_its_own_partition() {
    let Some(lake) = Lake::new() else { return };
    lake.python("catalog().create_namespace('@')
         columns = pa.schema([('id', pa.int32()), ('customer', pa.int64()), ('cents', pa.int64())])
         catalog().create_table('@.orders', columns, properties={'commit.manifest.min-count-to-merge': '6'})");
    apply(&lake, "", &[(8, None)]).well();
    apply(
        &lake,
        "--letters",
        &[
            (1, Some(1)),
            (2, Some(1)),
            (1 << 40, None),
            (3, None),
            (3, Some(1)),
            (4, Some(1)),
            (4, None),
        ],
    )
    .well();
    assert_eq!(fs::read_to_string(lake.path("letters")).unwrap().lines().count(), 1);

    lake.python(
        "from pyiceberg.types import LongType
         catalog().load_table('@.orders').update_schema().update_column('id', LongType()).commit()
         catalog().load_table('@.orders').update_spec().add_identity('customer').commit()",
    );
    for customer in 2..8 {
        apply(&lake, "", &[(1, Some(9)), (1, Some(customer)), (2, None)]).well();
    }

    assert_eq!(orders(&lake), "1 7 0 3 1 0");
    let counts = lake.python("table = catalog().load_table('@.orders')
         show([table.current_snapshot().summary['total-records'], len(table.current_snapshot().manifests(table.io)) <= 8])");
    assert_eq!(counts, json!(["2", true]));
}

#[test]
fn a_delete_file_of_another_engine_applies_only_in_its_partition() {
    let Some(lake) = Lake::new() else { return };
    let rows = [(1, 1), (2, 1), (3, 1), (4, 2), (5, 2)].map(|(id, customer)| (id, Some(customer)));
    apply(&lake, "--by=customer", &rows).well();

    // It names the rows 1 and 4, but belongs to the first customer. pyiceberg only writes manifests of data.
    lake.python("import pyarrow.parquet, pyiceberg.manifest as m, pyiceberg.typedef
         table = catalog().load_table('@.orders')
         paths = sorted(task.file.file_path for task in table.scan().plan_files())
         ids = [pyarrow.parquet.read_table(table.io.new_input(path).open())['id'].to_pylist() for path in paths]
         field = lambda name, kind, id: pa.field(name, kind, False, {'PARQUET:field_id': id})
         columns = pa.schema([field('file_path', pa.string(), '2147483546'), field('pos', pa.int64(), '2147483545')])
         url = table.location() + '/data/deletes.parquet'
         output = table.io.new_output(url).create()
         pyarrow.parquet.write_table(pa.table([paths, [some.index(min(some)) for some in ids]], schema=columns), output)
         output.close()
         sizes = {'record_count': 2, 'file_size_in_bytes': len(table.io.new_input(url))}
         file = m.DataFile.from_args(content=m.DataFileContent(1), file_path=url, file_format='PARQUET', partition=pyiceberg.typedef.Record(1), **sizes)
         file.spec_id = 0
         m.ManifestWriterV2.content = lambda _: m.ManifestContent.DELETES
         m.ManifestWriterV2._meta = property(lambda writer: {**m.ManifestWriter._meta.fget(writer), 'content': 'deletes'})
         transaction = table.transaction()
         transaction.update_snapshot().fast_append().append_data_file(file).commit()
         transaction.commit_transaction()");

    apply(&lake, "--by=customer", &[(2, None)]).well();
    assert_eq!(orders(&lake), "3 1 0 4 2 0 5 2 0");
}

#[test]
fn a_key_in_another_order_deletes_no_other_row() {
    let Some(lake) = Lake::new() else { return };
    let changes = [
        json!({ "key": [2, 1], "after": { "id": 1, "customer": 2, "cents": 0 } }),
        json!({ "key": [1, 2], "after": { "id": 2, "customer": 1, "cents": 0 } }),
        json!({ "key": [2, 1] }),
    ];
    fs::write(lake.path("in"), changes.map(|change| change.to_string()).join("\n")).unwrap();
    let run = |key: &str| {
        let arguments = format!("pairs --file=in --into=@.orders --parallelism=1 --letters {key}");
        run_command(lake.command(example("shop_changes")).args(lake.expand(&arguments).split(' ')))
    };

    assert_fails(run("--key=id --key=customer"), &["(id, customer)", "in the key's order"]);
    assert_eq!(run("--key=customer --key=id").code, Some(0));
    assert_eq!(orders(&lake), "2 1 0");
}

#[test]
fn a_table_that_takes_no_upserts_is_refused() {
    let Some(lake) = Lake::new() else { return };
    lake.python(
        "catalog().create_namespace('@')
         columns = pa.schema([(name, pa.int64()) for name in ['id', 'customer', 'cents']])
         catalog().create_table('@.orders', columns, properties={'format-version': '3'})",
    );

    apply(&lake, "", &[]).is_refused(&["format-version 2"]);
    apply(&lake, "--key=number", &[]).is_refused(&["'number'", "no such field"]);
}

#[test]
fn the_demo_keeps_a_table() {
    let (Some(lake), Some(shop)) = (Lake::new(), Shop::new(0)) else { return };
    shop.sql("DROP TABLE orders");

    let ended = run_command(
        lake.command(root().join(".ci/demo-changes"))
            .arg(example("mirror"))
            .env("DATABASE_URL", &shop.url),
    );
    assert!(ended.code == Some(0) && ended.stdout.contains("equals"), "{ended:?}");
}
