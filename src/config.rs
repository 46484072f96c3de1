//! The configuration: environment variables override the file, and options of the command line override both.
//!
//! The file is YAML with Flink's names where a setting means the same: nested, or with dots. `tidegate config show` prints
//! all settings with their defaults as such a file.
//!
//! ```yaml
//! parallelism.default: 4
//! execution.checkpointing:
//!   dir: /var/lib/tidegate/checkpoints
//!   interval: 30 s
//! ```
//!
//! Programs and the `tidegate` command read the file that `TIDEGATE_CONFIG` names. Each setting also has an environment
//! variable: `parallelism.default` is `TIDEGATE__PARALLELISM__DEFAULT`.

mod errors;
mod key;
mod keys;
mod limits;
mod memory;
mod regions;
mod security;
#[cfg(test)]
mod tests;
mod text;
#[doc(hidden)]
pub mod values;
mod variables;

pub use errors::ConfigError;
pub use key::{Key, Kind};
pub(crate) use keys::DEFAULT_STANDBY_TIMEOUT;
pub use keys::KEYS;
pub use tidegate_actors::cluster_client::{
    JobManagers, JobRegionStatus, RegionEndpoint, RegionMove, RegionStatus, RegionsStatus,
};
pub use tidegate_actors::tls::{TlsFiles, TlsSettings};

use limits::check_limits;
use serde_json::Value;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use text::find_missing_space;
use tidegate_actors::cluster_client::SETTINGS_VARIABLE;
use values::{bytes, check, flatten, time};
use variables::{find_misspelled, region_setting};

/// Environment variable with the path of the configuration file.
pub const FILE_VARIABLE: &str = "TIDEGATE_CONFIG";

/// Maximum size of a configuration file. A larger one was probably named by mistake.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// A value and its origin: a file or an environment variable.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Setting {
    value: String,
    origin: String,
}

/// The settings that the user has set, in a file or in environment variables.
///
/// ```
/// use tidegate::config::Config;
///
/// let folder = tidegate::testing::TempDir::new()?;
/// let file = folder.path().join("tidegate.yaml");
/// std::fs::write(&file, "parallelism:\n  default: 4\nheartbeat.timeout: 5 s\n")?;
/// let config = Config::of_file(&file)?;
/// assert_eq!(config.number("parallelism.default"), Some(4));
/// assert_eq!(config.time("heartbeat.timeout"), Some(std::time::Duration::from_secs(5)));
/// assert_eq!(config.text("rest.port"), None, "it isn't set");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Config(BTreeMap<String, Setting>);

impl Config {
    /// Reads the file that `TIDEGATE_CONFIG` names, if it is set, and the environment variables.
    ///
    /// ```
    /// use tidegate::config::Config;
    ///
    /// let config = Config::load()?;
    /// let parallelism = config.number("parallelism.default").unwrap_or(1);
    /// assert!(parallelism >= 1);
    /// # Ok::<(), tidegate::config::ConfigError>(())
    /// ```
    pub fn load() -> Result<Self, ConfigError> {
        let file = std::env::var_os(FILE_VARIABLE).filter(|path| !path.is_empty());
        Self::with_environment(file.map(PathBuf::from).as_deref())
    }

    /// Reads this file and the environment variables.
    ///
    /// ```
    /// use tidegate::config::Config;
    ///
    /// let config = Config::with_environment(None)?;
    /// assert!(config.show().contains("rest.port"));
    /// # Ok::<(), tidegate::config::ConfigError>(())
    /// ```
    pub fn with_environment(file: Option<&Path>) -> Result<Self, ConfigError> {
        let mut config = file.map(Self::of_file).transpose()?.unwrap_or_default();

        for key in KEYS {
            let variables = key.variable.map(str::to_owned).into_iter();
            // Tidegate's variable comes last, so it overrides one that other programs use, too.
            for variable in variables.chain([key.environment_variable()]) {
                if let Ok(value) = std::env::var(&variable) {
                    config.set(key, &value, &variable)?;
                }
            }
        }

        let text = |text: OsString| text.to_string_lossy().into_owned();
        let variables: Vec<(String, String)> =
            std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect();
        for (variable, value) in &variables {
            if let Some((region, field)) =
                region_setting(variable).as_deref().and_then(regions::parse_name)
            {
                config.set_of_region(region, field, value, variable)?;
            }
        }

        let mut errors = find_misspelled(variables.into_iter());
        errors.extend(config.memory_fractions().err());
        ConfigError::join(errors).map_or(Ok(config), Err)
    }

