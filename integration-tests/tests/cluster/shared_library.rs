//! Programs that load RocksDB from a file which only the machine that built them has run on TaskManagers, too.

use integration_tests::cluster::Cluster;
use integration_tests::processes::{example, run_command};
use integration_tests::this_test::skip;
use integration_tests::until;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

const NAME: &str = "librocksdb.so";

/// Returns the file from which a program loads RocksDB; `None` if the program contains it.
fn library_of(program: &Path) -> Option<PathBuf> {
    let listed = Command::new("ldd").arg(program).output();
    let listed = String::from_utf8(listed.expect("ldd starts").stdout).expect("it prints text");
    let mut words = listed.split_whitespace();
    let path = words.find(|word| word.starts_with('/') && word.ends_with(NAME))?;
    Some(path.into())
}

/// Returns `true` if a process has a database in this folder, as `FOLDER/PROCESS/STATE/DATABASE/CURRENT`.
fn has_database(folder: &Path) -> bool {
    let entries = |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().flatten();
    let processes = entries(folder.to_owned());
    let states = processes.flat_map(|process| entries(process.path()));
    let mut databases = states.flat_map(|state| entries(state.path()));
    databases.any(|database| database.path().join("CURRENT").exists())
}

/// Copies a program that was linked to a library by its path. The copy looks for the library by name, as if it had been linked
/// to `librocksdb.so` in a folder.
fn link_by_name(program: &Path, library: &Path, copy: &Path) {
    let mut bytes = fs::read(program).expect("it is built");
    let path = format!("{}\0", library.display());
    let name = format!("{NAME}\0");
    let mut places = bytes.windows(path.len());
    let at = places.position(|text| text == path.as_bytes());
    let at = at.expect("programs contain the names of their libraries");
    bytes[at..at + name.len()].copy_from_slice(name.as_bytes());
    fs::write(copy, bytes).expect("there is room");
    fs::set_permissions(copy, fs::Permissions::from_mode(0o755)).expect("it is ours");
}

#[test]
fn programs_find_the_library_of_their_taskmanager() {
    let program = example("counts");
    let Some(library) = library_of(&program) else {
        skip("RocksDB as a shared library", "install maven");
        return;
    };
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1", "--slots", "1"]);
    let folder = cluster.folder().join("build");
    fs::create_dir(&folder).expect("there is room");
    fs::copy(&library, folder.join(NAME)).expect("there is room");
    let copy = cluster.folder().join("counts");
    link_by_name(&program, &library, &copy);

    let alone = run_command(Command::new(&copy).env_remove("LD_LIBRARY_PATH"));
    assert_eq!(alone.code, Some(127), "no system has it: {alone:#?}");

    let tables = cluster.folder().join("tables");
    let mut job = Command::new(&copy);
    job.env("LD_LIBRARY_PATH", &folder)
        .args(["--parallelism", "1", "--state-backend", "rocksdb"])
        .args(["--state-memory", "1", "--state-dir"])
        .arg(&tables);
    let id = cluster.submit(&mut job);
    fs::remove_dir_all(&folder).expect("it is ours");
    until("the job has a database", || {
        let ended = &cluster.job(&id)["ended"];
        assert!(ended.is_null(), "{}", cluster.run(["logs", &id]).stdout);
        has_database(&tables)
    });
    cluster.until(&id, "RUNNING");
    cluster.run(["cancel", &id]).well();
}
