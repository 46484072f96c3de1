//! Tests of the environment's options and of what a job reports before it runs.

use super::*;

fn parse(arguments: &[&str]) -> Result<EnvArgs, clap::Error> {
    let all = std::iter::once("job").chain(arguments.iter().copied());
    OnlyEnv::try_parse_from(all).map(|parsed| parsed.env)
}

#[test]
fn parallelism_and_cores_must_be_at_least_one() {
    for option in ["--parallelism", "--max-parallelism", "--cores"] {
        let error = parse(&[option, "0"]).expect_err("0 is refused");
        assert_eq!(error.exit_code(), 2, "{option}");
        assert!(error.to_string().contains(option), "{error}");
    }
    assert!(parse(&["--parallelism", "32769"]).is_err());
    let args = parse(&["--parallelism", "3"]).expect("a good line");
    assert_eq!(args.parallelism, Some(3));
}

#[test]
fn checkpoints_warn_of_a_source_that_can_not_be_replayed() {
    use tidegate_engine::checkpoint::CheckpointSettings;
    let mut env = StreamEnv::with_parallelism(1);
    let function =
        tidegate_connectors::FunctionSource::new(|_| Ok(tidegate_connectors::SourceStatus::Done));
    env.source::<tidegate_connectors::FunctionSource<u64, _>>("ticker", function)
        .sink("out", tidegate_connectors::BlackHole);
    env.source("numbers", tidegate_connectors::Values::new(0..3))
        .sink("out too", tidegate_connectors::BlackHole);
    let plan = env.graph("job").expect("a graph").plan();
    assert!(plan.warnings.is_empty(), "without checkpoints there is nothing to warn of");
    env.settings_mut().checkpoints = Some(CheckpointSettings::default());
    let plan = env.graph("job").expect("a graph").plan();
    let [warning] = &plan.warnings[..] else {
        panic!("{plan}");
    };
    assert!(warning.contains("'ticker'"), "{warning}");
    assert!(warning.contains("lost at a restart"), "{warning}");
    assert!(plan.to_string().contains(warning));
    let job = env.start("job").expect("starts");
    let metrics = job.telemetry().metrics.snapshot(0);
    let told = metrics.iter().filter(|m| m.name == "loses_records_at_restart");
    assert_eq!(told.count(), 1);
    job.wait().expect("ends well");
}

#[test]
fn the_format_of_a_plan_must_follow_an_equals_sign() {
    let plan = |arguments: &[&str]| parse(arguments).expect("a good line").plan;
    assert_eq!(plan(&[]), None);
    assert_eq!(plan(&["--plan"]), Some(PlanFormat::Picture));
    assert_eq!(plan(&["--plan=json"]), Some(PlanFormat::Json));
    let error = parse(&["--plan", "json"]).expect_err("is the program's own argument");
    assert!(error.to_string().contains("unexpected argument 'json'"), "{error}");
}

#[test]
fn progress_is_shown_only_with_a_command_line() {
    let args = parse(&[]).expect("a good line");
    assert_eq!(args.progress, Some(ShowProgress::Auto));
    assert_eq!(EnvArgs::default().progress, None);
}

#[test]
fn a_main_that_returns_the_error_prints_it_once_and_on_one_line() {
    let env = StreamEnv::with_parallelism(2_000);
    let numbers = tidegate_connectors::Values::new(0..3);
    env.source("numbers", numbers)
        .key_by(|n| *n)
        .reduce(|a, b| a + b)
        .sink("out", tidegate_connectors::BlackHole);
    let error = env.execute("sums").expect_err("too many subtasks");
    assert_eq!(
        format!("Error: {error:?}"),
        "Error: the job 'sums' can't run: parallelism 2000 is above its max_parallelism 1024; \
         lower the one or raise the other"
    );
}

#[test]
fn the_defaults_that_the_configuration_shows_are_those_of_a_job() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), Config::default().show()).expect("it is written");
    let shown = Config::of_file(file.path()).expect("a valid file");
    let args = parse(&["--checkpoint-dir", "/checkpoints"]).expect("a good line");
    let mut completed = args.clone();
    completed.complete(&shown).expect("valid values");
    let settings = job_settings(&args, &Config::default());
    assert_eq!(job_settings(&completed, &shown), settings);
}

#[test]
fn a_source_with_one_reader_forbids_the_trial_of_an_upgrade() {
    use tidegate_connectors::{BlackHole, Values};
    use tidegate_engine::build::OpenContext;
    use tidegate_engine::source::Source;

    struct Slot {
        is_shared: bool,
    }

    impl Source for Slot {
        type Item = u8;
        type Reader = <Values<u8> as Source>::Reader;

        fn open(&self, context: &mut OpenContext<'_>) -> Result<Self::Reader> {
            Values::new([1]).open(context)
        }

        fn bounded(&self) -> bool {
            true
        }

        fn replayable(&self) -> bool {
            true
        }

        fn allows_trial(&self) -> bool {
            self.is_shared
        }
    }

    for is_shared in [true, false] {
        let env = StreamEnv::with_parallelism(1);
        env.source("slot", Slot { is_shared }).sink("nothing", BlackHole);
        assert_eq!(env.graph("changes").expect("it is valid").allows_trial(), is_shared);
    }
}
