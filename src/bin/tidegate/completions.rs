//! `tidegate completions`: completes the command's words in a shell.

use clap::Args;
use clap_complete::Shell;

/// The options of `tidegate completions`.
#[derive(Args)]
pub struct CompletionsArgs {
    /// Shell that reads the script
    shell: Shell,
}

/// Returns the shell's script for `command`.
pub(crate) fn script(arguments: &CompletionsArgs, mut command: clap::Command) -> String {
    let name = command.get_name().to_owned();
    let mut script = Vec::new();
    clap_complete::generate(arguments.shell, &mut command, name, &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::ValueEnum;

    #[test]
    fn each_script_completes_commands_and_options() {
        for shell in Shell::value_variants() {
            let arguments = CompletionsArgs { shell: *shell };
            let list =
                clap::Command::new("list").arg(clap::arg!(--all "Include jobs that have ended"));
            let script = script(&arguments, clap::Command::new("tidegate").subcommand(list));
            for word in ["tidegate", "list", "all"] {
                assert!(script.contains(word), "{shell} doesn't complete '{word}'");
            }
        }
    }
}
