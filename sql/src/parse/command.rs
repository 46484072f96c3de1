//! Reads what a statement asks for.

use super::table::{self, TableDefinition};
use super::{
    Like, NameFilter, Path, Statement, column_list, expect, is_word, path, position, skip_comment,
    take,
};
use crate::options::Setting;
use crate::problem::{PlanResult, refuse};
use crate::row::zones::LocalZone;
use datafusion_sql::sqlparser::ast::Query;
use datafusion_sql::sqlparser::parser::Parser;
use datafusion_sql::sqlparser::tokenizer::Token;

/// Statements that only prepare a JVM or its planner.
const WITHOUT_EFFECT: [&str; 6] =
    ["ADD JAR", "REMOVE JAR", "LOAD MODULE", "UNLOAD MODULE", "USE MODULES", "ANALYZE TABLE"];

/// The request of one statement.
pub enum Command {
    Create {
        name: Path,
        content: Content,
        may_exist: bool,
        is_temporary: bool,
    },
    Drop {
        object: Object,
        name: Path,
        may_lack: bool,
        is_temporary: bool,
    },
    /// `ALTER TABLE`, with the parts that it adds or replaces.
    Alter(Path, Box<TableDefinition>),
    Rename(Path, Path),
    Use(Object, Path),
    Insert(Insert),
    Select(Box<Query>),
    Explain(Box<Command>),
    Show(Shown),
    Set(Setting),
    /// Takes back one setting, or all.
    Reset(Option<String>),
    Ignored(&'static str),
    /// The frame of a statement set, or `QUIT`. They only decide which statements a job gets.
    Nothing,
}

/// The kinds of things that have names.
#[derive(Clone, Copy, PartialEq)]
pub enum Object {
    Catalog,
    Database,
    Table,
    View,
    Function,
}

const OBJECTS: [(&str, Object); 5] = [
    ("CATALOG", Object::Catalog),
    ("DATABASE", Object::Database),
    ("TABLE", Object::Table),
    ("VIEW", Object::View),
    ("FUNCTION", Object::Function),
];

/// The part of a `CREATE` after its name.
pub enum Content {
    Catalog(Vec<Setting>),
    Database,
    /// A table, and the query after its `AS`.
    Table(Box<TableDefinition>, Option<Box<Query>>),
    View(Vec<String>, Box<Query>),
    /// Flink's declaration of a function in Java, for which a program may have one in Rust.
    Function,
}

pub struct Insert {
    pub table: Path,
    /// The options of a hint after the table.
    pub options: Vec<Setting>,
    pub columns: Vec<String>,
    /// The columns and values of `PARTITION (..)`.
    pub partition: Vec<(String, String)>,
    pub query: Box<Query>,
}

/// The subject of a `SHOW` or `DESCRIBE`.
pub enum Shown {
    /// All names of a kind, in the current database or catalog unless the path has another.
    All(Object, Path, NameFilter),
    UserFunctions(NameFilter),
    Catalog(String),
    Current(Object),
    Columns(Path),
    /// The columns of a file or a topic.
    Sampled(String),
    Declaration(Path),
    Settings,
    Jars,
    Modules,
}

/// Reads one statement.
pub struct CommandParser<'p, 'a> {
    pub parser: &'p mut Parser<'a>,
    pub statement: &'p Statement,
    pub zone: LocalZone,
}

impl CommandParser<'_, '_> {
    pub fn command(&mut self) -> PlanResult<Command> {
        let frames = ["EXECUTE STATEMENT SET BEGIN", "BEGIN STATEMENT SET", "END"];
        if self.statement.quits() {
            self.skip_rest();
            return Ok(Command::Nothing);
        }
        if self.take_any(&frames).is_some() && self.is_at_end() {
            return Ok(Command::Nothing);
        }
        if let Some(words) = self.take_any(&WITHOUT_EFFECT) {
            self.skip_rest();
            return Ok(Command::Ignored(words));
        }

        if let Some(words) = self.take_any(&["CREATE OR REPLACE", "REPLACE TABLE", "ALTER VIEW"]) {
            refuse!("{words} is not supported; DROP the name, and CREATE it again");
        }

        let verbs = [
            "CREATE",
            "DROP",
            "ALTER TABLE",
            "USE",
            "SET",
            "RESET",
            "SHOW",
            "DESCRIBE",
            "DESC",
            "EXPLAIN",
        ];
        match self.take_any(&verbs) {
            Some("CREATE") => self.create(),
            Some("DROP") => self.forget(),
            Some("ALTER TABLE") => self.alter(),
            Some("USE") if self.take("CATALOG") => {
                Ok(Command::Use(Object::Catalog, path(self.parser)?))
            }
            Some("USE") => Ok(Command::Use(Object::Database, path(self.parser)?)),
            Some("SET") if self.is_at_end() => Ok(Command::Show(Shown::Settings)),
            Some("SET") => self.setting().map(Command::Set),
            Some("RESET") if self.is_at_end() => Ok(Command::Reset(None)),
            Some("RESET") => Ok(Command::Reset(Some(unquoted(&self.text_after("RESET"))))),
            Some("SHOW") => self.shown().map(Command::Show),
            Some("DESCRIBE" | "DESC") => self.described().map(Command::Show),
            Some(_) => self.explain(),
            None => self.query(),
        }
    }

