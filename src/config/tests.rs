//! Tests of the configuration: files, defaults and error messages.

use super::values::check;
use super::*;
use tidegate_engine::checkpoint::restart::MAX_CRASHES;
use tidegate_engine::constants::DEFAULT_STATE_DIR_ON_DISK;

fn read(text: &str) -> Result<Config, String> {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), text).expect("it is written");
    Config::of_file(file.path()).map_err(|error| error.to_string())
}

#[test]
fn nested_and_dotted_names_mean_the_same() {
    let nested = read("execution:\n  checkpointing:\n    interval: 30 s\n    dir: /x\n");
    let dotted = read("execution.checkpointing.interval: 30 s\nexecution.checkpointing.dir: /x\n");
    let values = |config: Result<Config, String>| {
        let config = config.expect("it is good");
        let name = "execution.checkpointing.interval";
        (config.time(name), config.text("execution.checkpointing.dir").map(str::to_owned))
    };
    assert_eq!(values(nested), values(dotted));
    assert_eq!(read("# nothing yet\n"), Ok(Config::default()));
}

#[test]
fn times_may_be_days() {
    let config = read("execution.checkpointing.interval: 2 d").expect("it is good");
    let interval = config.time("execution.checkpointing.interval");
    assert_eq!(interval, Some(Duration::from_secs(172_800)));
    let hours = |text| time(text).map(|time| time.as_secs_f64() / 3600.0);
    for text in ["1d", "1 d", "1 D", "1 day", "24 h", "PT24H"] {
        assert_eq!(hours(text), Some(24.0), "{text}");
    }
    assert_eq!(hours("1 d 12 h"), Some(36.0));
    assert_eq!((hours("d"), hours("1 dog")), (None, None));
    assert!(read("heartbeat.timeout: 99999999999999999999 d").is_err());
}

#[test]
fn errors_name_the_setting_and_what_is_expected() {
    for (text, words) in [
        ("paralelism.default: 4", "did you mean 'parallelism.default'?"),
        ("zzz: 1", "`tidegate config show` lists all settings"),
        ("rest.port: http", "expected a whole number from 1 on"),
        ("heartbeat.timeout: soon", "expected a time such as"),
        ("state.backend.type: redis", "expected one of auto, memory"),
        ("rest.port: 1\nrest:\n  port: 2", "is set twice"),
        ("rest.port: [", "could not read the configuration"),
        ("rest.port: http\nzzz: 1", "from 1 on\n"),
        ("rest.port: http\nzzz: 1", "lists all settings"),
    ] {
        let error = read(text).expect_err(text);
        assert!(error.contains(words), "{text}: {error}");
    }
}

#[test]
fn a_missing_space_after_a_colon_is_named() {
    for (text, line) in [
        ("parallelism.default:2", "line 1"),
        ("rest.port: 9000\nparallelism.default:2\n", "line 2"),
        ("parallelism.default:2\nrest.port: 9000\n", "line 1"),
        ("parallelism:\n  default:2\n", "line 2"),
        ("# all\nrest.port:9000\nparallelism.default:2\n", "line 2"),
    ] {
        let error = read(text).expect_err(text);
        let words = format!("{line} has no space after the colon; write `");
        assert!(error.contains(&words), "{text}: {error}");
    }
    let error = read("parallelism.default:2").expect_err("no space");
    assert!(error.ends_with("write `parallelism.default: 2`"), "{error}");
    let error = read("zzz: 1\njobmanager.members:\n  http://a:1,\n  http://b:1").expect_err("zzz");
    assert!(error.contains("unknown setting 'zzz'"), "{error}");
    let error = read("parallelism.default = 2").expect_err("no colon");
    assert!(error.contains("such as `parallelism.default: 4`"), "{error}");
}

/// Returns the error for an environment variable, if it has one.
fn misspelled(variable: &str, value: &str) -> Option<String> {
    let variables = std::iter::once((variable.to_owned(), value.to_owned()));
    ConfigError::join(variables::find_misspelled(variables)).map(|error| error.to_string())
}

#[test]
fn misspelled_variables_are_rejected_with_the_variable_that_was_meant() {
    for (variable, setting) in [
        ("TIDEGATE__PARALELISM__DEFAULT", "parallelism.default"),
        ("TIDEGATE__CHECKPOINT__DIR", "execution.checkpointing.dir"),
        ("TIDEGATE__REST_PORT", "rest.port"),
        ("TIDEGATE_PARALLELISM_DEFAULT", "parallelism.default"),
        ("tidegate__parallelism__default", "parallelism.default"),
        ("TIDEGATE__TASKMANAGER__NUMBER_OF_TASK_SLOTS", "taskmanager.numberOfTaskSlots"),
    ] {
        let error = misspelled(variable, "4").expect(variable);
        let key = find(setting, "").expect("a setting");
        let wanted = key.environment_variable();
        assert!(error.starts_with(&format!("{variable}: unknown setting '")), "{error}");
        assert!(
            error.ends_with(&format!("; did you mean '{setting}', which is {wanted}?")),
            "{error}"
        );
    }
}

