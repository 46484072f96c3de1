//! Catalogs and databases. They only divide the names of one script, and store nothing.

use crate::options::{Options, Setting};
use crate::parse::Object;
use crate::problem::{PlanResult, Problem, refuse};
use crate::tables::options_in_iceberg_catalog;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

const DEFAULT_CATALOG: &str = "default_catalog";
const DEFAULT_DATABASE: &str = "default_database";

/// The name of a catalog, and of a database in it.
pub type Database = [String; 2];

/// The name of a table or a view with all of its parts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct FullName {
    pub database: Database,
    pub table: String,
}

/// Uids contain this text. It lacks the default parts, as it did before names had any.
impl fmt::Display for FullName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.database.each_ref().map(String::as_str) {
            [DEFAULT_CATALOG, DEFAULT_DATABASE] => f.write_str(&self.table),
            [DEFAULT_CATALOG, database] => write!(f, "{database}.{}", self.table),
            [catalog, database] => write!(f, "{catalog}.{database}.{}", self.table),
        }
    }
}

/// The effect that `TEMPORARY` has had on a table or a view.
#[derive(Clone, Copy, PartialEq)]
pub enum Mark {
    Temporary,
    /// A `DROP TEMPORARY .. IF EXISTS` has left it. A script that then creates the name means to replace it.
    Spared,
}

pub struct Namespaces {
    pub marks: BTreeMap<FullName, Mark>,
    pub catalogs: BTreeMap<String, Options>,
    pub databases: BTreeSet<Database>,
    pub current: Database,
}

impl Default for Namespaces {
    fn default() -> Self {
        let current = [DEFAULT_CATALOG, DEFAULT_DATABASE].map(str::to_owned);
        Namespaces {
            marks: BTreeMap::new(),
            catalogs: [(DEFAULT_CATALOG.to_owned(), Options::default())].into(),
            databases: [current.clone()].into(),
            current,
        }
    }
}

impl Namespaces {
    pub fn database(&self, path: &[String]) -> Database {
        match path {
            [] => self.current.clone(),
            [database] => [self.current[0].clone(), database.clone()],
            [catalog, database @ ..] => [catalog.clone(), database.join(".")],
        }
    }

    pub fn resolve(&self, path: &[String]) -> FullName {
        let (table, database) = path.split_last().expect("a name has a part");
        FullName { database: self.database(database), table: table.clone() }
    }

    pub fn add_catalog(
        &mut self,
        name: &str,
        options: Vec<Setting>,
        may_exist: bool,
    ) -> PlanResult {
        if !may_exist && self.catalogs.contains_key(name) {
            refuse!(near: name, "the catalog '{name}' exists already; choose another name");
        }
        self.catalogs.entry(name.to_owned()).or_insert(Options(options));
        self.databases.insert(self.first_database(name)?);
        Ok(())
    }

    pub fn add_database(&mut self, path: &[String], may_exist: bool) -> PlanResult {
        let database = self.database(path);
        self.options_of(&database[0])?;
        if !self.databases.insert(database) && !may_exist {
            refuse!("the database '{}' exists already; add IF NOT EXISTS", path.join("."));
        }
        Ok(())
    }

    /// Returns the database in which `USE CATALOG` starts.
    pub fn first_database(&self, catalog: &str) -> PlanResult<Database> {
        let usual = if catalog == DEFAULT_CATALOG { DEFAULT_DATABASE } else { "default" };
        let named = self.options_of(catalog)?.text("default-database");
        Ok([catalog.to_owned(), named.unwrap_or(usual.to_owned())])
    }

    /// Refuses an unknown database. A catalog of another system may have any.
    pub fn check(&self, database: &Database) -> PlanResult {
        let [catalog, name] = database;
        self.options_of(catalog)?;
        if self.databases.contains(database) || self.foreign_type(catalog).is_some() {
            return Ok(());
        }
        Err(Problem::unknown("database", name, self.databases_in(catalog)))
    }

    pub fn databases_in(&self, catalog: &str) -> Vec<String> {
        self.databases
            .iter()
            .filter(|[known, _]| known == catalog)
            .map(|[_, name]| name.clone())
            .collect()
    }

    fn options_of(&self, catalog: &str) -> PlanResult<&Options> {
        self.catalogs
            .get(catalog)
            .ok_or_else(|| Problem::unknown("catalog", catalog, self.catalogs.keys()))
    }

    /// Returns the type of a catalog that Flink would keep in another system.
    pub fn foreign_type(&self, catalog: &str) -> Option<String> {
        self.catalogs.get(catalog)?.text("type").filter(|kind| kind != "generic_in_memory")
    }

    /// Returns `true` if Flink would keep this table or database in a catalog of Iceberg.
    pub fn is_in_iceberg(&self, object: Object, path: &[String]) -> bool {
        let [catalog, _] = match object {
            Object::Table => self.resolve(path).database,
            Object::Database => self.database(path),
            Object::View | Object::Function | Object::Catalog => return false,
        };
        self.foreign_type(&catalog).is_some_and(|kind| kind == "iceberg")
    }

    /// Returns the options of a table, with those of its catalog if it has no connector of its own.
    pub fn complete(&self, name: &FullName, own: &[Setting]) -> PlanResult<Vec<Setting>> {
        let [catalog, database] = &name.database;
        let has_connector = own.iter().any(|option| option.name == "connector");

        match self.foreign_type(catalog).filter(|_| !has_connector).as_deref() {
            None => Ok(own.to_vec()),
            Some("iceberg") => {
                Ok(options_in_iceberg_catalog(self.options_of(catalog)?, database, own))
            }
            Some(other) => refuse!(
                near: &name.table,
                "a catalog of the type '{other:.40}' can't store tables here; give '{name}' a 'connector', or use Iceberg's REST catalog"
            ),
        }
    }
}
