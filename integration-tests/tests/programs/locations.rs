//! No URL becomes a local folder.

use integration_tests::processes::{Ended, example, run_command};
use std::fs;
use std::path::Path;
use std::process::Command;

/// Runs a short job in a folder. Its input is the file `numbers`, unless the options name another.
fn run_in(folder: &Path, options: &str) -> Ended {
    fs::write(folder.join("numbers"), "0\n1\n").expect("there is room for files");
    let defaults = [("--from", "file=numbers"), ("--to", "files=out"), ("--state-dir", "state")];

    let mut command = Command::new(example("visits"));
    for (option, value) in defaults.into_iter().filter(|(option, _)| !options.contains(option)) {
        command.args([option, value]);
    }
    run_command(command.args(options.split(' ')).current_dir(folder))
}

fn assert_no_folder_of_a_scheme(folder: &Path) {
    for entry in fs::read_dir(folder).expect("it exists").flatten() {
        assert!(!entry.file_name().to_string_lossy().ends_with(':'), "{entry:?}");
    }
}

#[test]
fn urls_of_unknown_stores_are_refused() {
    for options in [
        "--checkpoint-dir hdfs://bucket/a",
        "--checkpoint-dir OSS://bucket/a",
        "--checkpoint-dir checkpoints --savepoint-dir hdfs://bucket/a",
        "--checkpoint-dir checkpoints --restore hdfs://bucket/a",
        "--state-dir hdfs://bucket/a",
        "--to files=hdfs://bucket/a",
        "--from file=hdfs://bucket/a",
    ] {
        let folder = tempfile::tempdir().unwrap();
        let ended = run_in(folder.path(), options);

        let names_url =
            ended.stderr.contains("://bucket/a") && ended.stderr.contains("not supported");
        assert!(ended.code != Some(0) && names_url, "{options}: {ended:#?}");
        assert_no_folder_of_a_scheme(folder.path());
    }
}

#[test]
fn a_file_url_is_its_path() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("file://{}", folder.path().display());

    let ended = run_in(
        folder.path(),
        &format!("--from file={url}/numbers --to files={url}/parts --checkpoint-dir {url}/saved"),
    );

    assert_eq!(ended.code, Some(0), "{ended:#?}");
    assert!(folder.path().join("parts").is_dir() && folder.path().join("saved/visits").is_dir());
    assert_no_folder_of_a_scheme(folder.path());
}

#[test]
fn checkpoints_that_an_earlier_version_has_put_into_the_folder_of_a_url_are_named() {
    let folder = tempfile::tempdir().unwrap();
    for url in ["hdfs://bucket".to_owned(), format!("file://{}/saved", folder.path().display())] {
        let _ = fs::remove_dir_all(folder.path().join("out"));
        let earlier = run_in(folder.path(), &format!("--checkpoint-dir ./{url}"));
        assert_eq!(earlier.code, Some(0), "{earlier:#?}");

        let refused = run_in(folder.path(), &format!("--checkpoint-dir {url} --restore latest"));
        let (_, advice) =
            refused.stderr.split_once("resume with --restore ").expect(&refused.stderr);
        let (path, _) = advice.split_once(',').unwrap();

        let resumed =
            run_in(folder.path(), &format!("--checkpoint-dir {} --restore {path}", &url[..4]));
        assert_eq!(resumed.code, Some(0), "{resumed:#?}");
    }
}