#[test]
fn settings_and_other_variables_are_accepted() {
    for key in KEYS {
        assert_eq!(misspelled(&key.environment_variable(), "4"), None);
    }
    for (variable, value) in [
        (FILE_VARIABLE, "/etc/tidegate.yaml"),
        (SETTINGS_VARIABLE, "{}"),
        ("TIDEGATE_TOKEN", "4"),
        ("TIDEGATE_MEMORY", "4"),
        ("TIDEGATE_PARALLELISM", "4"),
        ("TIDEGATE_JOBMANAGER", "4"),
        // Kubernetes sets these for a service `tidegate-rest`.
        ("TIDEGATE_REST_PORT", "tcp://10.0.0.7:8081"),
        ("TIDEGATE_REST_SERVICE_HOST", "10.0.0.7"),
        ("PARALLELISM__DEFAULT", "4"),
    ] {
        assert_eq!(misspelled(variable, value), None, "{variable}");
    }
}

#[test]
fn the_shown_settings_are_a_valid_file_with_the_same_meaning() {
    let config = read("parallelism.default: 4\nrestart-strategy: fixed:3:100").expect("it is good");
    let shown = config.show();
    assert!(shown.contains("default: 1\n") && shown.contains("from "), "{shown}");
    let again = read(&shown).expect("it is good");
    assert_eq!(again.number("parallelism.default"), Some(4));
    assert_eq!(again.text("restart-strategy"), Some("fixed:3:100"));
    assert_eq!(again.time("heartbeat.timeout"), Some(Duration::from_secs(2)));
}

#[test]
fn defaults_fit_and_names_are_used_once() {
    let mut names: Vec<&str> = KEYS.iter().map(|key| key.name).collect();
    for key in KEYS {
        assert_eq!(check(key.kind, key.default), Ok(()), "{}", key.name);
    }
    let about = |name: &str| find(name, "").expect("a setting").about;
    assert!(about("restart-strategy").contains(&format!(" {MAX_CRASHES} times")));
    assert!(about("state.backend.rocksdb.localdir").contains(DEFAULT_STATE_DIR_ON_DISK));
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), KEYS.len());
}

#[test]
fn all_processes_of_a_job_get_the_settings_of_its_submission() {
    let config = read("parallelism.default: 4").expect("it is good");
    let (name, value) = config.as_variable();
    assert_eq!(
        (name.as_str(), value.as_str()),
        (SETTINGS_VARIABLE, r#"{"parallelism.default":"4"}"#)
    );
}

#[test]
fn settings_of_single_regions_have_names_that_users_choose() {
    let text = "cross-region.regions:\n  us-west-2:\n    endpoint: https://west:8081\n\
                regions.EU_1.health-check-path: /ready\n";
    let config = read(text).expect("it is valid");
    let known = ["us-west-2".to_owned(), "eu-1".to_owned()];
    for config in [read(&config.show()).expect("it is valid"), config] {
        let endpoint = config.region_endpoints(&known)["us-west-2"].to_string();
        assert_eq!(endpoint, "https://west:8081");
        assert_eq!(config.region_check_paths(&known)["eu-1"], "/ready");
        assert!(!config.as_variable().1.contains("west"));
    }
    for (text, expected) in [
        ("regions.west.endpoint: west", "expected a URL"),
        ("regions.west.health-check-path: up", "expected a path"),
        ("regions.a/b.endpoint: http://a", "invalid region 'a/b'"),
        ("regions.west.port: 1", "unknown setting"),
    ] {
        let error = read(text).expect_err(text);
        assert!(error.contains(expected), "{error}");
    }
    let variable = "TIDEGATE__CROSS_REGION__REGIONS__US_WEST_2__ENDPOINT";
    assert_eq!(misspelled(variable, "https://west:8081"), None);
}

#[test]
fn line_ends_and_encodings_of_other_systems_are_read() {
    let text = "# café\nparallelism.default: 4\n";
    let marked = format!("\u{feff}{text}");
    for bytes in [
        text.replace('\n', "\r").into_bytes(),
        marked.replace('\n', "\r\n").into_bytes(),
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), &bytes).unwrap();
        let config = Config::of_file(file.path()).unwrap();
        assert_eq!(config.text("parallelism.default"), Some("4"), "{bytes:?}");
    }

    assert!(read("# port\rrest.port:8081\r").unwrap_err().contains("line 2 has no space"));
    assert!(read("#\0\n\0a\0").unwrap_err().contains("save it as UTF-8"));
}
