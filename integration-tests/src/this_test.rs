//! The running test: its name, the processes that it starts from its own program, and the parts that it skips.

use std::process::Command;
use std::thread;

/// Returns the whole name of the running test.
///
/// # Panics
///
/// Panics on another thread than the test's, which alone has that name.
pub fn name() -> String {
    let thread = thread::current();
    let name = thread.name().expect("this is the thread of a test");
    name.to_owned()
}

/// Returns a command that runs an ignored test of this program. `module` is the `module_path!()` of that test.
///
/// # Panics
///
/// Panics if the module is the root of its program.
pub fn child(module: &str, test: &str) -> Command {
    let (_program, module) = module.split_once("::").expect("tests are in modules");
    let name = format!("{module}::{test}");

    let mut command = Command::new(std::env::current_exe().expect("Linux knows it"));
    command.args(["--exact", &name, "--ignored", "--nocapture"]);
    command
}

/// Reports that this machine can't test something. `make test` lists these lines at its end, and
/// fails for them in CI.
///
/// # Panics
///
/// Panics with the advice unless the caller of the test reports skips. Cargo would print `ok`.
pub fn skip(what: &str, advice: &str) {
    report_skip("NOT TESTED", what, advice);
}

/// Like [`skip`], for something that no script can install. CI doesn't fail for it.
///
/// # Panics
///
/// Panics as [`skip`] does.
pub fn skip_optional(what: &str, advice: &str) {
    report_skip("NOT TESTED (optional)", what, advice);
}

fn report_skip(mark: &str, what: &str, advice: &str) {
    let is_allowed = std::env::var_os("TIDEGATE_ALLOW_SKIPS").is_some_and(|value| value == "1");
    assert!(is_allowed, "could not test {what}: {advice}, or use `make test TEST=name`");
    println!("{mark}: {what}; {advice}");
}
