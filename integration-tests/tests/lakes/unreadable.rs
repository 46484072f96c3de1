//! No object ends a job for good: the error names it, and its advice works.

use crate::lake::{Lake, RECORDS, RECOVERING, assert_fails};
use crate::proxy::{self, Fate};
use flate2::read::GzEncoder;
use integration_tests::processes::{Ended, Running, run_command, sql_program};
use integration_tests::until;
use std::io::Read;

const ROW: &str = "id,part,text\n0,0,a\n";

/// Returns the object that an error names.
#[track_caller]
fn blamed(ended: Ended, words: &[&str]) -> String {
    let named = ended.stderr.rsplit("read ").find(|rest| rest.starts_with("s3://"));
    let url = named
        .and_then(|rest| rest.split(' ').next())
        .map(|url| url.trim_end_matches(':').to_owned());
    assert_fails(ended, words);
    url.expect("it names an object")
}

#[test]
fn a_half_read_object_is_put_back_or_skipped() {
    for format in ["csv", "avro", "parquet"] {
        let Some(lake) = Lake::new() else { return };
        lake.finish(&format!("--to={format}=s3://lake/@ --parallelism=1"));
        let read = format!("--from={format}=s3://lake/@ --to=json=copy --parallelism=1");
        lake.await_checkpoints(&mut lake.start(&read), 2);
        let resume = |more: &str| lake.run(&format!("{read} {RECOVERING} {more}"));

        lake.python(
            "[file] = [file for file in s3.get_file_info(pa.fs.FileSelector('lake/@', recursive=True)) if file.is_file]
             s3.move(file.path, 'lake/@/moved')",
        );
        let url = blamed(resume(""), &["it doesn't exist", ".trust_files(..)", ".skip_files(..)"]);

        // pyarrow uploads in parts, which gives the same bytes another ETag.
        let put_back = |more: &str| {
            lake.python(&format!(
            "with s3.open_output_stream('{url}'[5:]) as out: out.write(s3.open_input_file('lake/@/moved').read() + b'{more}')"
        ))
        };
        put_back("");
        assert_fails(resume(""), &["it was replaced"]);
        put_back("more");
        assert_fails(resume(&format!("--trust={url}")), &["it was replaced"]);
        put_back("");

        let Some(other) = Lake::new() else { return };
        integration_tests::golden::copy(&lake.path(""), &other.path(""));
        other.finish(&lake.expand(&format!("{read} {RECOVERING} --skip={url}")));
        assert!(other.json("copy").len() < RECORDS as usize);

        assert_eq!(resume(&format!("--trust={url}")).code, Some(0));
        lake.assert_whole("json=copy", RECORDS);
    }
}

#[test]
fn a_follower_skips_an_archived_object_until_it_is_restored() {
    let Some(mut lake) = Lake::new() else { return };
    let read = "--from=parquet=s3://lake/@/";
    lake.python("put('lake/@/a', 0)");
    lake.follow(read, 1);
    lake.python("put('lake/@/cold', 2); put('lake/@/d', 1)");

    let store = lake.store;
    lake.store = proxy::start(store, |request| {
        let refusal = "<Error><Code>InvalidObjectState</Code></Error>".to_owned();
        if request.contains("/cold HTTP") { Fate::Answer(403, refusal) } else { Fate::Pass }
    });
    let failed = lake.run(&format!("{read} --follow --to=json=copy {RECOVERING}"));
    let url = blamed(failed, &["it is archived", ".skip_files(..)"]);
    lake.follow(&format!("{read} --skip={url}"), 2);

    if sql_program().is_some() {
        let options = "'connector' = 'filesystem', 'format' = 'parquet', 'path' = 's3://lake/@'";
        let count = |more: &str| {
            lake.sql(&format!(
                "CREATE TABLE t (id INT) WITH ({options}{more}); SELECT max(id) AS n FROM t"
            ))
        };
        assert!(
            count("")
                .stderr
                .contains("it is archived; restore it, or name it in 'source.skip-files'")
        );
        assert_eq!(count(&format!(", 'source.skip-files' = 'other; {url}'")).stdout, "n\n1\n");
    }

    lake.store = store;
    lake.follow(read, 3);
}

#[test]
fn a_followed_local_file_keeps_its_position_while_it_is_skipped() {
    let Some(lake) = Lake::new() else { return };
    std::fs::create_dir(lake.path("in")).unwrap();
    std::fs::write(lake.path("in/a"), ROW).unwrap();
    lake.follow("--from=csv=in", 1);

    std::fs::write(lake.path("in/a"), format!("{ROW}1,0,a\n")).unwrap();
    lake.follow("--from=csv=in --skip=in/a", 1);
    lake.follow("--from=csv=in", 2);
}

