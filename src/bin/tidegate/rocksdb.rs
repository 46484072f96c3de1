//! `tidegate rocksdb` provides RocksDB as a shared library for the programs of a crate, as cargo compiles its C++ for a
//! quarter of an hour.

use crate::local_path::local_path;
use clap::Args;
use serde_json::Value;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Fetches the published library.
const FETCH: &str = include_str!("rocksdb/fetch.sh");

/// The settings with which cargo links the library. All paths are relative, so programs also run on other machines.
const CONFIG: &str = include_str!("rocksdb/config.toml");

/// The settings of cargo, in the folder of the workspace.
const CONFIG_FILE: &str = ".cargo/config.toml";

/// The options of `tidegate rocksdb`.
#[derive(Args)]
pub struct RocksDbArgs {
    /// Folder of a crate that uses `tidegate` with the feature `rocksdb`
    #[arg(default_value = ".", value_name = "FOLDER", value_parser = local_path())]
    folder: PathBuf,
}

/// Puts the library into the folder `lib` of the workspace, and lets cargo link it.
pub fn run(arguments: &RocksDbArgs) -> Result<String, String> {
    let (root, version) = requirements(&arguments.folder)?;
    let lib = root.join("lib");
    let library = lib.join("librocksdb.so");
    if !is_version(&library, &version) {
        provide(&version, &lib).map_err(|why| {
            format!("could not put RocksDB {version} into {}: {why}", lib.display())
        })?;
    }

    let config = root.join(CONFIG_FILE);
    let is_linked =
        configure(&config).map_err(|why| format!("could not set {}: {why}", config.display()))?;

    let library = library.display();
    if !is_linked {
        let config = config.display();
        return Ok(format!(
            "RocksDB {version} is in {library}. To link it, add these lines to {config}:\n\n{CONFIG}"
        ));
    }
    Ok(format!(
        "Cargo links RocksDB {version} from {library} instead of compiling it.\n\
         TaskManagers have the library. Elsewhere, copy it beside the program, or into `lib` beside the program's folder.\n"
    ))
}

/// Lets cargo link the library. Returns `false` if the user must do that, because there are other settings already.
fn configure(config: &Path) -> io::Result<bool> {
    match fs::read_to_string(config) {
        Ok(text) => Ok(text.contains("ROCKSDB_LIB_DIR")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            config.parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::write(config, CONFIG).map(|()| true)
        }
        Err(error) => Err(error),
    }
}

/// Returns the workspace of a crate, and the version of RocksDB that it needs.
fn requirements(folder: &Path) -> Result<(PathBuf, String), String> {
    let failed = |why: String| {
        let folder = folder.display();
        format!("could not read the dependencies of the crate in '{folder}': {why}")
    };

    let output = Command::new("cargo")
        .args(["metadata", "--format-version", "1", "--all-features"])
        .current_dir(folder)
        .output()
        .map_err(|error| failed(format!("cargo didn't start: {error}")))?;
    if !output.status.success() {
        return Err(failed(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
    }

    let metadata: Value =
        serde_json::from_slice(&output.stdout).map_err(|error| failed(error.to_string()))?;
    let root = metadata["workspace_root"].as_str().unwrap_or_default();
    let version = version(&metadata).ok_or_else(|| {
        failed("none needs RocksDB; run `cargo add tidegate --features rocksdb` first".to_owned())
    })?;
    Ok((root.into(), version))
}

/// Returns the version of RocksDB in the output of `cargo metadata`: 11.8.1 for the crate's version 0.19.0+11.8.1.
fn version(metadata: &Value) -> Option<String> {
    let package = metadata["packages"]
        .as_array()?
        .iter()
        .find(|package| package["name"] == "librocksdb-sys")?;
    let (_, version) = package["version"].as_str()?.split_once('+')?;
    Some(version.to_owned())
}

/// Copies the library of this installation if it has the right version, and fetches the published one otherwise.
fn provide(version: &str, lib: &Path) -> Result<(), String> {
    let ignored = lib.join(".gitignore");
    if !ignored.exists() {
        fs::create_dir_all(lib)
            .and_then(|()| fs::write(ignored, "librocksdb.so\n"))
            .map_err(|error| error.to_string())?;
    }

    let program = std::env::current_exe().unwrap_or_default();
    if let Some(library) = installed_library(&program, version) {
        let unfinished = lib.join("librocksdb.so.new");
        return fs::copy(&library, &unfinished)
            .and_then(|_| fs::rename(unfinished, lib.join("librocksdb.so")))
            .map_err(|error| error.to_string());
    }

    let output = Command::new("sh")
        .args(["-c", FETCH, "fetch", version])
        .arg(lib)
        .output()
        .map_err(|error| error.to_string())?;
    if output.status.success() {
        return Ok(());
    }
    Err(String::from_utf8_lossy(&output.stderr).trim().to_owned())
}

/// Returns `true` if a file is RocksDB's library of this version.
fn is_version(library: &Path, version: &str) -> bool {
    let bytes = fs::read(library).unwrap_or_default();
    bytes.split(|byte| *byte == 0).any(|text| {
        text.strip_prefix(b"rocksdb_build_git_tag:")
            .and_then(|tag| tag.strip_suffix(version.as_bytes()))
            .is_some_and(|tag| tag.ends_with(b"v"))
    })
}

/// Returns the library that came with a program, in the Debian package or in the archive.
fn installed_library(program: &Path, version: &str) -> Option<PathBuf> {
    let root = program.ancestors().nth(2)?;
    ["lib/tidegate", "lib"]
        .into_iter()
        .map(|folder| root.join(folder).join("librocksdb.so"))
        .find(|library| is_version(library, version))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_library_of_the_package_is_found_like_that_of_the_archive() {
        for path in ["lib/librocksdb.so", "lib/tidegate/librocksdb.so"] {
            let root = tempfile::tempdir().unwrap();
            let library = root.path().join(path);
            fs::create_dir_all(library.parent().unwrap()).unwrap();
            fs::write(&library, "\0rocksdb_build_git_tag:v11.8.1\0").unwrap();

            let program = root.path().join("bin/tidegate");
            assert_eq!(installed_library(&program, "11.8.1"), Some(library));
            assert_eq!(installed_library(&program, "12.0.0"), None);
        }
    }
}
