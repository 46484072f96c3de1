//! The parts of the manual that are made from the code: the references, and the examples with their output.

use clap::Args;
use integration_tests::cluster::Cluster;
use integration_tests::manual::{COMPILED_PAGES, check_page, pages};
use integration_tests::processes::{command, root, run, run_command};
use std::fs;
use std::process::Command;
use tidegate::EnvArgs;
use tidegate::config::{KEYS, Kind};
use tidegate::engine::metrics::{
    MetricSample, MetricValue, built_in_metrics, render_prometheus_as,
};

/// The line of a reference between its introduction and its generated part.
const MARK: &str = "<!-- `make manual` writes the rest of this page. -->\n";

fn check_reference(name: &str, generated: &str) {
    let path = root().join("docs/reference").join(name);
    let text = fs::read_to_string(&path).expect("the page exists");
    let (introduction, _) = text.split_once(MARK).expect("the page has the mark");
    check_page(&path, &format!("{introduction}{MARK}{generated}"));
}

fn row(cells: &[&str]) -> String {
    let cells: Vec<_> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    format!("| {} |\n", cells.join(" | "))
}

fn header(names: &[&str]) -> String {
    format!("\n{}|{}\n", row(names), "---|".repeat(names.len()))
}

#[test]
fn the_reference_has_all_settings() {
    let mut page = header(&["setting", "value", "default", "meaning"]);

    for key in KEYS {
        let kind = match key.kind {
            Kind::OneOf(words) => format!("`{}`", words.join("`, `")),
            other => format!("{other:?}").to_lowercase(),
        };
        let meaning = match key.variable {
            Some(variable) => format!("{}. Also `{variable}`", key.about),
            None => key.about.to_owned(),
        };
        page += &row(&[&format!("`{}`", key.name), &kind, key.default, &meaning]);
    }

    check_reference("settings.md", &page);
}

/// Returns a section with the help of a command, and one for each of its subcommands.
fn describe_command(words: &[&str]) -> String {
    let help = run_command(Command::new(command()).args(&words[1..]).arg("-h")).well();
    let mut sections = help_section(&words.join(" "), &help);

    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    for name in listed.map_while(|line| line.split_whitespace().next()) {
        // Another program has the help of `sql`, and its own page.
        if !["help", "sql"].contains(&name) {
            sections += &describe_command(&[words, &[name]].concat());
        }
    }
    sections
}

fn help_section(title: &str, help: &str) -> String {
    let lines: Vec<_> = help.lines().map(str::trim_end).collect();
    format!("\n## {title}\n\n```text\n{}\n```\n", lines.join("\n"))
}

#[test]
fn the_reference_has_all_commands() {
    let of_jobs = EnvArgs::augment_args(clap::Command::new("PROGRAM")).render_help().to_string();
    let page = describe_command(&["tidegate"]) + &help_section("Options of jobs", &of_jobs);
    check_reference("commands.md", &page);
}

#[test]
fn the_reference_has_all_routes() {
    let cluster = Cluster::start(["--jobmanagers=1", "--taskmanagers=0"]);
    let api = cluster.get("/tidegate/v1/openapi.json");
    let mut page = String::new();

    for group in ["Tidegate", "Flink"] {
        page += &format!("\n## {group}'s routes\n{}", header(&["route", "role", "effect"]));
        for (path, methods) in api["paths"].as_object().unwrap() {
            let routes = methods.as_object().unwrap().iter();
            for (method, route) in routes.filter(|(_, route)| route["tags"][0] == group) {
                let name = format!("`{} {path}`", method.to_uppercase());
                let needs = route["description"].as_str().unwrap_or("none");
                let role = needs.trim_start_matches("A token with the role ");
                page += &row(&[&name, role, route["summary"].as_str().unwrap()]);
            }
        }
    }

    check_reference("rest.md", &page);
}

#[test]
fn the_reference_has_all_metrics() {
    tidegate::connectors::describe_metrics();
    let (of_flink, own): (Vec<_>, Vec<_>) =
        built_in_metrics().partition(|path| path.contains("manager.job."));
    let mut page = String::new();

    for (group, paths) in [("Tidegate", own), ("Flink", of_flink)] {
        let sample = |path: &str| MetricSample {
            scope: Default::default(),
            labels: Default::default(),
            name: path.to_owned(),
            value: MetricValue::Gauge(0.0),
        };
        let samples: Vec<_> = paths.into_iter().map(sample).collect();
        let text = render_prometheus_as(&group.to_lowercase(), &samples);

        page += &format!("\n## {group}'s names\n{}", header(&["metric", "meaning"]));
        for help in text.lines().filter_map(|line| line.strip_prefix("# HELP ")) {
            let (name, meaning) = help.split_once(' ').unwrap();
            page += &row(&[&format!("`{name}`"), meaning]);
        }
    }

    check_reference("metrics.md", &page);
}

/// Returns the name of the example that a text announces at its end.
fn announced_example(text: &str) -> Option<&str> {
    let (_, name) = text.strip_suffix("` runs this program:\n\n")?.rsplit_once("--example ")?;
    Some(name)
}

#[test]
fn pages_show_the_examples_and_their_output_as_they_are() {
    let mut shown = 0;

    for (path, text) in pages() {
        // Prose and blocks alternate. The two blocks after an announcement are the program and its output.
        let mut parts: Vec<String> = text.split("```").map(str::to_owned).collect();
        for (index, prose) in text.split("```").enumerate() {
            let Some(name) = announced_example(prose) else { continue };
            let file = fs::read_to_string(root().join(format!("examples/{name}.rs"))).unwrap();
            let (_header, program) = file.split_once("\n\n").unwrap();

            // A program that reads a file of the checkout is marked `no_run`.
            let language = parts[index + 1].lines().next().unwrap();
            parts[index + 1] = format!("{language}\n{program}");
            parts[index + 3] = format!("text\n{}", run(name, ["--progress=off"]).well());
            shown += 1;
        }

        if parts.join("```") != text {
            check_page(&path, &parts.join("```"));
        }
    }
    assert!(shown >= 6, "only {shown} examples were found");
}

#[test]
fn all_rust_blocks_are_compiled() {
    for (path, _) in pages().iter().filter(|(_, text)| text.contains("```rust")) {
        let is_listed = COMPILED_PAGES.iter().any(|page| path.ends_with(page));
        assert!(is_listed, "list {} in integration-tests/src/manual.rs", path.display());
    }
}

#[test]
fn the_connectors_of_the_manual_are_those_that_pass_the_suite() {
    let read = |path: &str| fs::read_to_string(root().join(path)).unwrap();
    for (test, page) in [("folder_store", "custom"), ("stream_source", "custom-sources")] {
        let file = read(&format!("integration-tests/tests/suite/{test}.rs"));
        let (_header, code) = file.split_once("\n\n").unwrap();
        assert!(read(&format!("docs/connectors/{page}.md")).contains(code), "{page}");
    }
}