    /// Returns the settings for a job in this process.
    #[doc(hidden)]
    pub fn of_process() -> Result<Self, ConfigError> {
        // All processes of a job must build the same graph, so those on a cluster ignore their machine's configuration.
        if std::env::var_os(SETTINGS_VARIABLE).is_some() { Self::of_job() } else { Self::load() }
    }

    /// Overrides one setting. Errors name its `origin`.
    #[doc(hidden)]
    pub fn replace(&mut self, name: &str, value: &str, origin: &str) -> Result<(), ConfigError> {
        self.set(find(name, origin)?, value, origin)
    }

    /// Returns the settings of a job's process on a cluster, which are those of the program that submitted the job.
    pub(crate) fn of_job() -> Result<Self, ConfigError> {
        let text = std::env::var(SETTINGS_VARIABLE).unwrap_or_default();
        let values: BTreeMap<String, String> = serde_json::from_str(&text).unwrap_or_default();
        let mut config = Config::default();

        // A TaskManager names its volume for state in this way.
        let origin = "ROCKSDB_DATA_DIR";
        if let Ok(folder) = std::env::var(origin) {
            config.set(find("state.backend.rocksdb.localdir", origin)?, &folder, origin)?;
        }

        for (name, value) in values {
            config.set(find(&name, SETTINGS_VARIABLE)?, &value, SETTINGS_VARIABLE)?;
        }
        Ok(config)
    }

    /// Returns the environment variable that passes these settings to the processes of a job.
    pub(crate) fn as_variable(&self) -> (String, String) {
        // Tokens and certificates stay on this machine, and only JobManagers need the settings of proxies and of single regions.
        let values: BTreeMap<&str, &String> = self
            .0
            .iter()
            .filter(|(name, _)| {
                !name.starts_with("security.")
                    && *name != "rest.allowed-origins"
                    && regions::parse_name(name).is_none()
            })
            .map(|(name, setting)| (name.as_str(), &setting.value))
            .collect();
        let text = serde_json::to_string(&values).expect("names and values are texts");
        (SETTINGS_VARIABLE.to_owned(), text)
    }

    /// Reads this file, without environment variables.
    ///
    /// ```
    /// use tidegate::config::Config;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let file = folder.path().join("tidegate.yaml");
    /// std::fs::write(&file, "paralelism.default: 4")?;
    /// let error = Config::of_file(&file).expect_err("a typing error").to_string();
    /// assert!(error.contains("did you mean 'parallelism.default'?"));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn of_file(path: &Path) -> Result<Self, ConfigError> {
        let unreadable =
            |reason: String| ConfigError::File { path: path.display().to_string(), reason };
        let metadata = std::fs::metadata(path).map_err(|error| unreadable(error.to_string()))?;
        if metadata.len() > MAX_FILE_BYTES {
            return Err(unreadable(format!("the file is larger than {MAX_FILE_BYTES} bytes")));
        }

        let bytes = std::fs::read(path).map_err(|error| unreadable(error.to_string()))?;
        let text = text::decode(bytes).map_err(unreadable)?;

        let mut config = Config::default();
        // The parser rejects a file without values, but a file may contain only comments.
        if text.lines().all(|line| line.trim().is_empty() || line.trim().starts_with('#')) {
            return Ok(config);
        }

