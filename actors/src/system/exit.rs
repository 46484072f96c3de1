//! Finds out why a process has ended, from its output and its exit status.

/// The last lines of an output that are searched for an error.
const MAX_SEARCHED_LINES: usize = 20;

/// Returns the line of an output that best explains why its process has ended: the last error, or else the last line.
/// Ignores the advice that follows each panic and each invalid argument.
///
/// ```
/// use tidegate::actors::remote::last_words;
///
/// let refused = "error: unexpected argument '--foo'\n\nFor more information, try '--help'.\n";
/// assert_eq!(last_words(refused), "error: unexpected argument '--foo'");
/// ```
pub fn last_words(text: &str) -> String {
    let advice = [
        "note: run with `RUST_BACKTRACE",
        // It follows the message about memory that has run out.
        "skipping backtrace printing",
        "For more information, try",
    ];
    let lines: Vec<&str> = text
        .lines()
        .rev()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !advice.iter().any(|start| line.starts_with(start)))
        .take(MAX_SEARCHED_LINES)
        .collect();

    let is_error = |line: &&&str| line.starts_with("error: ") || line.starts_with("Error: ");
    lines.iter().find(is_error).or(lines.first()).copied().unwrap_or_default().to_owned()
}

/// Returns `true` if a signal from outside ended the process with this [`ExitStatus`](std::process::ExitStatus), so
/// that a new process may succeed. A process that aborted would probably abort again.
///
/// ```
/// use tidegate::actors::remote::was_killed;
///
/// let status = std::process::Command::new("false").status()?;
/// assert!(!was_killed(&status.to_string()));
/// # Ok::<(), std::io::Error>(())
/// ```
pub fn was_killed(status: &str) -> bool {
    // SIGHUP, SIGINT, SIGQUIT, SIGKILL and SIGTERM: other processes and terminals send these.
    let killed = ["signal: 1 ", "signal: 2 ", "signal: 3 ", "signal: 9 ", "signal: 15 "];
    killed.iter().any(|signal| status.starts_with(signal))
}

/// Returns `true` if a process with this [`ExitStatus`](std::process::ExitStatus) has crashed, as after a stack overflow. A new
/// process would probably crash in the same way. Processes that were killed from outside don't count.
///
/// ```
/// use std::process::Command;
/// use tidegate::actors::cluster_client::is_crash;
///
/// let status = |script| Command::new("sh").args(["-c", script]).status().map(|status| status.to_string());
/// assert!(is_crash(&status("kill -SEGV $$")?) && is_crash(&status("exit 3")?));
/// assert!(!is_crash(&status("kill -KILL $$")?) && !is_crash(&status("exit 0")?));
/// # Ok::<(), std::io::Error>(())
/// ```
pub fn is_crash(status: &str) -> bool {
    // A worker without a master exits with 0. A process that could not start has no exit status and no signal.
    let has_failed = status.starts_with("exit status: ") && status != "exit status: 0";
    (has_failed || status.starts_with("signal: ")) && !was_killed(status)
}
