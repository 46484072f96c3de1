//! The documents state the defaults of the code, and the examples import only documented modules.
//!
//! `--help`, `tidegate info` and `tidegate config show` are made from `engine/src/constants.rs` and the settings. After
//! you change a default there, these tests list the lines of the documents that still state the old one.

use super::checkout::Checkout;
use clap::{Args, Command};
use integration_tests::processes::root;
use std::collections::BTreeMap;
use std::fs;
use tidegate::EnvArgs;
use tidegate::engine::constants::JOB_MANAGER_HTTP_PORT;

/// Returns the first word of a default without punctuation, so that `10,000)` equals `10000]`.
fn first_word(text: &str) -> String {
    let text = text.trim_start_matches([':', ' ']);
    let word = text.split_whitespace().next().unwrap_or_default();
    word.replace(['`', ',', ';', ')', ']'], "")
}

/// Returns the default of each job option that `--help` shows.
fn defaults() -> BTreeMap<String, String> {
    let options = EnvArgs::augment_args(Command::new("job"));
    let default = |option: &clap::Arg| {
        let help = option.get_help()?.to_string();
        let (_, default) = help.split_once("[default")?;
        Some((option.get_long()?.to_owned(), first_word(default)))
    };
    options.get_arguments().filter_map(default).collect()
}

/// Returns the defaults that a line states, such as 4 for `cores` in "`--cores N`: threads (default 4)".
fn stated_defaults(line: &str) -> Vec<(String, String)> {
    let stated = line.match_indices("(default").filter_map(|(at, found)| {
        let (_, option) = line[..at].rsplit_once("`--")?;
        let end = option.find(|c: char| !c.is_alphanumeric() && c != '-');
        let option = &option[..end.unwrap_or(option.len())];
        Some((option.to_owned(), first_word(&line[at + found.len()..])))
    });
    stated.filter(|(_, value)| !value.is_empty()).collect()
}

/// Returns the ports of addresses in a line that a job or a JobManager should have.
fn stated_ports(line: &str) -> Vec<String> {
    let after = ["127.0.0.1:", "from port "].map(|before| line.split(before).skip(1));
    let digits = |text: &str| text.chars().take_while(char::is_ascii_digit).collect();
    after.into_iter().flatten().map(digits).collect()
}

/// Returns a complaint for each wrong default in a document.
fn wrong_defaults(path: &str, text: &str) -> Vec<String> {
    let (defaults, port) = (defaults(), JOB_MANAGER_HTTP_PORT.to_string());
    let mut complaints = Vec::new();
    for (line, number) in text.lines().zip(1..) {
        for (option, stated) in stated_defaults(line) {
            // Other commands have options, too.
            if let Some(default) = defaults.get(&option).filter(|default| **default != stated) {
                complaints.push(format!(
                    "{path}:{number}: --{option} has the default {default}, not {stated}"
                ));
            }
        }
        for stated in stated_ports(line).iter().filter(|stated| **stated != port) {
            complaints.push(format!("{path}:{number}: the default port is {port}, not {stated}"));
        }
    }
    complaints
}

#[test]
fn documents_state_the_defaults_of_the_code() {
    let checkout = Checkout::here();
    let complaints: Vec<String> =
        checkout.documents().flat_map(|page| wrong_defaults(&page.path, &page.text)).collect();
    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
    let lines = checkout.documents().flat_map(|page| page.text.lines());
    let checked = lines.flat_map(stated_defaults).count();
    assert!(checked > 0, "no document states a default as (default 4)");
}

#[test]
fn a_wrong_default_is_reported_with_its_line() {
    let text = "# Options\n| `--parallelism N` | subtasks (default 7) |\nfrom port 9 on: http://127.0.0.1:9";
    let port = format!("the default port is {JOB_MANAGER_HTTP_PORT}, not 9");
    let expected = [
        "a.md:2: --parallelism has the default 1, not 7".to_owned(),
        format!("a.md:3: {port}"),
        format!("a.md:3: {port}"),
    ];
    assert_eq!(wrong_defaults("a.md", text), expected);
    let text =
        "`--max-parallelism N` (default 1,024), `--checkpoint-interval MS` (default: 10,000)";
    assert!(wrong_defaults("a.md", text).is_empty());
}

/// Returns the lines of an example that import a module without documentation.
fn undocumented_imports(path: &str, text: &str) -> Vec<String> {
    let hidden = ["tidegate::engine", "tidegate::actors"];
    let lines = text.lines().zip(1..);
    let found = lines.filter(|(line, _)| hidden.iter().any(|module| line.contains(module)));
    found.map(|(line, number)| format!("{path}:{number}: {}", line.trim())).collect()
}

#[test]
fn small_examples_import_only_documented_modules() {
    let files = fs::read_dir(root().join("examples")).expect("examples");
    let files = files.flatten().map(|file| file.path());
    let complaints = files
        .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
        .flat_map(|path| {
            let text = fs::read_to_string(&path).expect("a readable example");
            undocumented_imports(&path.to_string_lossy(), &text)
        });
    let complaints: Vec<String> = complaints.collect();
    assert!(
        complaints.is_empty(),
        "export these types from a module in src/lib.rs:\n{}",
        complaints.join("\n")
    );
    let sample = "use tidegate::prelude::*;\nuse tidegate::engine::state::KeyTable;";
    let expected = ["a.rs:2: use tidegate::engine::state::KeyTable;"];
    assert_eq!(undocumented_imports("a.rs", sample), expected);
}
