//! Scripts for a catalog of Iceberg, as people write them for Flink.

use crate::lake::Lake;
use crate::proxy::{self, Fate};
use integration_tests::processes::{Ended, run_command, sql_program};
use serde_json::json;

const INSERT: &str = "CREATE TABLE c.`@`.t (id BIGINT); INSERT INTO c.`@`.t VALUES (0)";

fn catalog(options: &str) -> String {
    format!(
        "CREATE CATALOG c WITH ('type' = 'iceberg', 'catalog-type' = 'rest', 'uri' = '${{CATALOG}}' {options});"
    )
}

/// Runs `INSERT` with the keys and the endpoint of the bucket in its catalog. Those of its environment are wrong.
fn insert_with(lake: &Lake, host: &str, options: &str) -> Ended {
    let options = format!(
        ", 'io-impl' = 'org.apache.iceberg.aws.s3.S3FileIO', 's3.endpoint' = 'http://{host}:{}', 'client.region' = 'eu-north-1',
         's3.access-key-id' = 'testing', 's3.secret-access-key' = 'testing-secret' {options}",
        lake.store
    );
    let mut command = lake.command(sql_program().expect("the test has looked for it"));
    command
        .env("AWS_ENDPOINT", "http://127.0.0.1:1")
        .env("AWS_SECRET_ACCESS_KEY", "wrong")
        .env("AWS_SESSION_TOKEN", "old");
    run_command(command.arg(lake.expand(&(catalog(&options) + INSERT))).arg("--parallelism=1"))
}

/// Starts a proxy that passes on all requests, and returns its port with their texts in lower case.
fn record(server: u16) -> (u16, crossbeam_channel::Receiver<String>) {
    let (sender, requests) = crossbeam_channel::unbounded();
    let port = proxy::start(server, move |request| {
        drop(sender.send(request.to_lowercase()));
        Fate::Pass
    });
    (port, requests)
}

#[test]
fn the_options_of_a_catalog_lead_to_its_bucket() {
    let Some(mut lake) = sql_program().and(Lake::new()) else { return };
    let (port, requests) = record(lake.store);
    let real = std::mem::replace(&mut lake.store, port);

    let ended = insert_with(&lake, "127.0.0.1", ", 's3.path-style-access' = 'true'");
    assert!(ended.code == Some(0) && !ended.stderr.contains("no effect"), "{ended:?}");
    assert!(requests.try_iter().all(|request| request.contains("/eu-north-1/s3/")));

    for (options, header) in [
        ("'s3.sse.type' = 's3'", "x-amz-server-side-encryption: aes256"),
        (
            "'s3.sse.type' = 'kms', 's3.sse.key' = 'k7'",
            "x-amz-server-side-encryption-aws-kms-key-id: k7",
        ),
        ("'s3.sse.type' = 'dsse-kms'", "x-amz-server-side-encryption: aws:kms:dsse"),
        (
            "'s3.sse.type' = 'custom', 's3.sse.key' = 'AAAA'",
            "x-amz-server-side-encryption-customer-key: aaaa",
        ),
        ("'s3.session-token' = 't7'", "x-amz-security-token: t7"),
    ] {
        // This store has neither keys nor sessions, so it refuses each.
        let ended =
            insert_with(&lake, "127.0.0.1", &format!(", 'outage-timeout' = '0', {options}"));
        assert!(requests.try_iter().any(|request| request.contains(header)), "{header}: {ended:?}");
    }

    let ended = insert_with(
        &lake,
        "localhost",
        ", 'outage-timeout' = '0', 's3.path-style-access' = 'false'",
    );
    let is_in_host = |text: String| text.contains("lake.localhost");
    assert!(requests.try_iter().any(is_in_host) || is_in_host(ended.stderr.clone()), "{ended:?}");
    assert!(
        insert_with(&lake, "127.0.0.1", ", 's3.acl' = 'private'")
            .stderr
            .contains("'s3.acl' is not supported")
    );

    for (options, words) in [
        ("'s3.endpoint' = 'host'", "expected a URL"),
        ("'s3.sse.type' = 'custom', 's3.sse.key' = '?'", "Base64"),
    ] {
        assert!(
            insert_with(&lake, "127.0.0.1", &format!(", {options}")).stderr.contains(words),
            "{words}"
        );
    }

    lake.store = real;
    lake.assert_whole("iceberg=@.t", 1);
}

