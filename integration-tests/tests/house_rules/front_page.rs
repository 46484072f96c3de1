//! The front page for newcomers: a README of one page, whose first job is a program that compiles within minutes.

use integration_tests::processes::root;
use std::fs;
use std::process::Command;

const README_LINES: usize = 150;

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

#[test]
fn the_readme_is_one_page_and_shows_the_first_job_as_it_is() {
    let readme = read("README.md");
    let lines = readme.lines().count();
    assert!(
        lines <= README_LINES,
        "README.md has {lines} lines, of {README_LINES}: move guides to what they explain"
    );
    let first = read("examples/first.rs");
    let (_, job) = first.split_once("\n\n").expect("a header and the job");
    assert!(
        readme.contains(&format!("```rust\n{job}```")),
        "README.md shows another first job than examples/first.rs"
    );
}

/// Crates that compile C or C++ depend on `cc`. The allocator takes seconds; RocksDB took half an hour.
#[test]
fn the_default_features_compile_no_other_foreign_code_than_the_allocator() {
    let tree = Command::new(env!("CARGO"))
        .args(["tree", "--offline", "--locked", "--package", "tidegate"])
        .args(["--invert", "cc", "--depth", "1", "--prefix", "none"])
        .current_dir(root())
        .output()
        .expect("cargo runs");
    let listed = String::from_utf8_lossy(&tree.stdout);
    let users: Vec<&str> =
        listed.lines().skip(1).filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(users, ["libmimalloc-sys"], "{}", String::from_utf8_lossy(&tree.stderr));
}
