//! Declares each option of a connector once: for the code that reads it, the check of a script, and the manual.

use crate::options::Setting;
use crate::problem::PlanResult;

/// An option after `WITH`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TableOption {
    pub(crate) name: &'static str,
    pub(crate) kind: OptionKind,
    pub(crate) default: Option<&'static str>,
    pub(crate) help: &'static str,
}

/// The values of an option.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub enum OptionKind {
    /// Any text.
    Text,
    /// A text that the dashboard hides.
    Secret,
    /// A whole number.
    Number,
    /// `true` or `false`.
    Flag,
    /// A time such as `30 s`.
    Time,
    /// A size such as `128 MB`.
    Size,
}

impl TableOption {
    /// Declares an option. A script that lacks it is shown its `help`.
    pub const fn new(name: &'static str, kind: OptionKind, help: &'static str) -> Self {
        TableOption { name, kind, default: None, help }
    }

    /// Sets its value in tables that don't name it.
    pub const fn default_value(self, value: &'static str) -> Self {
        TableOption { default: Some(value), ..self }
    }

    /// Refuses a value of another kind.
    pub(crate) fn check(&self, setting: &Setting) -> PlanResult {
        match self.kind {
            OptionKind::Text | OptionKind::Secret => Ok(()),
            OptionKind::Number => setting.number::<i64>().map(drop),
            OptionKind::Flag => setting.flag().map(drop),
            OptionKind::Time => setting.duration().map(drop),
            OptionKind::Size => setting.bytes().map(drop),
        }
    }

    pub(crate) fn is_secret(&self) -> bool {
        self.kind == OptionKind::Secret
    }

    pub(crate) fn default_setting(&self) -> Option<Setting> {
        Some(Setting::implied(self.name, self.default?))
    }
}

/// Defines a constant with the name of each option, and the list of all. A doc comment is the help, and `prefix.*` stands for many names.
macro_rules! declare_options {
    ($list:ident: $(#[doc = $help:literal] $constant:ident = $name:literal: $kind:ident $(or $default:literal)?;)*) => {
        $(pub const $constant: &str = $name;)*

        pub const $list: &[$crate::tables::declared::TableOption] = &[$(
            $crate::tables::declared::TableOption {
                name: $constant,
                kind: $crate::tables::declared::OptionKind::$kind,
                default: [$($default)?].first().copied(),
                help: $help,
            },
        )*];
    };
}
pub(super) use declare_options;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::CONNECTORS;
    use crate::tables::connector::COMMON_OPTIONS;
    use crate::tables::flink_options::{OF_CONNECTORS, OF_FORMATS, Treatment};
    use tidegate::actors::cluster_client::secrets::is_secret;

    const INTRODUCTION: &str = "# Options of tables\n\n\
        These options follow `WITH` in `CREATE TABLE`. [Tables in SQL](../sql/tables.md) explains the connectors, and has the options of formats.\n\
        A time is written as `'30 s'`, a size as `'128 MB'`, and a flag as `'true'` or `'false'`. A cluster takes a secret only as `'${VARIABLE}'`.\n";

    fn section<'a>(title: &str, options: impl Iterator<Item = &'a TableOption>) -> String {
        let mut text =
            format!("\n## {title}\n\n| option | kind | default | meaning |\n|---|---|---|---|\n");
        for TableOption { name, kind, default, help } in options {
            let kind = format!("{kind:?}").to_lowercase();
            let default = default.map(|value| format!("`{value}` ")).unwrap_or_default();
            text += &format!("| `{name}` | {kind} | {default}|{help} |\n");
        }
        text
    }

    fn section_of_flink() -> String {
        let mut text = "\n## Other options of Flink\n\nThe first row that has an option counts. The options of a format follow its name and a dot.\n\n\
            | of | options | treatment |\n|---|---|---|\n".to_owned();
        for (owners, rules) in OF_CONNECTORS.iter().chain(OF_FORMATS) {
            for (names, treatment) in *rules {
                let treatment = match treatment {
                    Treatment::Renamed(name) => format!("applied as `{name}`"),
                    Treatment::Ignored => "ignored, with a warning".to_owned(),
                    Treatment::Only([], advice) => format!("refused; {advice}"),
                    Treatment::Only(values, advice) => {
                        format!("refused unless it is `{}`; {advice}", values.join("` or `"))
                    }
                };
                text += &format!(
                    "| {} | `{}` | {treatment} |\n",
                    owners.join(", "),
                    names.join("`, `")
                );
            }
        }
        text
    }

    #[test]
    fn the_manual_has_each_option() {
        let mut page = INTRODUCTION.to_owned() + &section("All tables", COMMON_OPTIONS.iter());
        for alike in CONNECTORS.chunk_by(|one, other| one.options == other.options) {
            let names: Vec<_> = alike.iter().map(|listed| listed.name).collect();
            page += &section(&names.join(", "), alike[0].options());
        }
        page += &section_of_flink();

        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/table-options.md");
        if std::env::var_os("TIDEGATE_WRITE_MANUAL").is_some() {
            std::fs::write(path, &page).unwrap();
        }
        assert_eq!(
            std::fs::read_to_string(path).unwrap(),
            page,
            "run `TIDEGATE_WRITE_MANUAL=1 make test-sql`"
        );
    }

    /// A JobManager shows scripts too, and knows only the names of their options.
    #[test]
    fn a_jobmanager_hides_each_secret() {
        for option in CONNECTORS.iter().flat_map(|listed| listed.options()) {
            assert!(!option.is_secret() || is_secret(option.name), "{}", option.name);
        }
    }
}
