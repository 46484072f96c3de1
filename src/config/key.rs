//! The description of a setting.

/// The kind of a setting's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Any text.
    Text,
    /// A whole number from 1 on.
    Number,
    /// A time, such as `10 s`, `500 ms` or `1 h 30 min`. A number alone counts milliseconds.
    Time,
    /// `true` or `false`.
    Flag,
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// The path of a file, relative to the folder of the configuration.
    File,
}

/// A setting.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// Name in the file, with dots.
    pub name: &'static str,
    /// Value without any configuration; empty for none.
    pub default: &'static str,
    /// Kind of its value.
    pub kind: Kind,
    /// Environment variable that sets it, too, because other programs know that name.
    pub variable: Option<&'static str>,
    /// Meaning, as `tidegate config show` prints it.
    pub about: &'static str,
}

pub(super) const fn key(
    name: &'static str,
    default: &'static str,
    kind: Kind,
    about: &'static str,
) -> Key {
    Key { name, default, kind, variable: None, about }
}

/// Returns the number of settings in all groups.
pub(super) const fn count(groups: &[&[Key]]) -> usize {
    match groups {
        [] => 0,
        [first, rest @ ..] => first.len() + count(rest),
    }
}

/// Returns the `N` settings of all groups, because `concat` doesn't work in constants.
pub(super) const fn join<const N: usize>(mut groups: &[&[Key]]) -> [Key; N] {
    let mut all = [key("", "", Kind::Text, ""); N];
    let mut filled = 0;
    while let [group, rest @ ..] = groups {
        let target = all.split_at_mut(filled).1.split_at_mut(group.len()).0;
        target.copy_from_slice(group);
        filled += group.len();
        groups = rest;
    }
    all
}

impl Key {
    pub(super) const fn or(self, variable: &'static str) -> Key {
        Key { variable: Some(variable), ..self }
    }

    /// Returns the environment variable that is named after this setting.
    pub(super) fn environment_variable(&self) -> String {
        let name = self.name.to_uppercase().replace('-', "_");
        format!("TIDEGATE__{}", name.replace('.', "__"))
    }
}

/// A number with its unit, as text in a constant.
pub(super) struct NumberText {
    bytes: [u8; 24],
    start: usize,
}

impl NumberText {
    pub(super) const fn new(mut number: u64, unit: &str) -> Self {
        // The text is written from its end: first the unit, then the digits.
        let mut bytes = [0; 24];
        let mut start = bytes.len();

        let mut left = unit.len();
        while left > 0 {
            left -= 1;
            start -= 1;
            bytes[start] = unit.as_bytes()[left];
        }

        loop {
            start -= 1;
            bytes[start] = b'0' + (number % 10) as u8;
            number /= 10;
            if number == 0 {
                return NumberText { bytes, start };
            }
        }
    }

    pub(super) const fn as_str(&self) -> &str {
        match std::str::from_utf8(self.bytes.split_at(self.start).1) {
            Ok(text) => text,
            Err(_) => panic!("digits and units are UTF-8"),
        }
    }
}
