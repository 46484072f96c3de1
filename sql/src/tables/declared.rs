//! Declares each option of a connector once: for the code that reads it, the check of a script, and the manual.

use crate::options::Setting;

/// An option after `WITH`.
#[derive(PartialEq)]
pub struct TableOption {
    /// In it, `prefix.*` stands for many.
    pub name: &'static str,
    pub kind: OptionKind,
    pub default: Option<&'static str>,
    pub help: &'static str,
}

/// The values of an option.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum OptionKind {
    Text,
    /// The dashboard hides it, and a cluster takes it only from a variable.
    Secret,
    Number,
    Flag,
    Time,
    Size,
}

impl TableOption {
    pub fn is_secret(&self) -> bool {
        self.kind == OptionKind::Secret
    }

    pub fn default_setting(&self) -> Option<Setting> {
        Some(Setting {
            name: self.name.to_owned(),
            value: self.default?.to_owned(),
            position: None,
        })
    }
}

/// Defines a constant with the name of each option, and the list of all. A doc comment is the help.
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
    use crate::tables::connector::{COMMON_OPTIONS, CONNECTORS};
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

    #[test]
    fn the_manual_has_each_option() {
        let mut page = INTRODUCTION.to_owned() + &section("All tables", COMMON_OPTIONS.iter());
        for alike in CONNECTORS.chunk_by(|one, other| one.options == other.options) {
            let names: Vec<_> = alike.iter().map(|listed| listed.name).collect();
            page += &section(&names.join(", "), alike[0].options());
        }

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
