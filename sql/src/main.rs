//! The program that `tidegate sql` runs.

fn main() -> std::process::ExitCode {
    tidegate_sql::command::main()
}
