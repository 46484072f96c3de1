//! The options of `WITH` and `SET`, and the variables in their values.

use crate::problem::{PlanResult, Position, Problem, refuse};
use std::str::FromStr;
use std::time::Duration;
use tidegate::config::values;

/// The limit of milliseconds and bytes, with room to calculate.
const MAX_QUANTITY: u64 = 1 << 48;

/// One `'name' = 'value'`.
#[derive(Clone)]
pub struct Setting {
    pub name: String,
    pub value: String,
    pub position: Option<Position>,
}

impl Setting {
    /// Creates one that the script doesn't contain.
    pub fn implied(name: &str, value: &str) -> Self {
        Setting { name: name.to_owned(), value: value.to_owned(), position: None }
    }

    pub fn invalid(&self, expected: &str) -> Problem {
        Problem::new(format_args!(
            "invalid '{}' = '{:.80}': expected {expected}",
            self.name, self.value
        ))
        .at(self.position)
    }

    pub fn choice<T: Clone>(&self, choices: &[(&str, T)]) -> PlanResult<T> {
        match choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(&self.value)) {
            Some((_, chosen)) => Ok(chosen.clone()),
            None => {
                Err(Problem::unknown(&self.name, &self.value, choices.iter().map(|(name, _)| name))
                    .at(self.position))
            }
        }
    }

    pub fn flag(&self) -> PlanResult<bool> {
        self.choice(&[("true", true), ("false", false)])
    }

    pub fn number<T: FromStr>(&self) -> PlanResult<T> {
        self.value.trim().parse().map_err(|_| self.invalid("a whole number, such as '100'"))
    }

    pub fn duration(&self) -> PlanResult<Duration> {
        let is_usable = |time: &Duration| {
            time.as_millis() < MAX_QUANTITY.into() && time.subsec_nanos().is_multiple_of(1_000_000)
        };
        self.quantity(values::time)
            .filter(is_usable)
            .ok_or_else(|| self.invalid("a time such as '30 s', '5 min' or '7 d'"))
    }

    pub fn bytes(&self) -> PlanResult<u64> {
        let bytes = self.quantity(|text| text.parse().ok().or_else(|| values::bytes(text)));
        bytes
            .filter(|bytes| *bytes < MAX_QUANTITY)
            .ok_or_else(|| self.invalid("a size such as '128 MB'"))
    }

    /// Reads a number with its unit, like the settings of a cluster. Here, any unit may be in the plural.
    fn quantity<T>(&self, parse: impl Fn(&str) -> Option<T>) -> Option<T> {
        let text = self.value.trim().to_lowercase();
        parse(&text).or_else(|| parse(text.trim_end_matches('s')))
    }

    /// Replaces each `${NAME}` with that variable of the environment, and returns the names.
    pub fn expand(&mut self) -> PlanResult<Vec<String>> {
        let mut names = Vec::new();
        let mut expanded = String::new();
        let mut rest = &*self.value;

        while let Some((before, after)) = rest.split_once("${")
            && let Some((name, after)) = after.split_once('}')
        {
            let Ok(value) = std::env::var(name) else {
                refuse!(at: self.position, "'{}' needs the variable {name}, which is not set; export it", self.name);
            };
            expanded.extend([before, &value]);
            names.push(name.to_owned());
            rest = after;
        }

        self.value = expanded + rest;
        Ok(names)
    }
}

/// The options of a table or a script. Of two with one name, the later one counts.
#[derive(Clone, Default)]
pub struct Options(pub Vec<Setting>);

impl Options {
    pub fn get(&self, name: &str) -> Option<&Setting> {
        self.0.iter().rfind(|option| option.name == name)
    }

    pub fn text(&self, name: &str) -> Option<String> {
        self.get(name).map(|option| option.value.clone())
    }

    /// Gives an option the value that it has in `to`, or none. Without a name, all options get theirs.
    pub fn reset(&mut self, name: Option<&str>, to: &Options) {
        let is_meant = |option: &Setting| name.is_none_or(|name| option.name == name);
        self.0.retain(|option| !is_meant(option));
        self.0.extend(to.0.iter().filter(|option| is_meant(option)).cloned());
    }

    pub fn read<T>(
        &self,
        name: &str,
        read: impl FnOnce(&Setting) -> PlanResult<T>,
    ) -> PlanResult<Option<T>> {
        self.get(name).map(read).transpose()
    }

    pub fn required(&self, name: &str) -> PlanResult<&Setting> {
        if let Some(found) = self.get(name) {
            return Ok(found);
        }
        match self.0.iter().find(|option| strsim::damerau_levenshtein(&option.name, name) <= 2) {
            Some(similar) => {
                Err(Problem::unknown("option", &similar.name, [name]).at(similar.position))
            }
            None => refuse!(near: "WITH", "the table lacks the option '{name}'; add it after WITH"),
        }
    }

    /// Refuses all options that are in none of the lists.
    pub fn allow_only(&self, lists: &[&[&str]]) -> PlanResult {
        let known = lists.concat();
        let unknown = self.0.iter().filter(|option| !is_listed(&option.name, &known));
        Problem::all(
            unknown
                .map(|option| Problem::unknown("option", &option.name, &known).at(option.position))
                .collect(),
        )
    }
}

/// Returns `true` if a list has a name. In it, `prefix.*` stands for many.
pub fn is_listed(name: &str, list: &[&str]) -> bool {
    list.iter().any(|known| {
        known.strip_suffix('*').map_or(*known == name, |prefix| name.starts_with(prefix))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn setting(value: &str) -> Setting {
        Setting::implied("x", value)
    }

    #[test]
    fn times_and_sizes_have_the_units_of_flink_and_of_the_settings() {
        let days = [
            "86400000",
            "86400000ms",
            "86400000 milli",
            "86400000  Milliseconds",
            " 86400 s ",
            "86400 secs",
            "1440m",
            "1440 MINUTES",
            "24 hs",
            "1 d",
            "1 ds",
            "23 h 60 min",
        ];
        for day in days {
            assert_eq!(setting(day).duration().ok(), Some(Duration::from_hours(24)), "{day}");
        }
        for size in ["1024", "1024 byte", "1024 bytes", "1k", "1 KBs", "1 KiB"] {
            assert_eq!(setting(size).bytes().ok(), Some(1024), "{size}");
        }
        for wrong in ["", "-1 m", "5 us", "999999999999999999"] {
            assert!(
                setting(wrong).duration().is_err() && setting(wrong).bytes().is_err(),
                "{wrong}"
            );
        }
    }
}
