//! The options of `WITH` and `SET`, and the variables in their values.

use crate::problem::{PlanResult, Position, Problem, refuse};
use std::time::Duration;

/// The names of a unit, and its size.
type Unit = (&'static [&'static str], u64);

/// One `'name' = 'value'`.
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

    pub fn duration(&self) -> PlanResult<Duration> {
        let units: [Unit; 5] = [
            (&["", "ms", "milli", "millisecond"], 1),
            (&["s", "sec", "second"], 1000),
            (&["m", "min", "minute"], 60_000),
            (&["h", "hour"], 3_600_000),
            (&["d", "day"], 86_400_000),
        ];
        self.quantity(&units)
            .map(Duration::from_millis)
            .ok_or_else(|| self.invalid("a time such as '30 s', '5 min' or '7 d'"))
    }

    pub fn bytes(&self) -> PlanResult<u64> {
        let units: [Unit; 4] = [
            (&["", "b", "byte"], 1),
            (&["k", "kb"], 1 << 10),
            (&["m", "mb"], 1 << 20),
            (&["g", "gb"], 1 << 30),
        ];
        self.quantity(&units).ok_or_else(|| self.invalid("a size such as '128 MB'"))
    }

    /// Reads a number and one of the names of a unit.
    fn quantity(&self, units: &[Unit]) -> Option<u64> {
        let text = self.value.trim().to_lowercase();
        let (number, unit) = text.split_at(
            text.find(|character: char| !character.is_ascii_digit()).unwrap_or(text.len()),
        );
        let factor_of = |unit: &str| units.iter().find(|(names, _)| names.contains(&unit));

        let (_, factor) =
            factor_of(unit.trim()).or(factor_of(unit.trim().trim_end_matches('s')))?;
        number.parse::<u64>().ok()?.checked_mul(*factor).filter(|product| *product < 1 << 48)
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
        match self.0.iter().find(|option| !is_listed(&option.name, &known)) {
            Some(unknown) => {
                Err(Problem::unknown("option", &unknown.name, known).at(unknown.position))
            }
            None => Ok(()),
        }
    }
}

/// Returns `true` if a list has a name. In it, `prefix.*` stands for many.
pub fn is_listed(name: &str, list: &[&str]) -> bool {
    list.iter().any(|known| {
        known.strip_suffix('*').map_or(*known == name, |prefix| name.starts_with(prefix))
    })
}
