//! `tidegate config`: shows and checks the configuration.

use clap::Subcommand;
use std::path::PathBuf;
use tidegate::config::{Config, FILE_VARIABLE};
use tidegate::show_default::ShowDefault;

/// The subcommands of `tidegate config`.
#[derive(Subcommand)]
pub enum ConfigCommand {
    /// Print all settings as a configuration file, with their meaning and origin
    Show(FileArgs),
    /// Check a configuration file and the files that it names
    Check(FileArgs),
}

/// The choice of the file.
#[derive(clap::Args)]
pub struct FileArgs {
    /// Configuration file
    #[arg(show_default(format_args!("the file in {FILE_VARIABLE}")))]
    file: Option<PathBuf>,
}

/// Runs the command.
pub(crate) fn run(command: &ConfigCommand) -> Result<String, String> {
    let (ConfigCommand::Show(FileArgs { file }) | ConfigCommand::Check(FileArgs { file })) =
        command;
    let named = std::env::var_os(FILE_VARIABLE).filter(|path| !path.is_empty());
    let file = file.clone().or(named.map(PathBuf::from));
    let config = Config::with_environment(file.as_deref()).map_err(|error| error.to_string())?;
    if matches!(command, ConfigCommand::Show(_)) {
        return Ok(config.show());
    }

    if let Some(tls) = config.tls().map_err(|error| error.to_string())? {
        tls.check().map_err(|error| error.to_string())?;
    }
    #[cfg(feature = "cluster")]
    crate::cluster::processes::check_config(&config)?;

    let name = match &file {
        Some(file) => file.display().to_string(),
        None => format!("no file ({FILE_VARIABLE} is not set)"),
    };
    Ok(format!("{name}: valid, with {} settings\n", config.chosen()))
}
