//! A PostgreSQL server for one test, with a table of orders, and the jobs of the example `shop_changes` that follow it.

use crate::dice::Dice;
use crate::processes::{Running, example, root, run_command};
use crate::{ports, servers, until};
use postgres::{Client, NoTls, SimpleQueryMessage};
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::Duration;
use tempfile::TempDir;

/// The function `change` makes random insertions, updates, deletions and changes of keys, among the ids below `keys`.
const SCHEMA: &str = "
    CREATE TABLE orders (id bigint PRIMARY KEY, customer bigint NOT NULL, cents bigint NOT NULL);
    CREATE TABLE copy (LIKE orders INCLUDING ALL);
    CREATE TABLE journal (LIKE orders);
    CREATE TABLE totals (customer bigint PRIMARY KEY, cents bigint NOT NULL);

    CREATE FUNCTION change(count int, keys int) RETURNS void LANGUAGE plpgsql SET enable_seqscan = off AS $$
    DECLARE one bigint; other bigint;
    BEGIN
        WHILE count > 0 LOOP
            one := floor(random() * keys); other := floor(random() * keys);
            CASE floor(random() * 5)
            WHEN 0 THEN DELETE FROM orders WHERE id = one;
            WHEN 1 THEN UPDATE orders SET id = other WHERE id = one AND NOT EXISTS (SELECT FROM orders WHERE id = other);
            WHEN 2 THEN UPDATE orders SET customer = other % 50, cents = cents + 1 WHERE id = one;
            ELSE INSERT INTO orders VALUES (one, other % 50, other) ON CONFLICT (id) DO UPDATE SET cents = other;
            END CASE;
            count := count - FOUND::int;
        END LOOP;
    END $$";

/// The tables of the job `mirror --table=t`.
pub const ITEMS: &str = "
    CREATE TABLE t (id bigint PRIMARY KEY, n bigint, note varchar(40)); CREATE TABLE t_copy (LIKE t INCLUDING ALL);
    INSERT INTO t SELECT id, id, 'note ' || id FROM generate_series(1, 4) id";

const DIFFERENCES: &str = "
    SELECT (SELECT count(*) FROM orders o NATURAL FULL JOIN copy c WHERE o IS NULL OR c IS NULL),
        (SELECT count(*) FROM (SELECT customer, sum(cents) AS cents FROM orders GROUP BY 1) o NATURAL FULL JOIN totals t
         WHERE o IS NULL OR t IS NULL)";

/// The server. All methods panic if it fails.
pub struct Shop {
    /// Its URL.
    pub url: String,
    /// The server's folder, which is also the working folder of jobs.
    home: TempDir,
    /// The folder of the server's programs; empty for those of the system.
    programs: String,
}

#[allow(clippy::missing_panics_doc, reason = "the type says it once")]
impl Shop {
    /// Starts a server with this many orders; `None` if PostgreSQL is not installed.
    pub fn new(orders: u64) -> Option<Self> {
        servers::postgres()?;
        Some(Shop::with_programs(String::new(), orders))
    }

    /// Starts a server of version 18 with this many orders; `None` if that is not installed.
    pub fn on_version_18(orders: u64) -> Option<Self> {
        Some(Shop::with_programs(servers::postgres_18_programs()?, orders))
    }

    fn with_programs(programs: String, orders: u64) -> Self {
        // The server may run as another user, who can't enter the temporary folder of the tests.
        let home = tempfile::tempdir_in("/var/tmp").expect("a folder");
        let port = ports::lease();
        let url = format!("postgres://postgres@127.0.0.1:{port}/postgres");
        let shop = Shop { url, home, programs };
        fs::write(shop.path("port"), port.to_string()).expect("there is room");

        shop.control("start");
        shop.sql(&format!("{SCHEMA}; INSERT INTO orders SELECT n, n % 50, n FROM generate_series(0, {orders} - 1) n"));
        shop
    }

    /// Returns a path in the server's folder.
    pub fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Runs a command of `.ci/postgres`, such as `restart`.
    pub fn control(&self, command: &str) {
        let ended = run_command(
            Command::new(root().join(".ci/postgres"))
                .args(command.split(' '))
                .env("POSTGRES_HOME", self.home.path())
                .env("POSTGRES_PROGRAMS", &self.programs),
        );
        assert!(ended.code == Some(0) || thread::panicking(), "{ended:?}");
    }

