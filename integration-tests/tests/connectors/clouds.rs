//! Checkpoints and files in the stores of Google and Azure: a mock of the first, and Microsoft's emulator of the second.

use super::s3::count_sessions;
use integration_tests::processes::{Running, command, example, root, run_command};
use integration_tests::s3_mock::{BUCKET, MockS3};
use integration_tests::tables::rows;
use integration_tests::{ports, servers, until};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

const AZURE_KEY: &str = "bm90IGEgc2VjcmV0";

/// Creates the container `state` at an address, with a key. Our client can't.
const CREATE_CONTAINER: &str = "
import base64, email.utils, hmac, http.client, sys
date = email.utils.formatdate(usegmt=True)
signed = 'PUT' + '\\n' * 12 + f'x-ms-date:{date}\\nx-ms-version:2023-11-03\\n/shop/shop/state\\nrestype:container'
signature = base64.b64encode(hmac.digest(base64.b64decode(sys.argv[2]), signed.encode(), 'sha256')).decode()
headers = {'x-ms-date': date, 'x-ms-version': '2023-11-03', 'Authorization': f'SharedKey shop:{signature}'}
server = http.client.HTTPConnection(sys.argv[1])
server.request('PUT', '/shop/state?restype=container', headers=headers)
assert server.getresponse().status == 201";

/// Runs a job three times: the second run fences the first and is killed, and the third must have the right answer.
fn fence_kill_and_resume(url: &str, variables: &[(String, String)]) {
    let folder = tempfile::tempdir().expect("a folder");
    let output = folder.path().join("out");
    let isolated = |program: &Path| {
        let mut command = Command::new(program);
        command.env_clear().envs(variables.iter().cloned()).current_dir(&folder);
        command
    };
    let job = |options: &str| {
        let mut job = isolated(&example("flights"));
        count_sessions(&mut job, &output);
        job.args(["--checkpoint-dir", url, "--checkpoint-interval=200", "--state-dir=state"])
            .args(options.split(' '));
        job
    };
    let look = |verb| {
        run_command(isolated(&command()).args(["checkpoint", verb, &format!("{url}/flights")]))
    };

    let mut first = Running(job("--parallelism=2 --source-rate=100").spawn().expect("it starts"));
    until("a checkpoint is complete", || {
        assert!(first.0.try_wait().expect("a child").is_none(), "the job has ended");
        look("list").stdout.contains(" yes ")
    });

    let second = Running(job("--parallelism=3 --source-rate=100").spawn().expect("it starts"));
    until("the first run is fenced", || first.0.try_wait().expect("a child").is_some());
    assert!(!first.0.wait().expect("a child").success());
    drop(second);

    let third = run_command(&mut job("--parallelism=1"));
    assert!(third.code == Some(0) && !third.stderr.contains("WARN"), "{third:#?}");
    assert_eq!(
        rows(&output),
        rows(&root().join("examples/data/expected/tailnum-sessions-24h.csv"))
    );
    assert!(look("verify").well().contains("intact: "));
}

/// Writes partitions of Parquet into a store, and reads them back.
fn write_and_read_files(url: &str, variables: &[(String, String)]) {
    let folder = tempfile::tempdir().expect("a folder");
    for arguments in [
        format!("--to=parquet={url}"),
        format!("--from=parquet={url}/ --to=csv=copy"),
        "--to=csv=direct".to_owned(),
    ] {
        let mut job = Command::new(example("lake_rows"));
        job.env_clear().envs(variables.iter().cloned()).current_dir(&folder);
        run_command(job.args(["--records=1000", "--partitions=3"]).args(arguments.split(' ')))
            .well();
    }

    assert_eq!(rows(&folder.path().join("copy")), rows(&folder.path().join("direct")));
}

#[test]
fn google_has_the_checkpoints_of_a_job_with_the_account_of_its_machine() {
    let server = MockS3::start();
    fence_kill_and_resume(&format!("gs://{BUCKET}/jobs"), &server.environment());
    write_and_read_files(&format!("gs://{BUCKET}/files"), &server.environment());
    assert_eq!(server.authorization(), "Bearer machine");
}

#[test]
fn azure_has_the_checkpoints_of_a_job_with_a_key() {
    let Some(program) = servers::azurite_program() else {
        return;
    };
    let port = ports::lease().to_string();
    let address = format!("127.0.0.1:{port}");
    let mut azurite = Command::new(program);
    azurite
        .args([
            "--disableTelemetry",
            "--inMemoryPersistence",
            "--silent",
            "--blobHost",
            "127.0.0.1",
            "--blobPort",
            &port,
        ])
        .env("AZURITE_ACCOUNTS", format!("shop:{AZURE_KEY}"));
    let _azurite = Running(azurite.spawn().expect("it starts"));
    until("Azurite listens", || TcpStream::connect(&address).is_ok());
    run_command(Command::new("python3").args(["-c", CREATE_CONTAINER, &address, AZURE_KEY])).well();

    let mut variables = MockS3::start().environment();
    variables.push(("AZURE_STORAGE_ENDPOINT".into(), format!("http://{address}/shop")));
    variables.push(("AZURE_STORAGE_ACCOUNT_KEY".into(), AZURE_KEY.into()));
    fence_kill_and_resume("abfss://state@shop.dfs.core.windows.net/jobs", &variables);
    write_and_read_files("abfss://state@shop.dfs.core.windows.net/files", &variables);
}
