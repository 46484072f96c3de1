//! Patterns in the paths of a source.

use super::folder;
use crate::files::FileSource;
use crate::kit::testing::{Reading, read_all};
use std::fs;
use std::time::Duration;

#[test]
fn patterns_select_files_as_in_a_shell() {
    let folder = folder(&[
        ("a.log", b"a\n"),
        ("b.log", b"b\n"),
        ("c.txt", b"c\n"),
        (".d.log", b"hidden\n"),
        ("_e.log", b"metadata\n"),
        ("[f].log", b"f\n"),
        ("f.log", b"other\n"),
    ]);
    fs::create_dir(folder.path().join("2024")).unwrap();
    fs::write(folder.path().join("2024/g.log"), "g\n").unwrap();
    let odd = std::os::unix::ffi::OsStrExt::from_bytes(b"K\xf6ln.log");
    fs::write(folder.path().join::<&std::ffi::OsStr>(odd), "no text\n").unwrap();
    // Links that lead back, and nowhere.
    fs::create_dir(folder.path().join("links")).unwrap();
    std::os::unix::fs::symlink("..", folder.path().join("links/up")).unwrap();
    std::os::unix::fs::symlink("none", folder.path().join("current.log")).unwrap();
    for (pattern, want) in [
        ("[ab].log", &["a", "b"][..]),
        ("?.{txt,log}", &["c", "a", "b", "other"]),
        ("20*", &["g"]),
        ("*/*.log", &["g"]),
        ("**/g.log", &["g"]),
        ("_*", &["metadata"]),
        ("[f].log", &["f"]),
    ] {
        let got = read_all(&FileSource::lines(folder.path().join(pattern)), 1);
        assert_eq!(
            (&got.values[..], got.fault),
            (&want.iter().map(|s| s.to_string()).collect::<Vec<_>>()[..], None),
            "{pattern}"
        );
    }
    let got = read_all(&FileSource::lines(folder.path().join("*.csv")), 1);
    let error = got.fault.expect("there is no such file").to_string();
    assert!(error.starts_with("no file matches '/"), "{error}");
    assert!(error.contains("*.csv'; check the path and the pattern"), "{error}");
}

#[test]
fn a_followed_pattern_waits_for_files_and_their_rotation() {
    let folder = folder(&[("other.txt", b"no\n")]);
    let path = folder.path().join("a.log");
    let source = FileSource::lines(folder.path().join("*.log"));
    let source = source.poll_interval(Duration::from_millis(5));
    tidegate_engine::source::Source::check(&source).unwrap();
    let mut reading = Reading::open(&source, 0, 1).unwrap();
    let mut next = |want: &str| {
        reading.until(|lines| !lines.is_empty()).unwrap();
        let lines = reading.take_records().into_iter().map(|(_, line)| line);
        assert_eq!(lines.collect::<Vec<_>>(), [want]);
    };
    fs::write(&path, "1\n").unwrap();
    next("1");
    fs::write(&path, "1\n2\n").unwrap();
    next("2");
    fs::rename(&path, folder.path().join("a.log.1")).unwrap();
    fs::write(&path, "3\n").unwrap();
    next("3");
}