    /// Opens a connection.
    pub fn client(&self) -> Client {
        Client::connect(&self.url, NoTls).expect("the server runs")
    }

    /// Runs statements. Returns all values, with spaces between them.
    #[track_caller]
    pub fn sql(&self, statements: &str) -> String {
        let messages = self.client().simple_query(statements).expect(statements);
        let mut values = Vec::new();
        for message in &messages {
            if let SimpleQueryMessage::Row(row) = message {
                values.extend((0..row.len()).map(|column| row.get(column).unwrap_or("null")));
            }
        }
        values.join(" ")
    }

    /// Changes a setting of the server.
    pub fn set(&self, setting: &str) {
        self.sql(&format!("ALTER SYSTEM SET {setting}"));
        self.sql("SELECT pg_reload_conf()");
    }

    /// Returns a job with checkpoints.
    pub fn job(&self, arguments: &str) -> Command {
        let mut command = Command::new(example("shop_changes"));
        command.current_dir(self.home.path()).args([
            "--url",
            &self.url,
            "--checkpoint-interval=100",
            "--restore=latest",
            "--progress=off",
            "--restart=none",
        ]);
        command
            .arg("--checkpoint-dir")
            .arg(self.path("checkpoints"))
            .args(arguments.split_whitespace());
        command
    }

    /// Starts a job.
    pub fn start(&self, arguments: &str) -> Running {
        self.spawn(&mut self.job(arguments))
    }

    /// Starts a command, whose output goes to the files `stdout` and `stderr`.
    pub fn spawn(&self, command: &mut Command) -> Running {
        let [stdout, stderr] =
            ["stdout", "stderr"].map(|name| File::create(self.path(name)).expect("there is room"));
        Running(command.stdout(stdout).stderr(stderr).spawn().expect("it is built"))
    }

    /// Returns the text of a file, which may be missing.
    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Waits for a condition, during which the job must not end.
    pub fn until(&self, job: &mut Running, what: &str, mut holds: impl FnMut() -> bool) {
        until(what, || {
            assert_eq!(
                job.0.try_wait().expect("it is a child"),
                None,
                "{what}: {}",
                self.read("stderr")
            );
            thread::park_timeout(Duration::from_millis(50));
            holds()
        });
    }

    /// Waits until a condition in SQL holds.
    pub fn until_true(&self, job: &mut Running, condition: &str) {
        self.until(job, condition, || self.sql(&format!("SELECT {condition}")) == "t");
    }

    /// Returns the number of the newest complete checkpoint, and its metadata.
    pub fn checkpoint(&self) -> Option<(u64, String)> {
        let folders = fs::read_dir(self.path("checkpoints/shop")).ok()?.flatten();
        folders
            .filter_map(|folder| {
                let number = folder.file_name().to_str()?.strip_prefix("chk-")?.parse().ok()?;
                Some((number, fs::read_to_string(folder.path().join("_metadata")).ok()?))
            })
            .max()
    }

    /// Waits for further checkpoints.
    pub fn await_checkpoints(&self, job: &mut Running, count: u64) {
        let newest = || self.checkpoint().map_or(0, |(number, _)| number);
        let goal = newest() + count;
        self.until(job, "checkpoints complete", || newest() >= goal);
    }

    /// Returns `true` unless a checkpoint has all rows of the snapshots.
    pub fn is_in_snapshot(&self) -> bool {
        self.checkpoint().is_none_or(|(_, metadata)| {
            ["snapshot after", ": 0/0,", "being read again"]
                .iter()
                .any(|words| metadata.contains(words))
        })
    }

    /// Waits until a checkpoint of this very run has some log, also if it has to create the slot first.
    pub fn await_confirmation(&self, job: &mut Running) {
        self.until_true(job, "confirmed_flush_lsn IS NOT NULL FROM pg_replication_slots");
        let message = self.sql("SELECT pg_logical_emit_message(true, '', '')");
        self.until_true(
            job,
            &format!("confirmed_flush_lsn > '{message}' FROM pg_replication_slots"),
        );
    }

