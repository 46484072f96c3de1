//! The layers of the engine and of the JobManager: a module uses those below it, so each can be read and moved without
//! the ones above.

use super::checkout::{Checkout, File};
use super::code::code_of;

/// A folder whose modules lie in layers.
struct Layers {
    folder: &'static str,
    /// The path that names the folder's modules in code.
    root: &'static str,
    /// All modules, the lowest first.
    modules: &'static [&'static str],
}

const ENGINE: Layers = Layers {
    folder: "engine/src/",
    root: "crate::",
    modules: &[
        "time",
        "frontier",
        "watermark_manager",
        "alignment",
        "error",
        "location",
        "constants",
        "hash",
        "memory",
        "checkpoint",
        "channel",
        "clock",
        "addresses",
        "observe",
        "stage",
        "flow",
        "exchange",
        "aggregator",
        "state",
        "graph",
        "metrics",
        "side",
        "splits",
        "origin",
        "waker",
        "build",
        "source",
        "operator",
        "node",
        "watermarks",
        "task",
        "process",
        "sink",
        "job",
        "window",
        "operators",
        "testing",
        "api",
        "pipeline",
    ],
};

const JOBMANAGER: Layers = Layers {
    folder: "cluster/src/jobmanager/",
    root: "crate::jobmanager::",
    modules: &[
        // Settings, permissions and the description of a route.
        "settings",
        "certificates",
        "permission",
        "route",
        "failure",
        // The parts of a JobManager.
        "guard",
        "audit",
        "process_key",
        "sessions",
        "artifact_store",
        "log_store",
        "report_cache",
        "timelines",
        "region_watch",
        "manager",
        // The duties of a JobManager.
        "scheduler",
        "forward",
        "relay",
        "health",
        "admission",
        "outside",
        "founding",
        "peers",
        "member_status",
        "availability",
        "leaving",
        "membership",
        "taskmanagers",
        "orders",
        "logs",
        "plans",
        "masters",
        "regions",
        "handovers",
        "start",
        // The routes.
        "metrics",
        "members",
        "rescale",
        "pool",
        "scaling",
        "reports",
        "tokens",
        "artifacts",
        "program_keeper",
        "history",
        "jobs",
        "upgrade",
        "secrets",
        "job_info",
        "flink",
        "openapi",
        "routes",
    ],
};

impl Layers {
    fn rank(&self, module: &str) -> Option<usize> {
        self.modules.iter().position(|layer| *layer == module)
    }

    /// Returns the complaints about a file in this folder.
    fn check(&self, file: &File, path_in_folder: &str) -> Vec<String> {
        let (module, rest) = path_in_folder.split_once('/').unwrap_or((path_in_folder, ""));
        let module = module.trim_end_matches(".rs");
        // Tests may build on everything.
        if ["lib", "mod"].contains(&module) || path_in_folder.ends_with("tests.rs") {
            return Vec::new();
        }
        let Some(rank) = self.rank(module) else {
            return vec![format!(
                "{}: name the module '{module}' in layers.rs, above the modules that it uses",
                file.path
            )];
        };
        let code = code_of(&file.text);
        let mut used = modules_below(&code, self.root);
        // In `module.rs` and `module/mod.rs`, `super` is the folder. Deeper files name their siblings with it.
        if ["", "mod.rs"].contains(&rest) {
            used.extend(modules_below(&code, "super::"));
        }
        let tests_from = file.tests_from();
        used.retain(|(line, used)| {
            let points_up = self.rank(used).is_some_and(|used| used > rank);
            *line < tests_from && points_up
        });
        let complaint = |(line, used): (usize, &str)| {
            format!(
                "{}:{line}: '{module}' is below '{used}' and must not use it: move down what both need",
                file.path
            )
        };
        used.into_iter().map(complaint).collect()
    }
}

/// Returns the modules that code names directly below `root`, with their lines: `a` and `c` in `root::{a::b, c}`.
fn modules_below<'a>(code: &'a str, root: &str) -> Vec<(usize, &'a str)> {
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    let mut found = Vec::new();
    for (at, _) in code.match_indices(root) {
        // `super::super::a` is above the folder, and `my_crate::a` is another path.
        if code[..at].ends_with(|c| is_name(c) || c == ':') {
            continue;
        }
        let start = at + root.len();
        let mut depth = 0;
        let mut begins_path = true;
        for (offset, c) in code[start..].char_indices() {
            if begins_path && is_name(c) {
                let path = &code[start + offset..];
                let name = path.split(|c| !is_name(c)).next().unwrap_or_default();
                found.push((code[..start + offset].lines().count(), name));
            }
            match c {
                '{' => depth += 1,
                '}' => depth -= 1,
                _ => {}
            }
            begins_path = depth == 1 && (c == '{' || c == ',' || begins_path && c.is_whitespace());
            if depth == 0 {
                break;
            }
        }
    }
    found
}

/// Complains about imports that point up.
pub fn layers_point_down(checkout: &Checkout) -> Vec<String> {
    let complaints = checkout.sources().flat_map(|file| {
        let layers = [ENGINE, JOBMANAGER].into_iter();
        layers.flat_map(|layers| match file.path.strip_prefix(layers.folder) {
            Some(path_in_folder) => layers.check(file, path_in_folder),
            None => Vec::new(),
        })
    });
    complaints.collect()
}

#[test]
fn the_jobmanager_imports_one_way() {
    let check = |path: &str, text: &str| {
        let file = File { path: format!("cluster/src/jobmanager/{path}"), text: text.to_owned() };
        layers_point_down(&Checkout { files: vec![file] })
    };
    for (path, text) in [
        ("settings.rs", "use super::manager::Manager;\n"),
        ("manager.rs", "use super::{failure::Failure, routes};\n"),
        ("manager.rs", "use super::{\n    failure::{Answer, Failure},\n    routes,\n};\n"),
        ("scheduler/masters.rs", "use crate::jobmanager::jobs::find;\n"),
        ("flink/mod.rs", "fn f() { super::routes::configure() }\n"),
        ("unlisted.rs", "fn f() {}\n"),
    ] {
        assert_eq!(check(path, text).len(), 1, "{path}: {text}");
    }
    for (path, text) in [
        ("manager.rs", "use super::settings::{JobManagerSettings, routes};\n"),
        ("manager.rs", "use super::super::routes;\n"),
        ("scheduler/masters.rs", "use super::orders::master_key;\n"),
        ("jobs.rs", "#[cfg(test)]\nmod tests {\n    use super::routes;\n}\n"),
    ] {
        assert_eq!(check(path, text), Vec::<String>::new(), "{path}: {text}");
    }
}