    fn query(&mut self) -> PlanResult<Command> {
        self.take("EXECUTE");
        let first = self.parser.peek_token();
        let is_one_of = |words: &[&str]| words.iter().any(|word| is_word(&first.token, word));

        if self.take("INSERT INTO") {
            self.insert().map(Command::Insert)
        } else if first.token == Token::LParen || is_one_of(&["SELECT", "WITH", "VALUES"]) {
            Ok(Command::Select(self.parser.parse_query()?))
        } else if self.take("INSERT OVERWRITE") || is_one_of(&["UPDATE", "DELETE", "TRUNCATE"]) {
            refuse!(at: position(first.span), "a script can't replace or remove what a table has; INSERT INTO a new one, or into one with a PRIMARY KEY")
        } else {
            Ok(self
                .parser
                .expected("SELECT, INSERT INTO, CREATE TABLE, CREATE VIEW or SET", first)?)
        }
    }

    fn insert(&mut self) -> PlanResult<Insert> {
        let table = path(self.parser)?;
        let place = position(self.parser.get_current_token().span);
        let hints = self.statement.hints()?.into_iter().filter(|hint| hint.table == place);
        let options = hints.flat_map(|hint| hint.options).collect();

        let mut partition = Vec::new();
        if self.take("PARTITION") {
            table::list(self.parser, |parser| {
                let column = parser.parse_identifier()?.value;
                parser.expect_token(&Token::Eq)?;
                let value = parser.parse_value()?;
                partition.push((column, value.clone().into_string().unwrap_or(value.to_string())));
                Ok(())
            })?;
        }

        let columns = self.parser.maybe_parse(column_list)?.unwrap_or_default();
        let query = self.parser.parse_query()?;
        if self.take("ON CONFLICT") && !self.take("DO DEDUPLICATE") {
            refuse!(
                "of several rows with one key, the newest always counts; write ON CONFLICT DO DEDUPLICATE, or keep the first with ROW_NUMBER"
            );
        }
        Ok(Insert { table, options, columns, partition, query })
    }

    fn explain(&mut self) -> PlanResult<Command> {
        let details =
            ["PLAN FOR", "ESTIMATED_COST", "CHANGELOG_MODE", "PLAN_ADVICE", "JSON_EXECUTION_PLAN"];
        while self.take_any(&details).is_some() {
            _ = self.parser.consume_token(&Token::Comma);
        }
        if self.take("STATEMENT SET") {
            refuse!("EXPLAIN takes one statement; put it before each INSERT");
        }
        Ok(Command::Explain(Box::new(self.query()?)))
    }

    fn create(&mut self) -> PlanResult<Command> {
        let is_temporary = self.take("TEMPORARY");
        let object = self.object("")?;
        let may_exist = self.take("IF NOT EXISTS");
        let name = path(self.parser)?;

        let content = match object {
            Object::Table => {
                let definition = table::definition(self.parser, self.zone)?;
                let query = self.take("AS").then(|| self.parser.parse_query()).transpose()?;
                Content::Table(Box::new(definition), query)
            }
            Object::View => {
                let columns = column_list(self.parser)?;
                skip_comment(self.parser)?;
                expect(self.parser, "AS")?;
                Content::View(columns, self.parser.parse_query()?)
            }
            Object::Catalog | Object::Database => {
                skip_comment(self.parser)?;
                let options = table::options_after(self.parser, "WITH")?;
                if object == Object::Catalog {
                    Content::Catalog(options)
                } else {
                    Content::Database
                }
            }
            Object::Function => {
                self.skip_rest();
                Content::Function
            }
        };
        Ok(Command::Create { name, content, may_exist, is_temporary })
    }

    fn forget(&mut self) -> PlanResult<Command> {
        let is_temporary = self.take("TEMPORARY");
        let object = self.object("")?;
        let may_lack = self.take("IF EXISTS");
        let name = path(self.parser)?;
        self.take_any(&["CASCADE", "RESTRICT"]);
        Ok(Command::Drop { object, name, may_lack, is_temporary })
    }