    /// Waits until the job has committed all that the database has now.
    pub fn catch_up(&self, job: &mut Running) {
        let end = self.sql("SELECT pg_current_wal_flush_lsn()");
        self.until_true(
            job,
            &format!(
                "confirmed_flush_lsn >= '{end}' FROM pg_replication_slots WHERE slot_name = 'shop'"
            ),
        );
        self.until(job, "the snapshot ends", || !self.is_in_snapshot());
        self.await_checkpoints(job, 2);
    }

    /// Returns `true` if the tables `copy` and `totals` agree with the orders.
    pub fn is_copied(&self) -> bool {
        self.sql(DIFFERENCES) == "0 0"
    }

    /// Waits until they do.
    pub fn await_copy(&self, job: &mut Running) {
        self.catch_up(job);
        self.until(job, "the copy and the sums equal the database's", || self.is_copied());
    }

    /// Returns the rows of a table of items. A missing column counts as null.
    pub fn items(&self, table: &str) -> String {
        self.sql(&format!(
            "SELECT id, to_jsonb(r) ->> 'n', to_jsonb(r) ->> 'note' FROM {table} r ORDER BY id"
        ))
    }

    /// Returns `true` if `TABLE_copy` equals a table.
    pub fn is_mirrored(&self, table: &str) -> bool {
        self.items(table) == self.items(&format!("{table}_copy"))
    }

    /// Waits until `t_copy` equals `t`, and the job has nothing left to repair.
    pub fn await_mirror(&self, job: &mut Running) {
        self.until(job, "the copy equals its table", || self.is_mirrored("t"));
        self.await_confirmation(job);
        self.catch_up(job);
        assert!(self.is_mirrored("t"), "{}", self.read("stderr"));
    }

    /// Drops the slot of a job that has ended.
    pub fn drop_slot(&self) {
        until("the slot is free", || self.sql("SELECT active FROM pg_replication_slots") != "t");
        self.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots");
    }

    /// Removes the checkpoints, so that the next job starts from scratch.
    pub fn forget_job(&self) {
        fs::remove_dir_all(self.path("checkpoints")).expect("there are checkpoints");
    }

    /// Asserts that a job ends with an error that has these words.
    #[track_caller]
    pub fn assert_fails(&self, mut job: Running, words: &[&str]) {
        until("the job fails", || job.0.try_wait().expect("it is a child").is_some());

        let stderr = self.read("stderr");
        let error = stderr.split_once("Error: ").unwrap_or_default().1;
        assert!(
            error.lines().count() == 1 && words.iter().all(|word| error.contains(word)),
            "{words:?}: {stderr}"
        );
    }

    /// Prints the ends of the logs of the last job and of the server, which would vanish with their folder.
    fn print_logs(&self) {
        const LINES: usize = 200;

        for name in ["stderr", "log"] {
            let log = self.read(name);
            let lines: Vec<_> = log.lines().collect();
            eprintln!(
                "--- the end of {name}:\n{}",
                lines[lines.len().saturating_sub(LINES)..].join("\n")
            );
        }
    }

    /// Kills a job at a random moment.
    pub fn kill_once(&self, mut job: Command, dice: &mut Dice) {
        let mut job = self.spawn(job.arg(format!("--parallelism={}", 1 + dice.below(3))));
        self.await_checkpoints(&mut job, dice.below(5));
        thread::park_timeout(Duration::from_millis(dice.below(200)));
    }

    /// Changes orders in small transactions while `work` runs, also across restarts of the server. Returns the number of changes.
    pub fn while_changing(&self, keys: u64, work: impl FnOnce()) -> u64 {
        const CHANGES: u64 = 20;
        let statement = format!("SELECT change({CHANGES}, {keys}), pg_sleep(0.03)");

        thread::scope(|scope| {
            let working = Arc::new(());
            let watcher = Arc::downgrade(&working);
            let writer = scope.spawn(move || {
                let mut changes = 0;
                while watcher.strong_count() > 0 {
                    let Ok(mut client) = Client::connect(&self.url, NoTls) else {
                        thread::park_timeout(Duration::from_millis(50));
                        continue;
                    };
                    while watcher.strong_count() > 0 && client.batch_execute(&statement).is_ok() {
                        changes += CHANGES;
                    }
                }
                changes
            });

            work();
            drop(working);
            writer.join().expect("it doesn't panic")
        })
    }
}

impl Drop for Shop {
    fn drop(&mut self) {
        if thread::panicking() {
            self.print_logs();
        }
        self.control("remove");
    }
}
