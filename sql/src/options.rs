//! The options of `WITH` and `SET`, and the variables in their values.

use crate::problem::{Planned, Position, Problem, refuse};
use std::time::Duration;

#[derive(Clone)]
pub struct Setting {
    pub name: String,
    pub value: String,
    pub position: Option<Position>,
}

impl Setting {
    pub fn invalid(&self, expected: &str) -> Problem {
        Problem::new(format_args!(
            "invalid '{}' = '{:.80}': expected {expected}",
            self.name, self.value
        ))
        .at(self.position)
    }

    pub fn choice<T: Clone>(&self, choices: &[(&str, T)]) -> Planned<T> {
        match choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(&self.value)) {
            Some((_, chosen)) => Ok(chosen.clone()),
            None => {
                Err(Problem::unknown(&self.name, &self.value, choices.iter().map(|(name, _)| name))
                    .at(self.position))
            }
        }
    }

    pub fn flag(&self) -> Planned<bool> {
        self.choice(&[("true", true), ("false", false)])
    }

    pub fn duration(&self) -> Planned<Duration> {
        let units = [
            (" ms milli millisecond", 1),
            ("s sec second", 1000),
            ("m min minute", 60_000),
            ("h hour", 3_600_000),
            ("d day", 86_400_000),
        ];
        self.quantity(&units)
            .map(Duration::from_millis)
            .ok_or_else(|| self.invalid("a time such as '30 s', '5 min' or '7 d'"))
    }

    pub fn bytes(&self) -> Planned<u64> {
        let units = [(" b byte", 1), ("k kb", 1 << 10), ("m mb", 1 << 20), ("g gb", 1 << 30)];
        self.quantity(&units).ok_or_else(|| self.invalid("a size such as '128 MB'"))
    }

    /// Reads a number and one of the names of a unit. A list of names that starts with a space allows none.
    fn quantity(&self, units: &[(&str, u64)]) -> Option<u64> {
        let text = self.value.trim().to_lowercase();
        let (number, unit) = text.split_at(
            text.find(|character: char| !character.is_ascii_digit()).unwrap_or(text.len()),
        );
        let factor_of =
            |unit: &str| units.iter().find(|(names, _)| names.split(' ').any(|name| name == unit));

        let (_, factor) =
            factor_of(unit.trim()).or(factor_of(unit.trim().trim_end_matches('s')))?;
        number.parse::<u64>().ok()?.checked_mul(*factor).filter(|product| *product < 1 << 48)
    }

    /// Returns `true` if the text of the script contains a secret here.
    pub fn has_literal_secret(&self) -> bool {
        let name = self.name.to_lowercase();
        let value = &self.value;
        let secret = if let Some((_, rest)) = value.split_once("password=") {
            rest.trim_start_matches(['"', '\''])
        } else if ["password", "secret", "token", "user-info", "key.pem", "jaas.config"]
            .iter()
            .any(|word| name.ends_with(word))
        {
            value.rsplit(':').next().unwrap_or(value)
        } else {
            let authority = value.split_once("://").and_then(|(_, rest)| rest.split('/').next());
            authority
                .and_then(|authority| authority.rsplit_once('@')?.0.split_once(':'))
                .map_or("", |(_, password)| password)
        };
        !secret.is_empty() && !secret.starts_with("${")
    }

    /// Replaces each `${NAME}` with that variable of the environment, and returns the names.
    pub fn expand(&mut self) -> Planned<Vec<String>> {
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

#[derive(Clone, Default)]
pub struct Options(pub Vec<Setting>);

impl Options {
    pub fn get(&self, name: &str) -> Option<&Setting> {
        self.0.iter().rfind(|option| option.name == name)
    }

    pub fn text(&self, name: &str) -> Option<String> {
        self.get(name).map(|option| option.value.clone())
    }

    pub fn read<T>(
        &self,
        name: &str,
        read: impl FnOnce(&Setting) -> Planned<T>,
    ) -> Planned<Option<T>> {
        self.get(name).map(read).transpose()
    }

    pub fn required(&self, name: &str) -> Planned<&Setting> {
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

    /// Refuses all but some options. The lists have their names with spaces between them; `prefix.*` stands for many.
    pub fn allow_only(&self, lists: &[&str]) -> Planned {
        let known = || lists.iter().flat_map(|list| list.split_whitespace());
        match self.0.iter().find(|option| !lists.iter().any(|list| is_listed(&option.name, list))) {
            Some(unknown) => {
                Err(Problem::unknown("option", &unknown.name, known()).at(unknown.position))
            }
            None => Ok(()),
        }
    }
}

pub fn is_listed(name: &str, list: &str) -> bool {
    list.split_whitespace().any(|known| {
        known.strip_suffix('*').map_or(known == name, |prefix| name.starts_with(prefix))
    })
}
