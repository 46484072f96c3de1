//! The output of `tidegate info`.

use integration_tests::processes::{command, run_command};
use std::process;
use tidegate::engine::constants::{DEFAULT_MAX_PARALLELISM, JOB_MANAGER_HTTP_PORT};

#[test]
fn info_shows_defaults_and_ports() {
    let info = run_command(process::Command::new(command()).arg("info")).well();
    for value in [DEFAULT_MAX_PARALLELISM, JOB_MANAGER_HTTP_PORT.into()] {
        assert!(info.contains(&format!(" {value}")), "{value}: {info}");
    }
    let url = tidegate::actors::cluster_client::DEFAULT_URL;
    assert_eq!(url, format!("http://127.0.0.1:{JOB_MANAGER_HTTP_PORT}"));
}
