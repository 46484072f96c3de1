//! Defaults in the `--help` of options.

use clap::Arg;
use std::fmt::Display;

/// Adds a default to the help of an option that stays `None` unless the user sets it.
///
/// clap's `default_value` would set the option, which would then override the configuration.
pub trait ShowDefault {
    /// Appends the default to the help.
    fn show_default(self, default: impl Display) -> Self;
}

impl ShowDefault for Arg {
    fn show_default(self, default: impl Display) -> Self {
        let help = self.get_help().map(ToString::to_string).unwrap_or_default();
        self.help(format!("{help} [default: {default}]"))
    }
}
