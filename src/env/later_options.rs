//! Options of every job that have no field in `EnvArgs`, because programs may list all of its fields.

use clap::builder::NonEmptyStringValueParser;
use clap::{Arg, ArgAction};
use tidegate_engine::time::Timestamp;

/// Names the job that this program takes over.
pub(super) const UPGRADE: &str = "--job-upgrade";
/// Starts a job without the state of its predecessor.
pub(super) const WITHOUT_STATE: &str = "--job-without-state";
const REWIND: &str = "--job-rewind-event-time";
const NEW_SAVEPOINT: &str = "--job-new-savepoint";

/// Describes the options, so that clap accepts and checks them.
pub(super) fn all() -> [Arg; 4] {
    let option = |id, name: &'static str| Arg::new(id).long(name.trim_start_matches('-'));
    [
        option("job_upgrade", UPGRADE)
            .value_name("NAME")
            .value_parser(NonEmptyStringValueParser::new())
            .requires("jobmanager")
            .help("Start or resume the job with this name, or hand it over to this program if that or its arguments differ"),
        option("job_without_state", WITHOUT_STATE)
            .action(ArgAction::SetTrue)
            .requires("job_upgrade")
            .conflicts_with("restore")
            .help("Start without state if the job with that name has ended"),
        option("job_rewind_event_time", REWIND)
            .value_name("TIME")
            .value_parser(parse_time)
            .help("Set restored event time back to this time, once: 2026-03-01T12:00:00Z, or milliseconds since 1970"),
        option("job_new_savepoint", NEW_SAVEPOINT)
            .value_name("DIR")
            .value_parser(NonEmptyStringValueParser::new())
            .conflicts_with_all(["restore", "jobmanager", "plan"])
            .help("Don't run, but write a savepoint with all states, still empty, for `tidegate state import` to fill"),
    ]
}

/// Returns the name after [`UPGRADE`] in the command line of this process.
pub(super) fn upgraded_job() -> Option<String> {
    value_of(UPGRADE)
}

pub(super) fn starts_without_state() -> bool {
    options().any(|argument| argument == WITHOUT_STATE)
}

pub(super) fn rewound_event_time() -> Option<Timestamp> {
    parse_time(&value_of(REWIND)?).ok()
}

/// Returns the folder of the empty savepoint that the program writes instead of running.
pub(super) fn new_savepoint() -> Option<String> {
    value_of(NEW_SAVEPOINT)
}

fn options() -> impl Iterator<Item = String> {
    std::env::args_os()
        .skip(1)
        .map(|argument| argument.to_string_lossy().into_owned())
        .take_while(|argument| argument != "--")
}

fn value_of(option: &str) -> Option<String> {
    let mut arguments = options();
    while let Some(argument) = arguments.next() {
        match argument.split_once('=') {
            Some((name, value)) if name == option => return Some(value.to_owned()),
            None if argument == option => return arguments.next(),
            _ => {}
        }
    }
    None
}

fn parse_time(text: &str) -> Result<Timestamp, &'static str> {
    let instant = || text.parse().ok().map(jiff::Timestamp::as_millisecond);
    let millis = text.parse().ok().or_else(instant);
    millis.map(Timestamp).ok_or(
        "expected a time with a zone, such as 2026-03-01T12:00:00Z, or milliseconds since 1970",
    )
}