    fn alter(&mut self) -> PlanResult<Command> {
        let name = path(self.parser)?;
        if self.take("RENAME TO") {
            return Ok(Command::Rename(name, path(self.parser)?));
        }

        let only_adds = is_word(&self.parser.peek_token().token, "ADD");
        let mut changes = table::changes(self.parser, self.zone)?;
        changes.like = Some(Like::altering(name.clone(), only_adds));
        Ok(Command::Alter(name, Box::new(changes)))
    }

    /// Older scripts have no quotes around the name and the value.
    fn setting(&mut self) -> PlanResult<Setting> {
        use Token::SingleQuotedString as Quoted;
        if matches!(self.parser.peek_tokens(), [Quoted(_), _, Quoted(_)]) {
            return table::setting(self.parser);
        }

        let position = position(self.parser.peek_token().span);
        match self.text_after("SET").split_once('=') {
            Some((name, value)) if !value.trim().contains('\n') => {
                Ok(Setting { name: unquoted(name), value: unquoted(value), position })
            }
            _ => {
                refuse!(at: position, "invalid syntax: expected SET 'name' = 'value', and then a semicolon")
            }
        }
    }

    fn shown(&mut self) -> PlanResult<Shown> {
        match self.take_any(&[
            "CURRENT CATALOG",
            "CURRENT DATABASE",
            "JARS",
            "USER FUNCTIONS",
            "MODULES",
            "FULL MODULES",
            "CREATE TABLE",
            "CREATE VIEW",
            "COLUMNS FROM",
            "COLUMNS IN",
        ]) {
            Some("CURRENT CATALOG") => Ok(Shown::Current(Object::Catalog)),
            Some("CURRENT DATABASE") => Ok(Shown::Current(Object::Database)),
            Some("JARS") => Ok(Shown::Jars),
            Some("USER FUNCTIONS") => {
                // Functions belong to no database.
                self.take_any(&["FROM", "IN"]).map(|_| path(self.parser)).transpose()?;
                Ok(Shown::UserFunctions(NameFilter::parse(self.parser)?))
            }
            Some("MODULES" | "FULL MODULES") => Ok(Shown::Modules),
            Some("CREATE TABLE" | "CREATE VIEW") => Ok(Shown::Declaration(path(self.parser)?)),
            Some(_) => self.described(),
            None => {
                let object = self.object("S")?;
                let place =
                    self.take_any(&["FROM", "IN"]).map(|_| path(self.parser)).transpose()?;
                Ok(Shown::All(object, place.unwrap_or_default(), NameFilter::parse(self.parser)?))
            }
        }
    }

    fn described(&mut self) -> PlanResult<Shown> {
        // A table may have the name `catalog`.
        let is_catalog =
            matches!(self.parser.peek_nth_token(1).token, Token::Word(_)) && self.take("CATALOG");
        self.take("EXTENDED");
        Ok(match self.parser.peek_token().token {
            _ if is_catalog => Shown::Catalog(path(self.parser)?.join(".")),
            Token::SingleQuotedString(_) => Shown::Sampled(self.parser.parse_literal_string()?),
            _ => Shown::Columns(path(self.parser)?),
        })
    }

    /// Reads a word such as `TABLE`, with an ending.
    fn object(&mut self, ending: &str) -> PlanResult<Object> {
        self.take("TEMPORARY");
        self.take("SYSTEM");

        let words = OBJECTS.map(|(word, _)| format!("{word}{ending}"));
        match words.iter().position(|word| self.take(word)) {
            Some(index) => Ok(OBJECTS[index].1),
            None => Ok(self
                .parser
                .expected(&format!("one of {}", words.join(", ")), self.parser.peek_token())?),
        }
    }

    fn take(&mut self, words: &str) -> bool {
        take(self.parser, words)
    }

    fn take_any(&mut self, choices: &[&'static str]) -> Option<&'static str> {
        choices.iter().copied().find(|words| self.take(words))
    }

    fn is_at_end(&self) -> bool {
        self.parser.peek_token().token == Token::EOF
    }

    fn skip_rest(&mut self) {
        while self.parser.next_token().token != Token::EOF {}
    }

    /// Consumes the statement, and returns its text after the first word.
    fn text_after(&mut self, verb: &str) -> String {
        self.skip_rest();
        self.statement.text.chars().skip(verb.len()).collect()
    }
}

fn unquoted(text: &str) -> String {
    text.trim().trim_matches(['\'', '`']).to_owned()
}
