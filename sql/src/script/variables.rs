//! Finds the variables that a request has given, and that the script uses where they would stay text.

use super::Script;
use crate::parse::Statement;
use crate::problem::Problem;
use tidegate::actors::cluster_client::GIVEN_VARIABLES;

/// Returns the names that a JobManager has passed on from its request.
pub(super) fn given() -> Vec<String> {
    let names = std::env::var(GIVEN_VARIABLES).unwrap_or_default();
    serde_json::from_str(&names).unwrap_or_default()
}

impl Script {
    /// Refuses a statement that has a given variable more often than its options do. The script had `earlier` ones before it.
    pub(super) fn check_variables(
        &mut self,
        statement: &Statement,
        given: &[String],
        earlier: usize,
    ) {
        let of_options = &self.variables[earlier..];
        for name in given {
            let mark = format!("${{{name}}}");
            if statement.text.matches(&mark).count()
                > of_options.iter().filter(|used| *used == name).count()
            {
                let problem = Problem::new(format!(
                    "{mark} would stay text here, as variables are replaced only in the options of WITH and SET; write the value \
                     into the script"
                ));
                self.problems.push(statement.locate_text(&mark, problem));
            }
        }
    }
}
