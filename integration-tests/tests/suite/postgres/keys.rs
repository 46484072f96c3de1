//! A lookup finds the rows that a plain query finds. `TIDEGATE_LOOKUPS` sets the number of random tables.

use crate::assert_fails;
use integration_tests::dice::{Dice, number};
use integration_tests::servers;
use postgres::{Client, NoTls, SimpleQueryMessage};
use serde::Deserialize;
use std::collections::BTreeMap;
use tidegate::connectors::PostgresLookup;
use tidegate::connectors::kit::{Connect, Found, Lookup};
use tidegate::prelude::*;

const DOMAINS: &str = "
    CREATE DOMAIN email AS text CHECK (VALUE IS NOT NULL AND VALUE LIKE '%@%'); CREATE DOMAIN needed AS int NOT NULL;
    CREATE DOMAIN short AS varchar(3); CREATE DOMAIN code AS short; CREATE TYPE mood AS ENUM ('glad', 'sad');
    CREATE EXTENSION ltree; CREATE EXTENSION citext";

/// Each has a type, a wider one, and values. The first two values fit the type, and the third one fits only the wider.
const TYPES: [(&str, &str, [&str; 4]); 15] = [
    ("int", "bigint", ["7", "-1", "3000000000", "x"]),
    ("needed", "numeric", ["7", "0", "7.5", ""]),
    ("numeric(5, 2)", "numeric", ["1.5", "2", "1.504", "NaN"]),
    ("real", "float8", ["0.5", "Infinity", "1e300", "1e999"]),
    ("varchar(3)", "text", ["EUR", r"'\", "EURO", "EUR "]),
    ("code", "text", ["EUR", "ü", "EURO", "eur"]),
    ("char(3)", "bpchar", ["a", "abc", "abcd", "a  "]),
    ("email", "text", ["a@b", "@", "nobody", ""]),
    ("mood", "text", ["glad", "sad", "calm", "GLAD"]),
    ("date", "timestamp", ["2026-03-04", "0001-01-01", "2026-03-04 10:00", "03/04/2026"]),
    (
        "timestamptz(0)",
        "timestamptz",
        ["2026-03-29 02:30", "2026-01-01T00:00+09", "2026-03-29 02:30:00.2", "x"],
    ),
    ("interval(0)", "interval", ["-1 2:03:04", "P1D", "0.1 s", "x"]),
    (
        "uuid",
        "text",
        ["123e4567-e89b-12d3-a456-426614174000", "00000000-0000-0000-0000-000000000000", "x", ""],
    ),
    ("int[]", "bigint[]", ["{1,NULL}", "{}", "{3000000000}", "{"]),
    ("bytea", "bytea", [r"\x00ff", "ab", r"\x", r"\xz"]),
];

/// The names of types, of functions, and of the lookup's own query.
const NAMES: [&str; 10] =
    ["id", "number", "content", "part0", "$key", "$row", "line", "date", "Count", "a\"b 'c"];

const SETTINGS: [&str; 8] = [
    "timezone = 'Asia/Tokyo'",
    "datestyle = 'SQL, DMY'",
    "intervalstyle = sql_standard",
    "extra_float_digits = -3",
    "bytea_output = escape",
    "standard_conforming_strings = off",
    "quote_all_identifiers = on",
    "array_nulls = off",
];

#[derive(Deserialize)]
struct Numbered {
    n: i32,
}

type Key = BTreeMap<String, String>;
type Table = PostgresLookup<Key, Numbered>;

/// A database and a role of one test.
struct Database {
    name: String,
    /// The URL for that role.
    url: String,
    server: Client,
    client: Client,
}

impl Database {
    fn new() -> Option<Self> {
        let shared = servers::postgres()?;
        let name = format!("keys{:x}", fastrand::u64(..));
        let mut server = Client::connect(&shared, NoTls).expect("the server answers");
        for statement in
            [format!("CREATE ROLE {name} LOGIN SUPERUSER"), format!("CREATE DATABASE {name}")]
        {
            server.batch_execute(&statement).expect("the user may");
        }

        let address = shared.rsplit(['@', '/']).nth(1)?;
        let url = format!("postgres://{name}@{address}/{name}");
        let mut client = Client::connect(&url, NoTls).expect("the server answers");
        client.batch_execute(&format!("SET timezone = UTC; {DOMAINS}")).expect("they are right");
        Some(Database { name, url, server, client })
    }

    #[track_caller]
    fn execute(&mut self, statements: &str) {
        self.client.batch_execute(statements).expect(statements);
    }

    /// Returns the first column of each row; nothing if a value doesn't fit its type.
    fn numbers(&mut self, query: &str) -> Vec<i64> {
        let messages = match self.client.simple_query(query) {
            Err(error) if error.code().is_some_and(|code| code.code().starts_with("22")) => {
                Vec::new()
            }
            answer => answer.expect(query),
        };
        let number_in = |message| match message {
            SimpleQueryMessage::Row(row) => row.get(0)?.parse().ok(),
            _ => None,
        };
        messages.into_iter().filter_map(number_in).collect()
    }

    fn open(&self, table: &str, key: &[&str]) -> Result<Opened> {
        let table = Table::table(table).url(&self.url).by(key.iter().copied());
        Ok(Opened { connection: table.connect()?, table })
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        for statement in [
            format!("DROP DATABASE {} WITH (FORCE)", self.name),
            format!("DROP ROLE {}", self.name),
        ] {
            self.server.batch_execute(&statement).expect("the user may");
        }
    }
}

/// A lookup with its connection.
struct Opened {
    table: Table,
    connection: <Table as Connect>::Connection,
}

impl Opened {
    /// Returns the sorted numbers of the rows of each key.
    fn find(&mut self, keys: &[Key]) -> Result<Vec<Vec<i64>>> {
        let mut numbers = vec![Vec::new(); keys.len()];
        for found in self.table.find(&mut self.connection, keys)? {
            match found {
                Found::Row(index, row) => numbers[index].push(row.n.into()),
                Found::Invalid { reason, .. } => return Err(Error::user(reason)),
            }
        }
        numbers.iter_mut().for_each(|numbers| numbers.sort_unstable());
        Ok(numbers)
    }

    fn find_id(&mut self, id: &str) -> Result<Vec<i64>> {
        Ok(self.find(&[[("id".to_owned(), id.to_owned())].into()])?.concat())
    }
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// A table with random names and types of keys, behind a view if `view` has its query.
struct Case {
    name: &'static str,
    key: Vec<(&'static str, usize)>,
    view: String,
}

impl Case {
    fn draw(dice: &mut Dice) -> Self {
        let first = dice.below(NAMES.len() as u64) as usize;
        let names = NAMES.iter().cycle().skip(first).take(1 + dice.below(2) as usize);
        let key: Vec<_> =
            names.map(|name| (*name, dice.below(TYPES.len() as u64) as usize)).collect();

        let columns = key.iter().map(|(name, _)| quoted(name)).collect::<Vec<_>>().join(", ");
        let views = [
            String::new(),
            "TABLE stored".to_owned(),
            format!("SELECT {columns}, sum(n)::int AS n FROM stored GROUP BY {columns}"),
            format!("SELECT DISTINCT ON ({columns}) * FROM stored ORDER BY {columns}, n"),
        ];
        let view = views[dice.below(4) as usize].clone();
        Case { name: NAMES[dice.below(NAMES.len() as u64) as usize], key, view }
    }

    fn relation(&self) -> String {
        format!("public.{}", quoted(self.name))
    }

    /// Returns statements that create the table with rows of the first `values` of each type, and give it its name.
    fn create(&self, dice: &mut Dice, values: u64) -> String {
        let type_of = |kind: usize| if values > 2 { TYPES[kind].1 } else { TYPES[kind].0 };
        let columns: String = self
            .key
            .iter()
            .map(|(name, kind)| format!("{} {}, ", quoted(name), type_of(*kind)))
            .collect();
        let mut statements = format!(
            "CREATE TABLE stored ({columns}n int, unread email DEFAULT '@', other needed DEFAULT 1);"
        );

        for number in 0..8 {
            let row: String = self
                .key
                .iter()
                .map(|(_, kind)| literal(TYPES[*kind].2[dice.below(values) as usize]) + ", ")
                .collect();
            statements += &format!("INSERT INTO stored VALUES ({row}{number});");
        }
        if dice.below(2) == 0 {
            statements += &format!("CREATE INDEX ON stored ({});", quoted(self.key[0].0));
        }
        match self.view.as_str() {
            "" => statements + &format!("ALTER TABLE stored RENAME TO {}", quoted(self.name)),
            query => statements + &format!("CREATE VIEW {} AS {query}", self.relation()),
        }
    }

    fn removal(&self) -> String {
        let table = if self.view.is_empty() { self.relation() } else { "stored".to_owned() };
        format!("DROP TABLE {table} CASCADE")
    }

    fn compare(&self, database: &mut Database, lookup: &mut Opened, dice: &mut Dice) -> usize {
        let mut draw_key = || -> Key {
            let part = |(name, kind): &(&str, usize)| {
                (name.to_string(), TYPES[*kind].2[dice.below(4) as usize].to_owned())
            };
            self.key.iter().map(part).collect()
        };
        let keys: Vec<_> = (0..6).map(|_| draw_key()).collect();

        let mut rows_of = |key: &Key| {
            let equal: Vec<_> = key
                .iter()
                .map(|(name, value)| format!("r.{} = {}", quoted(name), literal(value)))
                .collect();
            database.numbers(&format!(
                "SELECT n FROM {} r WHERE {} ORDER BY n",
                self.relation(),
                equal.join(" AND ")
            ))
        };
        let expected: Vec<_> = keys.iter().map(&mut rows_of).collect();
        assert_eq!(
            lookup.find(&keys),
            Ok(expected.clone()),
            "{keys:?} in {:?} {}",
            self.key,
            self.view
        );
        expected.concat().len()
    }
}

#[test]
fn random_lookups_equal_a_plain_query_through_a_change_of_the_table() {
    let Some(mut database) = Database::new() else { return };
    let count = number("TIDEGATE_LOOKUPS").unwrap_or(60);
    let mut dice = Dice::new("lookups");
    let mut rows = 0;

    for _ in 0..count {
        let owner = format!("{} {}", ["DATABASE", "ROLE"][dice.below(2) as usize], database.name);
        let settings = SETTINGS.iter().filter(|_| dice.below(2) == 0);
        let settings: String =
            settings.map(|setting| format!("; ALTER {owner} SET {setting}")).collect();
        database.execute(&format!("ALTER {owner} RESET ALL{settings}"));

        let case = Case::draw(&mut dice);
        database.execute(&case.create(&mut dice, 2));
        let names: Vec<_> = case.key.iter().map(|(name, _)| *name).collect();
        let mut lookup = database.open(case.name, &names).unwrap();
        rows += case.compare(&mut database, &mut lookup, &mut dice);

        database.execute(&format!("{}; {}", case.removal(), case.create(&mut dice, 3)));
        rows += case.compare(&mut database, &mut lookup, &mut dice);
        database.execute(&case.removal());
    }
    assert!(rows > 0);
    println!(
        "the lookups in {count} random tables, before and after a change, find the {rows} rows of plain queries"
    );
}

#[test]
fn a_lookup_follows_a_wider_key() {
    let Some(mut database) = Database::new() else { return };
    database.execute(
        "CREATE TABLE people (id int PRIMARY KEY, n int); INSERT INTO people VALUES (1, 1), (2, 2)",
    );
    let mut lookup = database.open("people", &["id"]).unwrap();

    database.execute(
        "ALTER TABLE people ALTER id TYPE bigint; INSERT INTO people VALUES (3000000000, 3)",
    );
    assert_eq!(lookup.find_id("3000000000"), Ok(vec![3]));
    assert_fails(database.open("nobody", &["id"]).map(drop), "the table was not found");
}

#[test]
fn a_renamed_column_fails_a_lookup() {
    let Some(mut database) = Database::new() else { return };
    database.execute(
        "CREATE TABLE people (id int PRIMARY KEY, n int); INSERT INTO people VALUES (1, 1), (2, 2)",
    );

    for name in ["id", "n"] {
        let mut lookup = database.open("people", &["id"]).unwrap();
        database.execute(&format!("ALTER TABLE people RENAME {name} TO renamed"));
        assert_fails(lookup.find_id("99"), &format!("it has no column '{name}'"));
        database.execute(&format!("ALTER TABLE people RENAME renamed TO {name}"));
    }
}

#[test]
fn a_key_reaches_the_index_below_a_view_and_no_table_is_scanned_for_each_key() {
    let Some(mut database) = Database::new() else { return };
    database.execute(
        "CREATE SEQUENCE reads; CREATE FUNCTION counted(int) RETURNS bool LANGUAGE sql STABLE COST 0.001 AS 'SELECT nextval(''reads'') > $1 * 0';
         CREATE TABLE orders AS SELECT n % 10000 AS id, n FROM generate_series(1, 100000) n; ANALYZE orders;
         CREATE VIEW sums AS SELECT id, sum(n)::int AS n FROM orders WHERE counted(n) GROUP BY id;
         CREATE VIEW firsts AS SELECT DISTINCT ON (id) * FROM orders WHERE counted(n) ORDER BY id, n;
         CREATE TABLE people AS SELECT generate_series(0, 9999) AS id; ALTER TABLE people ADD PRIMARY KEY (id); ANALYZE people;
         CREATE VIEW pairs AS SELECT people.id, n FROM people JOIN (SELECT * FROM orders WHERE counted(n)) o ON o.id = people.id",
    );
    let keys: Vec<Key> = (0..100).map(|id| [("id".to_owned(), id.to_string())].into()).collect();

    for (statement, most_reads) in [("", 100_000), ("CREATE INDEX ON orders (id)", 1000)] {
        database.execute(statement);
        for view in ["sums", "firsts", "pairs"] {
            let mut lookup = database.open(view, &["id"]).unwrap();
            let before = database.numbers("SELECT nextval('reads')")[0];
            assert!(lookup.find(&keys).unwrap().iter().all(|rows| !rows.is_empty()));

            let reads = database.numbers("SELECT last_value FROM reads")[0] - before;
            assert!(reads <= most_reads, "{view}: {reads} rows");
        }
    }
}

#[test]
fn the_types_of_extensions_keep_their_rules_for_any_role() {
    let Some(mut database) = Database::new() else { return };
    database.execute(&format!(
        "CREATE TABLE names AS SELECT 'Ann'::citext AS id, 1 AS n; CREATE TABLE paths AS SELECT 'a.b'::ltree AS id, 2 AS n;
         ALTER ROLE {} SET search_path = elsewhere",
        database.name
    ));

    assert_eq!(database.open("public.names", &["id"]).unwrap().find_id("ANN"), Ok(vec![1]));
    let mut paths = database.open("public.paths", &["id"]).unwrap();
    assert_eq!(["a.b", "a b!"].map(|key| paths.find_id(key)), [Ok(vec![2]), Ok(vec![])]);
}
