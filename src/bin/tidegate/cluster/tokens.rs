//! `tidegate token`: creates, lists and removes the tokens of users and programs.

use super::Outcome;
use super::args::TokenCommand;
use crate::table::Table;
use serde::{Deserialize, Serialize};
use tidegate::engine::time::Timestamp;

const PATH: &str = "/tidegate/v1/tokens";

#[derive(Serialize, Deserialize)]
struct Token {
    name: String,
    role: String,
    #[serde(default)]
    created: i64,
}

/// Runs the command.
pub(crate) fn token(command: &TokenCommand) -> Outcome {
    match command {
        TokenCommand::Create(arguments) => {
            let token =
                Token { name: arguments.name.clone(), role: arguments.role.clone(), created: 0 };
            let secret: String = arguments.cluster.managers()?.post(PATH, &token)?;
            Ok(format!("{secret}\n"))
        }
        TokenCommand::Remove(arguments) => {
            let name = &arguments.name;
            let managers = arguments.cluster.managers()?;
            managers.delete(&format!("{PATH}/{name}"))?;
            Ok(format!("removed token {name}\n"))
        }
        TokenCommand::List(arguments) => {
            let found: serde_json::Value = arguments.cluster.managers()?.get(PATH)?;
            if arguments.json {
                return Ok(format!("{found}\n"));
            }

            let tokens: Vec<Token> = serde_json::from_value(found).unwrap_or_default();
            if tokens.is_empty() {
                return Ok("no tokens; `tidegate token create` creates one\n".to_owned());
            }

            let mut table = Table::new(&["token", "role", "created"]);
            for token in tokens {
                table.row([token.name, token.role, Timestamp(token.created).to_string()]);
            }
            Ok(table.render())
        }
    }
}
