//! Reads a profile from the files of Amazon's tools, `~/.aws/config` and `~/.aws/credentials`.

use super::variables::Variables;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Read};

/// The size limit of each file.
const MAX_FILE_BYTES: u64 = 4 << 20;

/// The profile that the environment chooses.
pub(super) struct Profile {
    pub name: String,
    is_found: bool,
    settings: BTreeMap<String, String>,
}

impl Profile {
    pub fn read(variables: &Variables) -> Result<Self, String> {
        let name = variables.get("AWS_PROFILE").or(variables.get("AWS_DEFAULT_PROFILE"));
        let mut profile = Profile {
            name: name.unwrap_or("default").to_owned(),
            is_found: false,
            settings: BTreeMap::new(),
        };

        // The second file overrides the first.
        for (variable, default) in [
            ("AWS_CONFIG_FILE", "~/.aws/config"),
            ("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials"),
        ] {
            let path = variables.get(variable).unwrap_or(default);
            let path = match path.strip_prefix("~/").zip(variables.get("HOME")) {
                Some((below, home)) => format!("{home}/{below}"),
                None => path.to_owned(),
            };

            // A service may have a home that it can't read, and needs no profile.
            let is_chosen = name.is_some() || variables.get(variable).is_some();
            match File::open(&path).and_then(|file| io::read_to_string(file.take(MAX_FILE_BYTES))) {
                Ok(text) => profile.add(&text),
                Err(error) if error.kind() == ErrorKind::NotFound || !is_chosen => {}
                Err(error) => return Err(format!("could not read {path}: {error}")),
            }
        }
        Ok(profile)
    }

    fn add(&mut self, text: &str) {
        let mut is_inside = false;
        let mut indent_of_setting = usize::MAX;

        for line in text.trim_start_matches('\u{feff}').lines() {
            let content = line.trim_start();
            let indent = line.len() - content.len();
            // A deeper line belongs to the setting above it, such as `s3 =`.
            if content.starts_with(['#', ';']) || indent > indent_of_setting {
                continue;
            }

            if let Some((section, _)) =
                content.strip_prefix('[').and_then(|rest| rest.split_once(']'))
            {
                is_inside = section.trim().trim_start_matches("profile ").trim_matches([' ', '"'])
                    == self.name;
                self.is_found |= is_inside;
                indent_of_setting = usize::MAX;
            } else if is_inside && let Some((name, value)) = content.split_once('=') {
                self.settings.insert(name.trim().to_ascii_lowercase(), value.trim().to_owned());
                indent_of_setting = indent;
            }
        }
    }

    pub fn get(&self, setting: &str) -> Option<&str> {
        self.settings.get(setting).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Returns `true` if the user has named a profile that no file has.
    pub fn is_missing(&self) -> bool {
        !self.is_found && self.name != "default"
    }
}