#[test]
fn the_options_of_a_catalog_shape_its_requests() {
    let Some(mut lake) = sql_program().and(Lake::new()) else { return };
    let (port, requests) = record(lake.catalog);
    lake.catalog = port;

    let basic = "'rest.auth.type' = 'basic', 'rest.auth.basic.username' = 'ann', 'rest.auth.basic.password' = 'x'";
    for (options, words) in [
        ("'header.Polaris-Realm' = 'north'", "polaris-realm: north"),
        (basic, "authorization: basic yw5uong="),
        (
            "'rest.auth.type' = 'OAUTH2', 'token' = 't7', 'token-refresh-enabled' = 'false'",
            "authorization: bearer t7",
        ),
        (
            "'rest.auth.type' = 'sigv4', 'rest.signing-name' = 'glue', 'client.region' = 'eu-west-1'",
            "/eu-west-1/glue/",
        ),
    ] {
        let ended = lake.sql(&(catalog(&format!(", {options}")) + INSERT));
        assert_eq!(ended.code, Some(0), "{ended:?}");
        assert!(requests.try_iter().all(|request| request.contains(words)), "{words}");
    }

    lake.sql(&(catalog(", 'rest.auth.type' = 'none', 'token' = 't7', 'prefix' = 'main'") + INSERT));
    let sent: String = requests.try_iter().collect();
    assert!(sent.contains("/v1/main/namespaces/") && !sent.contains("bearer"), "{sent}");
    assert!(
        lake.sql(&(catalog(", 'header.a b' = 'c'") + INSERT))
            .stderr
            .contains("the name of a header")
    );
}

#[test]
fn a_login_has_its_audience_and_no_redirect_takes_a_header_to_another_host() {
    let Some(mut lake) = sql_program().and(Lake::new()) else { return };
    let (port, requests) = record(lake.catalog);
    lake.catalog = port;
    lake.sql(
        &(catalog(", 'credential' = 'a:b', 'audience' = 'lake', 'resource' = 'urn:7'") + INSERT),
    );
    assert!(requests.try_iter().any(|request| request.contains("&audience=lake&resource=urn%3a7")));

    let redirect =
        format!("HTTP/1.0 307 Moved\r\nLocation: http://localhost:{port}/v1/config\r\n\r\n");
    lake.catalog = proxy::start(port, move |_| Fate::Raw(redirect.clone().into_bytes()));
    let ended = lake.sql(&(catalog(", 'header.X-Api-Key' = 'hush'") + INSERT));
    assert!(ended.stderr.contains("redirects to another server"), "{ended:?}");
    assert!(requests.try_iter().all(|request| !request.contains("hush")));
}

#[test]
fn a_statement_that_flink_would_apply_to_the_catalog_warns() {
    let Some(lake) = sql_program().and(Lake::new()) else { return };
    let warns = |script: &str, words: &str| {
        let ended = lake.sql(&(catalog("") + script));
        assert_eq!(ended.code, Some(0), "{ended:?}");
        ended.stderr.contains(words)
    };

    let filled = "CREATE TABLE c.`@`.t AS SELECT CAST(1 AS BIGINT) AS id";
    assert_eq!([(); 2].map(|()| warns(filled, "exists already")), [false, true]);
    assert!(warns(&format!("DROP TABLE IF EXISTS c.`@`.t; {INSERT}"), "DROP deletes no data"));
    let printed = "CREATE TEMPORARY TABLE c.`@`.p (n INT) WITH ('connector' = 'print'); DROP TEMPORARY TABLE c.`@`.p; SELECT 1";
    assert!(!warns(printed, "Iceberg"));
    assert!(warns("CREATE TABLE c.`@`.`x.y` AS SELECT 1 AS id", "a dot separates namespaces"));

    let keyed = "CREATE TABLE c.`@`.k (id INT PRIMARY KEY) WITH ('table-properties.write.upsert.enabled' = 'true')";
    let appends = |table: &str| {
        warns(&format!("{table}; INSERT INTO c.`@`.k VALUES (1)"), "meant for upserts by (id)")
    };
    assert_eq!([keyed, "CREATE TABLE c.`@`.k (id INT NOT NULL)"].map(appends), [false, true]);
    assert_eq!(lake.python("show(len(ids('iceberg=@.t')))"), json!(3));
}
