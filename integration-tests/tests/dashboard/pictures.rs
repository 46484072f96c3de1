//! The scenes that the manual shows. `make pictures` saves them.

use super::browser;
use integration_tests::processes::{Running, example};
use integration_tests::{ports, until};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};

#[test]
fn the_example_of_the_manual_names_its_hot_key() {
    let folder = tempfile::tempdir().unwrap();
    let address = SocketAddr::from(([127, 0, 0, 1], ports::lease()));
    let mut job = Command::new(example("bottlenecks"));
    job.args(["hot-key", "--parallelism=4", &format!("--metrics={address}")])
        .args(["--checkpoint-dir=checkpoints", "--checkpoint-interval=1000", "--state-dir=state"])
        .current_dir(&folder)
        .stdout(Stdio::null());

    let _job = Running(job.spawn().unwrap());
    until("the job listens", || TcpStream::connect(address).is_ok());

    browser::run(|page| async move {
        page.open(address, "").await;
        if std::env::var_os("TIDEGATE_SCREENSHOTS").is_some() {
            // A picture should have some history in its charts.
            page.run("return new Promise((done) => setTimeout(done, 15000))").await;
        }

        page.shows("Choose a key").await;
        page.save_picture("dashboard").await;

        page.click("nav a:nth-of-type(3)").await;
        page.shows("waits for its first barrier").await;
        page.save_picture("checkpoints").await;
    });
}
