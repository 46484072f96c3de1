//! Examples in the documentation compile in a user's program, which has fewer dependencies than ours.

use super::checkout::{Checkout, File};
use super::code::numbered;
use std::collections::BTreeSet;

/// The crates of a program whose author followed the README, and the roots that every program has.
const KNOWN: &[&str] =
    &["tidegate", "serde", "jiff", "std", "core", "alloc", "crate", "self", "super"];

/// Complains about crates that users don't have, unless the comment tells how to add them.
pub fn examples_use_the_crates_of_users(checkout: &Checkout) -> Vec<String> {
    let dependencies = dependencies(checkout);
    let mut complaints = Vec::new();
    for file in checkout.sources().filter(|file| has_users(file)) {
        for (number, line) in example_lines(&file.text) {
            for name in first_segments(line) {
                let is_import = line.trim_start().starts_with(&format!("use {name}::"));
                let is_crate = is_import || dependencies.contains(name);
                if !is_crate || KNOWN.contains(&name) || is_introduced(&file.text, name) {
                    continue;
                }
                complaints.push(format!(
                    "{}:{number}: a user's program has no crate `{name}`: import from `tidegate`, or write `cargo add {name}` above the example",
                    file.path
                ));
            }
        }
    }
    complaints
}

/// Returns `true` for the sources of the library. The cluster is a program.
fn has_users(file: &File) -> bool {
    ["src", "engine", "actors", "connectors"].iter().any(|folder| file.is_in(folder))
}

/// Returns `true` if a comment contains the command that adds the crate.
fn is_introduced(text: &str, name: &str) -> bool {
    let command = format!("cargo add {name}");
    let mut comments = text.lines().filter(|line| doc_of(line).is_some());
    comments.any(|line| line.contains(&command))
}

fn doc_of(line: &str) -> Option<&str> {
    let line = line.trim();
    line.strip_prefix("///").or_else(|| line.strip_prefix("//!"))
}

/// Returns the lines of Rust in the examples of a file, also the hidden ones.
fn example_lines(text: &str) -> Vec<(usize, &str)> {
    let (mut lines, mut is_inside, mut is_rust) = (Vec::new(), false, false);
    for (number, line) in numbered(text) {
        let Some(doc) = doc_of(line).map(str::trim) else {
            is_inside = false;
            continue;
        };
        if let Some(language) = doc.strip_prefix("```") {
            is_inside = !is_inside;
            is_rust = !["text", "yaml", "toml", "sh", "json"].contains(&language);
        } else if is_inside && is_rust {
            lines.push((number, doc.strip_prefix("# ").unwrap_or(doc)));
        }
    }
    lines
}

/// Returns the names with which the paths in a line begin, if they can be crates.
fn first_segments(line: &str) -> Vec<&str> {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let begins = line.match_indices("::").filter_map(|(end, _)| {
        let name = line[..end].rsplit(|c| !is_word(c)).next()?;
        let before = &line[..end - name.len()];
        (!before.ends_with([':', '.'])).then_some(name)
    });
    begins.filter(|name| name.starts_with(|c: char| c.is_lowercase())).collect()
}

/// Returns the names of all dependencies in the manifests, as code writes them.
fn dependencies(checkout: &Checkout) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let is_manifest = |file: &&File| file.path.ends_with("Cargo.toml");
    for manifest in checkout.files.iter().filter(is_manifest) {
        let mut is_table = false;
        for line in manifest.text.lines() {
            if line.starts_with('[') {
                is_table = line.contains("dependencies");
            } else if let Some((name, _)) = line.split_once(['.', ' ', '=']).filter(|_| is_table) {
                names.insert(name.replace('-', "_"));
            }
        }
    }
    names
}

#[test]
fn crates_are_found_in_imports_and_paths_of_examples() {
    let check = |comment: &str| {
        let file = |path: &str, text: String| File { path: path.into(), text };
        let text = format!("//! Time.\n\n{comment}\nfn f() {{ tempfile::tempdir() }}\n");
        let manifest = "[dev-dependencies]\ntempfile.workspace = true\nregex-lite = \"1\"\n";
        let files =
            vec![file("engine/src/time.rs", text), file("engine/Cargo.toml", manifest.to_owned())];
        examples_use_the_crates_of_users(&Checkout { files }).len()
    };
    for wrong in [
        "/// ```\n/// use rand::random;\n/// ```",
        "/// ```no_run\n/// # let folder = tempfile::tempdir()?;\n/// ```",
        "/// ```\n/// f(&regex_lite::Regex::new(\"a\"));\n/// ```",
        "/// ```\n/// # Ok::<(), regex_lite::Error>(())\n/// ```",
    ] {
        assert_eq!(check(wrong), 1, "{wrong}");
    }
    for right in [
        "/// See [`tempfile::tempdir`].",
        "/// ```\n/// use tidegate::{prelude::*, testing};\n/// testing::run(jiff::Timestamp::now());\n/// ```",
        "/// ```text\n/// tempfile::tempdir()\n/// ```",
        "/// Run `cargo add tempfile`.\n///\n/// ```\n/// tempfile::tempdir()?;\n/// ```",
        "/// ```\n/// files::tempfile::new();\n/// ```",
    ] {
        assert_eq!(check(right), 0, "{right}");
    }
}
