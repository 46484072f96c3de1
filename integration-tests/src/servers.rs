//! Servers that `make test` provides, and names in variables. Without one, a test fails,
//! or is reported as [skipped](skip).

use crate::this_test::skip;

/// Returns the URL of a PostgreSQL server. `.ci/postgres` starts one.
pub fn postgres() -> Option<String> {
    let advice = "install postgresql, or set TIDEGATE_POSTGRES to a URL";
    find("TIDEGATE_POSTGRES", "PostgreSQL", advice)
}

/// Returns the folder with the programs of PostgreSQL 18, which each test starts for itself.
pub fn postgres_18_programs() -> Option<String> {
    let advice = "install micromamba, and run `make test SUITE=changes`";
    find("TIDEGATE_POSTGRES_18", "PostgreSQL 18", advice)
}

/// Returns the program of an S3 server, which each test starts for itself.
pub fn s3_program() -> Option<String> {
    let advice = "install python3-venv, and run `make s3`";
    find("TIDEGATE_S3_SERVER", "a real S3 server", advice)
}

/// Returns the program of Microsoft's emulator for Azure Storage, which each test starts for itself.
pub fn azurite_program() -> Option<String> {
    let advice = "install Node.js and npm, and run `make test SUITE=azure`";
    find("TIDEGATE_AZURITE", "an emulator of Azure Storage", advice)
}

/// Returns the address of a schema registry, which may still be starting.
pub fn schema_registry() -> Option<String> {
    let advice = "install maven and python3-venv, and run `make test-slow`";
    find("TIDEGATE_TEST_REGISTRY", "a real schema registry", advice)
}

/// Returns the script that runs Debezium.
pub fn debezium() -> Option<String> {
    find("TIDEGATE_DEBEZIUM", "Debezium", "install maven, and run `make test SUITE=changes`")
}

/// Returns the port of MinIO. Iceberg's catalog has the next one.
pub fn lake() -> Option<u16> {
    let advice = "install maven, python3-venv and micromamba, and run `make test SUITE=lakes`";
    find("TIDEGATE_LAKE", "MinIO and a catalog of Iceberg", advice)?.parse().ok()
}

fn find(variable: &str, what: &str, advice: &str) -> Option<String> {
    let value = std::env::var(variable).unwrap_or_default();
    if value.is_empty() || value == "none" {
        skip(what, advice);
        return None;
    }
    Some(value)
}
