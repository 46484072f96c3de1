//! Follows `docs/tutorial.md` as a reader does.
//!
//! A `rust` block replaces `src/main.rs`, and a `diff` block edits it. The commands of a `console` block must succeed,
//! and print what the block shows, unless it is marked with `varies`.

use integration_tests::ports;
use integration_tests::processes::{command, root, run_command};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;

struct Reader {
    home: TempDir,
    folder: PathBuf,
    port: u16,
}

impl Reader {
    fn shell(&self, line: &str) -> Command {
        let path = std::env::var("PATH").expect("there is a PATH");
        // The default port may be in use on this machine.
        let line = line.replace("cluster start", &format!("cluster start --port {}", self.port));

        let mut shell = Command::new("bash");
        shell
            .args(["-c", &line])
            .current_dir(&self.folder)
            .env("PATH", format!("{}:{path}", command().with_file_name("").display()))
            .env("CARGO_TARGET_DIR", super::compile_errors::target())
            .env_remove("CARGO_INCREMENTAL")
            .env("XDG_STATE_HOME", self.home.path())
            .env("TIDEGATE_JOBMANAGER", format!("http://127.0.0.1:{}", self.port));
        shell
    }

    /// Runs a command, and returns its output.
    fn enter(&mut self, line: &str) -> String {
        if let Some(name) = line.strip_prefix("cd ") {
            self.folder.push(name);
            // Other tests have compiled the dependencies there. If not, that takes longer than a command may.
            symlink(super::compile_errors::target(), self.folder.join("target")).expect("a link");
            assert!(self.shell("cargo build --quiet").status().expect("cargo runs").success());
            return String::new();
        }

        let ended = run_command(&mut self.shell(line));
        print!("$ {line}\n{}{}", ended.stderr, ended.stdout);
        assert_eq!(ended.code, Some(0), "{line}");
        ended.stdout
    }

    /// Runs the commands of a block, and returns the block with their real output.
    fn enter_all(&mut self, block: &str) -> String {
        let mut seen = String::new();
        for line in block.lines().filter_map(|line| line.strip_prefix("$ ")) {
            seen += &format!("$ {line}\n{}", self.enter(line));
        }
        seen
    }

    fn edit(&self, diff: &str) {
        let side = |sign| {
            diff.lines().filter_map(|line| line.strip_prefix(sign)).collect::<Vec<_>>().join("\n")
        };
        let file = self.folder.join("src/main.rs");
        let program = fs::read_to_string(&file).expect("the program");

        assert!(program.contains(&side('-')), "the program lacks the old lines of\n{diff}");
        fs::write(file, program.replace(&side('-'), &side('+'))).expect("there is room");
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        let _ = self.shell("tidegate cluster stop").output();
    }
}

#[test]
fn each_step_does_what_the_page_shows() {
    let page = fs::read_to_string(root().join("docs/tutorial.md")).unwrap();
    let home = tempfile::tempdir().unwrap();
    let mut reader = Reader { folder: home.path().to_owned(), home, port: ports::lease() };

    for block in page.split("```").skip(1).step_by(2) {
        let (kind, text) = block.split_once('\n').unwrap();
        match kind {
            "console" => assert_eq!(reader.enter_all(text), text),
            "console varies" => drop(reader.enter_all(text)),
            "diff" => reader.edit(text),
            "rust,no_run" => fs::write(reader.folder.join("src/main.rs"), text).unwrap(),
            _ => panic!("a reader would not know what to do with a block of the kind '{kind}'"),
        }
    }
}