#[test]
fn a_source_that_reads_once_keeps_its_skips() {
    let Some(lake) = Lake::new() else { return };
    lake.finish("--to=csv=in --parallelism=1");
    let read = "--from=csv=in --to=json=copy --parallelism=1";
    lake.await_checkpoints(&mut lake.start(&format!("{read} --skip=in/a")), 2);

    assert_fails(lake.run(&format!("{read} {RECOVERING}")), &[r#"skipped files was ["in/a"]"#]);
    lake.finish(&format!("{read} {RECOVERING} --skip=in/a"));
    lake.assert_whole("json=copy", RECORDS);
    lake.finish("--from=csv=gone/*.csv --skip=gone/a.csv --to=json=nothing");
}

#[test]
fn the_header_of_the_first_file_that_is_read_is_checked() {
    let Some(lake) = sql_program().and_then(|_| Lake::new()) else { return };
    std::fs::write(lake.path("a.csv"), ROW).unwrap();
    std::fs::write(lake.path("b.csv"), ROW.replace("text", "texts")).unwrap();

    let script = "CREATE TABLE t (id INT, part INT, text STRING)
        WITH ('connector' = 'filesystem', 'format' = 'csv', 'path' = '*.csv', 'source.skip-files' = 'a.csv'); SELECT * FROM t";
    assert!(lake.sql(script).stderr.contains("the header of *.csv doesn't fit"));
}

#[test]
fn a_parquet_file_without_its_footer_is_explained() {
    let Some(lake) = Lake::new() else { return };
    lake.python(
        "import gzip, os; put('in/a', 0); whole = open('in/a', 'rb').read()
         with gzip.open('packed', 'wb') as file: file.write(whole)
         with open('in/b', 'wb') as file: file.write(whole[:20])
         os.utime('in/b', (0, 0))",
    );

    assert_fails(lake.run("--from=parquet=packed --to=json=once"), &["compressed with gzip"]);
    let log = std::fs::File::create(lake.path("log")).unwrap();
    let _job = Running(
        lake.held("--from=parquet=in --follow --to=json=copy").stderr(log).spawn().unwrap(),
    );
    until("it warns", || {
        std::fs::read_to_string(lake.path("log"))
            .unwrap()
            .contains("in/b is unfinished, and has not grown for a minute")
    });
}

/// Returns the answer to a listing. MinIO takes no odd keys, so these tests have stores of their own.
fn listing(keys: &[&str], size: usize) -> Fate {
    let entry = |key| {
        format!(
            "<Contents><Key>{key}</Key><Size>{size}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        )
    };
    Fate::Answer(
        200,
        format!(
            "<ListBucketResult>{}</ListBucketResult>",
            String::from_iter(keys.iter().map(entry))
        ),
    )
}

fn object(status: u16, header: &str, body: &[u8]) -> Fate {
    let size = body.len();
    let head = format!(
        "HTTP/1.0 {status} OK\r\nETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n{header}\r\n\
         Content-Length: {size}\r\nContent-Range: bytes 0-{}/{size}\r\n\r\n",
        size - 1
    );
    Fate::Raw([head.as_bytes(), body].concat())
}

#[test]
fn an_odd_key_matters_only_to_the_source_that_wants_it() {
    let Some(mut lake) = Lake::new() else { return };
    let keys = ["odd/", "odd/a.csv", "odd/sub/", "odd/t&#x9;b", "odd/x/./y", "odd/x//z"];
    lake.store = proxy::start(lake.store, move |request| match request {
        _ if request.contains("prefix=odd%2F ") || request.contains("prefix=odd%2F&") => {
            listing(&keys, ROW.len())
        }
        _ if request.contains("/a.csv HTTP") => {
            object(206, "Content-Disposition: Übersicht\r\nx-amz-meta-town: Köln", ROW.as_bytes())
        }
        _ => Fate::Pass,
    });

    lake.finish("--to=csv=s3://lake/odd --records=1");
    lake.finish("--from=csv=s3://lake/odd/*.csv --to=json=copy");
    lake.assert_whole("json=copy", 1);

    for (pattern, key) in [("{a*,t*,s*}", "t?b"), ("{a*,x/y}", "x/./y"), ("{a*,x/z}", "x//z")] {
        let read = format!("--from=csv=s3://lake/odd/{pattern} --to=json=copy");
        let url = blamed(lake.run(&read), &[key, "rename it", ".skip_files(..)"]);
        lake.finish(&format!("{read} --skip={url}"));
        lake.assert_whole("json=copy", 1);
    }
}

#[test]
fn a_lasting_cause_is_named_without_a_wait() {
    let Some(mut lake) = Lake::new() else { return };
    lake.store = proxy::start(lake.store, |request| match request {
        _ if request.starts_with("HEAD") || request.contains("/whole ") => {
            object(200, "Age: 0", ROW.as_bytes())
        }
        _ if request.contains("/locked ") => Fate::Answer(400, "KMS.DisabledException".to_owned()),
        _ => Fate::Answer(403, "AccessDenied".to_owned()),
    });

    for (key, cause) in [
        ("whole", "only as a whole"),
        ("locked", "it is encrypted"),
        ("BlobArchived", "AccessDenied"),
    ] {
        let read = format!("--from=csv=s3://lake/{key} --to=json=copy");
        let url = blamed(lake.run(&read), &[cause, ".skip_files(..)"]);
        lake.finish(&format!("{read} --skip={url}"));
    }
}

#[test]
fn an_object_that_google_would_unpack_is_read() {
    let Some(mut lake) = Lake::new() else { return };
    let mut packed = Vec::new();
    GzEncoder::new(ROW.as_bytes(), Default::default()).read_to_end(&mut packed).unwrap();
    lake.store = proxy::start(lake.store, move |request| match request {
        _ if request.contains("list-type=2") => listing(&["in/a.csv"], packed.len()),
        _ if request.contains("accept-encoding: gzip") => {
            object(206, "Content-Encoding: gzip", &packed)
        }
        _ => object(200, "x-goog-stored-content-encoding: gzip", ROW.as_bytes()),
    });

    for url in ["gs://lake/in/", "gs://lake/in/a.csv", "s3://lake/in/"] {
        let mut job = lake.job(&format!("--from=csv={url} --to=json=copy"));
        job.env("GOOGLE_BASE_URL", format!("http://127.0.0.1:{}", lake.store))
            .env("GOOGLE_BEARER_TOKEN", "testing");
        assert_eq!(run_command(&mut job).code, Some(0), "{url}");
        lake.assert_whole("json=copy", 1);
    }
}