        // Without the space, YAML reads `rest.port:8081` as one text, and the error would be about something else.
        config
            .add_all(path, &text)
            .map_err(|error| find_missing_space(&text).map_or(error, unreadable))?;
        Ok(config)
    }

    /// Adds the settings of a file.
    fn add_all(&mut self, path: &Path, text: &str) -> Result<(), ConfigError> {
        let unreadable =
            |reason: String| ConfigError::File { path: path.display().to_string(), reason };
        let value: Value =
            serde_saphyr::from_str(text).map_err(|error| unreadable(error.to_string()))?;
        // A file with only `---` sets nothing.
        if value.is_null() {
            return Ok(());
        }
        if !value.is_object() {
            let expected = "expected a setting on each line, such as `parallelism.default: 4`";
            return Err(unreadable(expected.to_owned()));
        }

        let mut found = Vec::new();
        flatten("", &value, &mut found);
        let errors = found
            .into_iter()
            .filter_map(|(name, value)| self.add(path, &name, value).err())
            .collect();
        ConfigError::join(errors).map_or(Ok(()), Err)
    }

    /// Adds a setting of a file.
    fn add(&mut self, path: &Path, name: &str, mut value: String) -> Result<(), ConfigError> {
        let origin = path.display().to_string();
        if let Some((region, field)) = regions::parse_name(name) {
            return self.set_of_region(region, field, &value, &origin);
        }

        let key = find(name, &origin)?;
        // For the parser, the nested and the dotted form of a name are different keys.
        if self.0.contains_key(key.name) {
            return Err(ConfigError::File { path: origin, reason: format!("{name} is set twice") });
        }

        if let Some(folder) = path.parent()
            && key.kind == Kind::File
            && !value.is_empty()
        {
            value = folder.join(&value).to_string_lossy().into_owned();
        }
        self.set(key, &value, &origin)
    }

    fn set(&mut self, key: &Key, value: &str, origin: &str) -> Result<(), ConfigError> {
        let mut value = value.trim().to_owned();
        // The processes of a job may run in another folder.
        if key.kind == Kind::File
            && let Ok(path) = std::path::absolute(&value)
        {
            value = path.to_string_lossy().into_owned();
        }
        if let Kind::OneOf(words) = key.kind
            && let Some(word) = words.iter().find(|word| word.eq_ignore_ascii_case(&value))
        {
            value = (*word).to_owned();
        }

        // The limits of a setting say more than its kind.
        if let Err(reason) = check_limits(key.name, &value).and_then(|()| check(key.kind, &value)) {
            return Err(ConfigError::Value {
                origin: origin.to_owned(),
                name: key.name.to_owned(),
                value,
                reason,
            });
        }

        // An empty variable unsets what the file sets.
        if value.is_empty() {
            self.0.remove(key.name);
        } else {
            self.0.insert(key.name.to_owned(), Setting { value, origin: origin.to_owned() });
        }
        Ok(())
    }

    /// Returns the text of a setting, or `None` if it isn't set.
    ///
    /// ```
    /// use tidegate::config::Config;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let file = folder.path().join("tidegate.yaml");
    /// std::fs::write(&file, "state.backend.type: rocksdb")?;
    /// let config = Config::of_file(&file)?;
    /// assert_eq!(config.text("state.backend.type"), Some("rocksdb"));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn text(&self, name: &str) -> Option<&str> {
        debug_assert!(KEYS.iter().any(|key| key.name == name), "{name} is a setting");
        self.0.get(name).map(|setting| setting.value.as_str())
    }

    /// Returns the number of a setting, or `None` if it isn't set.
    ///
    /// ```
    /// use tidegate::config::Config;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let file = folder.path().join("tidegate.yaml");
    /// std::fs::write(&file, "rest.port: 9000")?;
    /// let config = Config::of_file(&file)?;
    /// assert_eq!(config.number("rest.port"), Some(9000));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn number(&self, name: &str) -> Option<u32> {
        self.text(name)?.parse().ok()
    }

    /// Returns the time of a setting, or `None` if it isn't set.
    ///
    /// ```
    /// use tidegate::config::Config;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let file = folder.path().join("tidegate.yaml");
    /// std::fs::write(&file, "heartbeat.timeout: 1 min 30 s")?;
    /// let config = Config::of_file(&file)?;
    /// assert_eq!(config.time("heartbeat.timeout"), Some(std::time::Duration::from_secs(90)));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn time(&self, name: &str) -> Option<Duration> {
        time(self.text(name)?)
    }

    /// Returns the size of a setting in bytes, or `None` if it isn't set.
    ///
    /// ```
    /// use tidegate::config::Config;
    ///
    /// let config = Config::default().with_defaults();
    /// assert_eq!(config.bytes("taskmanager.memory.process.size"), Some(2 << 30));
    /// ```
    pub fn bytes(&self, name: &str) -> Option<u64> {
        bytes(self.text(name)?)
    }

    /// Returns these settings, and the defaults of all others.
    ///
    /// ```
    /// use tidegate::config::Config;
    ///
    /// assert_eq!(Config::default().with_defaults().number("rest.port"), Some(8081));
    /// ```
    pub fn with_defaults(&self) -> Self {
        let mut all = self.clone();
        for key in KEYS.iter().filter(|key| !key.default.is_empty()) {
            all.0.entry(key.name.to_owned()).or_insert_with(|| Setting {
                value: key.default.to_owned(),
                origin: "the defaults".to_owned(),
            });
        }
        all
    }

    /// Returns the flag of a setting, or `None` if it isn't set.
    ///
    /// ```
    /// use tidegate::config::Config;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let file = folder.path().join("tidegate.yaml");
    /// std::fs::write(&file, "web.submit.enable: true")?;
    /// let config = Config::of_file(&file)?;
    /// assert_eq!(config.flag("web.submit.enable"), Some(true));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn flag(&self, name: &str) -> Option<bool> {
        self.text(name)?.parse().ok()
    }

    /// Returns all settings as a configuration file, with their meaning and the origin of those that are set.
    ///
    /// ```
    /// use tidegate::config::Config;
    ///
    /// let shown = Config::default().show();
    /// assert!(shown.contains("\nparallelism.default: 1\n"));
    /// ```
    pub fn show(&self) -> String {
        let mut text = String::new();
        for key in KEYS {
            let _ = writeln!(text, "# {}", key.about);
            let chosen = self.0.get(key.name);
            let value = chosen.map_or(key.default, |setting| &setting.value);
            let value = if value.is_empty() { "\"\"" } else { value };
            let origin = match (chosen, key.default) {
                (None, _) => String::new(),
                (Some(setting), "") => format!("  # from {}", setting.origin),
                (Some(setting), default) => {
                    format!("  # from {}; default: {default}", setting.origin)
                }
            };
            let _ = writeln!(text, "{}: {value}{origin}", key.name);
        }

        text.push_str(regions::ABOUT);
        let of_regions = self.0.iter().filter(|(name, _)| regions::parse_name(name).is_some());
        for (name, Setting { value, origin }) in of_regions {
            let _ = writeln!(text, "{name}: {value}  # from {origin}");
        }
        text
    }

    /// Returns the number of settings that are set.
    ///
    /// ```
    /// use tidegate::config::Config;
    ///
    /// assert_eq!(Config::default().chosen(), 0);
    /// ```
    pub fn chosen(&self) -> usize {
        self.0.len()
    }
}

fn find(name: &str, origin: &str) -> Result<&'static Key, ConfigError> {
    KEYS.iter()
        .find(|key| key.name == name)
        .ok_or_else(|| ConfigError::Unknown { origin: origin.to_owned(), name: name.to_owned() })
}
