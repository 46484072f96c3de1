//! Files in a bucket, and the faults of a bucket.

use crate::kills::kill_often;
use crate::lake::{Lake, RECORDS, RECOVERING, Refusal, assert_fails};
use crate::proxy::{self, Fate};
use integration_tests::processes::run_command;
use integration_tests::until;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

#[test]
fn each_format_comes_back_through_kills() {
    for format in ["csv", "avro", "parquet", "json"] {
        let Some(lake) = Lake::new() else { return };
        // One file of text has several ranges, and is uploaded in parts.
        let write = format!("--to={format}=s3://lake/@ --words=30 --parallelism=1");
        lake.leave_rows_waiting(&write);
        lake.finish(&format!("{write} {RECOVERING}"));
        std::fs::remove_dir_all(lake.path("checkpoints")).expect("it exists");

        let read = format!("--from={format}=s3a://lake/@ --to=json=copy");
        kill_often(&lake, &read, 5);
        lake.finish(&format!("{read} {RECOVERING}"));
        lake.assert_whole("json=copy", RECORDS);
    }
}

#[test]
fn followed_objects_are_read_once_in_any_order_of_names() {
    for (format, write, extension) in
        [("csv", "pa.csv.write_csv", "gz"), ("parquet", "pq.write_table", "parquet")]
    {
        let Some(lake) = Lake::new() else { return };
        let read = format!("--from={format}=s3://lake/@/ --follow --to=json=copy");

        for round in 0..2 {
            let _job = lake.start(&format!("{read} --parallelism={}", 2 + round));
            lake.python(&format!(
                "rows = lambda n: pa.table(dict(id=range(100 * n, 100 * n + 100), part=[0] * 100, text=['a'] * 100))
                 create = lambda n: s3.open_output_stream(f'lake/@/{{9 - n}}.{extension}')
                 for n in range(4 * {round}, 4 * {round} + 4): {write}(rows(n), out := create(n)); out.close()"));
            until("some rows are copied", || lake.json("copy").len() > 400 * round + 150);
        }

        lake.run(&format!("{} {RECOVERING}", read.replace("--follow", ""))).is_refused(&["follow"]);

        lake.release();
        let mut job = lake.start(&read);
        until("all rows are copied", || lake.json("copy").len() >= 800);
        lake.await_checkpoints(&mut job, 5);
        lake.assert_whole("json=copy", 800);
    }
}

#[test]
fn mistakes_take_one_line_before_anything_starts() {
    let Some(lake) = Lake::new() else { return };
    let job = "--to=parquet=s3://lake/@ --records=10";
    run_command(lake.job(job).env("AWS_SECRET_ACCESS_KEY", "wrong")).is_refused(&[
        "s3://lake/",
        "403",
        "credentials",
    ]);
    lake.run("--to=csv=s3://missing/out").is_refused(&["s3://missing/out", "NoSuchBucket"]);
    lake.run("--to=single=out").is_refused(&["remove .single_file()"]);
    lake.run("--from=csv=s3://lake/@ --to=json=out").is_refused(&["no files found in s3://lake/"]);

    lake.finish(job);
    lake.run(job).is_refused(&["has output of an earlier run", ".overwrite(true)"]);
    lake.finish(&format!("{job} --again"));
    lake.assert_whole("parquet=s3://lake/@", 10);
}

#[test]
fn overwriting_spares_hidden_folders_and_the_files_of_others() {
    let Some(lake) = Lake::new() else { return };
    let job = "--to=parquet=s3://lake/@/_lake/out --records=10 --parallelism=1";
    let part = "part-0-0-00000000000000ff-1.parquet";
    let others = [
        format!(".trash/{part}"),
        format!("_backup/day=1/{part}"),
        format!("day=1/_old/{part}"),
        "part-of-the-quarterlyreports-1".to_owned(),
    ];
    lake.python(&format!(
        "for name in {others:?}: s3.open_output_stream('lake/@/_lake/out/' + name).close()"
    ));

    lake.finish(job);
    lake.run(job).is_refused(&["has output of an earlier run", "/out/folder=0/part-0-0-"]);
    lake.finish(&format!("{job} --again"));

    let files = lake.python(
        "files = s3.get_file_info(pa.fs.FileSelector('lake/@/_lake/out', recursive=True))
         show(sorted(file.path.split('/out/')[1] for file in files if file.is_file and not file.size))",
    );
    assert_eq!(files, serde_json::json!(others));
}

#[test]
fn overwriting_follows_no_link_out_of_its_folder() {
    let Some(lake) = Lake::new() else { return };
    lake.finish("--to=parquet=archive --records=10");
    std::fs::create_dir(lake.path("out")).unwrap();
    std::os::unix::fs::symlink(lake.path("archive"), lake.path("out/old")).unwrap();

    let ended = lake.run("--to=parquet=out --records=10 --again");
    assert_fails(ended, &["out/old/folder=0/part-", "remove the link"]);
    lake.assert_whole("parquet=archive", 10);
}

#[test]
fn waiting_rows_keep_their_path_and_format_and_survive_a_full_disk() {
    let Some(lake) = Lake::new() else { return };
    lake.leave_rows_waiting("--to=csv=out");

    assert_fails(lake.run(&format!("--to=csv=elsewhere {RECOVERING}")), &["path", "elsewhere"]);
    assert_fails(lake.run(&format!("--to=parquet=out {RECOVERING}")), &["Parquet files"]);
    let full = run_command(
        lake.held("--to=csv=out --restart=none").env("FAILPOINTS", "bundle::before_segment=return"),
    );
    assert_fails(full, &[&std::env::temp_dir().display().to_string(), "make room"]);

    lake.finish(&format!("--to=csv=out {RECOVERING}"));
    lake.assert_whole("csv=out", RECORDS);
}

#[test]
fn a_bucket_that_fails_holds_the_job_back_until_the_timeout() {
    let Some(mut lake) = Lake::new() else { return };
    let failures = Arc::new(AtomicU32::new(u32::MAX));
    let left = failures.clone();
    lake.store = proxy::start(lake.store, move |request| {
        // The client itself repeats a request after most other answers, for minutes.
        let fails = request.starts_with("PUT")
            && left.try_update(SeqCst, SeqCst, |left| left.checked_sub(1)).is_ok();
        if fails { Fate::Answer(400, "RequestTimeout".to_owned()) } else { Fate::Pass }
    });

    let endless = lake.run(
        "--to=csv=s3://lake/@ --records=1000000000 --words=200 --roll-bytes=1000000 --timeout=5",
    );
    assert!(endless.peak_bytes < 150 << 20, "{endless:?}");
    assert_fails(endless, &["s3://lake/", ".outage_timeout(..)", "RequestTimeout"]);

    failures.store(4, SeqCst);
    lake.finish("--to=csv=s3://lake/@");
    lake.assert_whole("csv=s3://lake/@", RECORDS);
}

#[test]
fn the_answer_to_the_end_of_an_upload_may_be_lost() {
    let Some(mut lake) = Lake::new() else { return };
    let completions = Arc::new(AtomicU32::new(0));
    let seen = completions.clone();
    lake.store = proxy::start(lake.store, move |request| {
        let is_first =
            request.contains("<CompleteMultipartUpload") && seen.fetch_add(1, SeqCst) == 0;
        if is_first { Fate::LoseAnswer } else { Fate::Pass }
    });

    lake.finish("--to=csv=s3://lake/@ --words=30 --parallelism=1");
    assert_eq!(completions.load(SeqCst), 2, "the file is not sent again");
    lake.assert_whole("csv=s3://lake/@", RECORDS);
}

#[test]
fn a_slow_recovery_holds_the_input_back() {
    let Some(lake) = Lake::new() else { return };
    let job = "--to=csv=out --parallelism=1 --records=10000000";
    lake.leave_rows_waiting(job);

    // The process would die at its hundredth segment, long before the recovery fails.
    let points = "bundle::before_inherited=sleep(3000);bundle::after_inherited=return;bundle::after_segment=100*exit";
    let mut slow = lake.job(&format!("{job} {RECOVERING} --roll-bytes=20000 --restart=none"));
    assert_fails(run_command(slow.env("FAILPOINTS", points)), &["after_inherited"]);
}
