//! Other programs read our Parquet files, and we read theirs.

use crate::lake::{Lake, Refusal, assert_fails};
use serde_json::{Value, json};
use std::fs;

/// Returns a record with a field of each kind.
pub fn all_types(id: u64) -> Value {
    json!({
        "id": id, "at": 1_772_366_400_123_i64, "instant": "2026-03-01T12:00:00.000456Z", "local": "1969-12-31T23:59:59",
        "day": "9999-12-31", "time": "08:30:00", "price": "12.30", "ratio": 0.25, "colour": "Green", "host": "::1",
        "raw": [0, 255], "tags": ["a", null], "counts": { "b": -2 }, "pair": (id == 0).then_some((true, 1.5)),
    })
}

/// Returns the first of those records as Python prints it.
pub fn all_types_in_python() -> Value {
    json!({
        "id": 0, "at": "2026-03-01 12:00:00.123000+00:00", "instant": "2026-03-01 12:00:00.000456+00:00",
        "local": "1969-12-31 23:59:59", "day": "9999-12-31", "time": "08:30:00", "price": "12.30", "ratio": 0.25,
        "colour": "Green", "host": "::1", "raw": "b'\\x00\\xff'", "tags": ["a", null], "counts": [["b", -2]],
        "pair": { "0": true, "1": 1.5 },
    })
}

#[test]
fn all_types_go_through_pyarrow_and_duckdb() {
    let Some(lake) = Lake::new() else { return };
    let records = [all_types(0), all_types(1)];
    fs::write(lake.path("in"), json!(records).to_string()).expect("there is room");
    lake.finish("--kind=types --from=json=in --to=parquet=ours");

    let first = lake.python(
        r#"import duckdb
        [rows] = files('parquet=ours')
        show(rows.to_pylist()[0])
        pq.write_table(rows, 'spark', use_deprecated_int96_timestamps=True, compression='gzip')
        pq.write_table(rows.rename_columns([name.upper() for name in rows.column_names]), 'upper', coerce_timestamps='us')
        changed = "price::decimal(9, 2) as price, ratio::decimal(30, 3) as ratio"
        duckdb.sql(f"copy (select * replace ({changed}) from 'ours/*/*.parquet') to 'duck' (format parquet)")"#);
    assert_eq!(first, all_types_in_python());

    for file in ["ours", "spark", "upper", "duck"] {
        lake.finish(&format!("--kind=types --from=parquet={file} --to=json=copy"));
        assert_eq!(lake.json("copy"), records, "{file}");
    }
}

#[test]
fn folders_fill_fields_and_bad_rows_become_dead_letters() {
    let Some(lake) = Lake::new() else { return };
    lake.python(
        "rows = pa.table(dict(id=[1, -2, None, 4], part=[7] * 4, text=['a/b c'] * 4, unread=[0.5] * 4))
         pq.write_to_dataset(rows, 'in', ['part', 'text'], row_group_size=3)
         pq.write_table(rows.drop_columns('id'), 'other')");

    assert_fails(
        lake.run("--from=parquet=in --to=json=copy"),
        &[".parquet:2", "'id'", ".on_error("],
    );
    assert_fails(
        lake.run("--from=parquet=other --to=json=copy --letters=bad/letters"),
        &["other", "has no field 'id'"],
    );
    lake.finish("--from=parquet=in --to=json=copy --letters=bad/letters");
    assert_eq!(lake.json("copy"), [1, 4].map(|id| json!({ "id": id, "part": 7, "text": "a/b c" })));
    assert_eq!(lake.json("bad").len(), 2);
}

#[test]
fn subtasks_share_the_row_groups_of_a_large_file() {
    let Some(lake) = Lake::new() else { return };
    lake.python(
        "rows = pa.table(dict(id=range(700), part=[0] * 700, text=['a'] * 700, unread=[os.urandom(100_000) for _ in range(700)]))
         pq.write_table(rows, 'lake/@/large', filesystem=s3, row_group_size=45)");

    lake.finish("--from=parquet=s3://lake/@/large --to=json=copy --parallelism=3");
    lake.assert_whole("json=copy", 700);
    assert!(lake.path("copy/part-2-0").exists());
}

#[test]
fn a_damaged_file_is_named() {
    let Some(lake) = Lake::new() else { return };
    lake.python("pq.write_table(pa.table(dict(id=[1, 2], part=[0, 0], text=['a', 'b'])), 'good', compression='lz4')");
    let good = fs::read(lake.path("good")).expect("it was written");
    let huge_at =
        |at: usize| [&good[..at], &[0xfe, 0xff, 0xff, 0xff, 0x0f], &good[at + 1..]].concat();

    for (bytes, reason) in [
        (good[..good.len() / 2].to_vec(), "footer"),
        (huge_at(7), "claims 2147483647 bytes"),
        (huge_at(12), "claims 2147483647 values"),
    ] {
        fs::write(lake.path("damaged"), bytes).expect("there is room");
        lake.run("--from=parquet=damaged --to=json=copy")
            .is_refused(&["could not read damaged as Parquet", reason]);
    }
}

#[test]
fn a_thousand_partitions_get_one_file_each_at_any_checkpoint_interval() {
    let Some(lake) = Lake::new() else { return };
    let job = "--to=parquet=out --partitions=1000 --records=100000 --words=4 --parallelism=1 --source-rate=25000";
    let ended =
        lake.finish(&format!("{job} --checkpoint-dir=checkpoints --checkpoint-interval=200"));
    assert!(ended.peak_bytes < 256 << 20, "{ended:?}");

    let exact = lake.python(
        "found = sorted(rows['id'].to_pylist() for rows in files('parquet=out'))
         show(found == [list(range(part, 100_000, 1000)) for part in range(1000)])",
    );
    assert_eq!(exact, true);
}
