//! Adds, finds and forgets the tables and views of a script.

use super::names::{FullName, Mark};
use super::{Catalog, CatalogTable, View};
use crate::options::Setting;
use crate::parse::{Object, Statement, TableDefinition};
use crate::problem::{PlanResult, Problem, refuse};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A name's meaning.
#[derive(Clone)]
pub struct Entry {
    pub named: Named,
    /// The statement that has created it.
    pub declaration: Option<String>,
}

#[derive(Clone)]
pub enum Named {
    /// A table, with its definition unless it is a file or a program's.
    Table(Arc<CatalogTable>, Option<Arc<TableDefinition>>),
    View(Arc<View>),
    OutdatedView(Outdated),
}

/// The reason why the queries of a view fail.
#[derive(Clone)]
pub enum Outdated {
    /// The name that it reads, and that has been dropped or altered since.
    Name(String),
    /// The message with which its query fails now, although an earlier job could plan it.
    Input(String),
    /// The view of an earlier job needs no plan if no statement of this one uses it.
    Unused,
}

impl Outdated {
    /// Returns the error of a statement that uses the view.
    pub fn problem_of(&self, view: &str) -> Problem {
        let message = match self {
            Outdated::Name(name) => format!(
                "the view '{view}' reads '{name}', which has been altered or dropped since; DROP the view, and create it again"
            ),
            Outdated::Input(cause) => format!(
                "could not read the view '{view}' as it was created: {cause}; restore its input, or DROP the view"
            ),
            Outdated::Unused => {
                format!("the view '{view}' has no plan; DROP it, and create it again")
            }
        };
        Problem::new(message).near(view)
    }
}

impl Catalog {
    pub fn has(&self, path: &[String]) -> bool {
        self.entries.contains_key(&self.namespaces.resolve(path))
    }

    pub(super) fn insert(&mut self, path: &[String], entry: Entry) -> PlanResult {
        let name = self.namespaces.resolve(path);
        if self.has(path) {
            refuse!(near: &name.table, "a table or view named '{name}' exists already; choose another name");
        }
        self.entries.insert(name, entry);
        Ok(())
    }

    /// Adds a table that no statement declares.
    pub fn add(&mut self, table: CatalogTable) -> PlanResult {
        let path = [table.table.name.clone()];
        self.insert(&path, Entry { named: Named::Table(Arc::new(table), None), declaration: None })
    }

    /// Adds the view of an earlier job without a plan. It has a `problem` if planning has failed.
    pub fn add_outdated_view(
        &mut self,
        path: &[String],
        problem: Option<&Problem>,
        statement: &Statement,
    ) -> PlanResult {
        let reason = problem.map_or(Outdated::Unused, |problem| self.first_cause(problem));
        let declaration = Some(statement.text.clone());
        self.insert(path, Entry { named: Named::OutdatedView(reason), declaration })
    }

    /// Returns the cause of a problem. If that is about a view, the cause is what has changed below it.
    fn first_cause(&self, problem: &Problem) -> Outdated {
        let of_view = self.entries.iter().find_map(|(name, entry)| match &entry.named {
            Named::OutdatedView(reason @ Outdated::Input(_)) => {
                (reason.problem_of(&name.table).message() == problem.message()).then_some(reason)
            }
            _ => None,
        });
        of_view.cloned().unwrap_or_else(|| Outdated::Input(problem.message().to_owned()))
    }

    /// Prepares the `CREATE` of a table or a view, and returns `true` if its name is free.
    pub fn make_room(&mut self, path: &[String], may_keep: bool) -> bool {
        let name = self.namespaces.resolve(path);
        if !may_keep && self.namespaces.marks.get(&name) == Some(&Mark::Spared) {
            self.entries.remove(&name);
            self.outdate_views();
        }

        let is_free = !self.has(path);
        if is_free {
            self.namespaces.marks.remove(&name);
        }
        is_free
    }

    pub fn mark_as_temporary(&mut self, path: &[String]) {
        self.namespaces.marks.insert(self.namespaces.resolve(path), Mark::Temporary);
    }

    /// Returns `true` if a `DROP TEMPORARY .. IF EXISTS` must leave a name, which is not temporary.
    pub fn spare(&mut self, object: Object, path: &[String]) -> bool {
        let name = self.namespaces.resolve(path);
        matches!(object, Object::Table | Object::View)
            && *self.namespaces.marks.entry(name).or_insert(Mark::Spared) == Mark::Spared
    }

    pub fn entry(&self, path: &[String]) -> PlanResult<&Entry> {
        let name = self.namespaces.resolve(path);
        if let Some(entry) = self.entries.get(&name) {
            return Ok(entry);
        }

        let written = path.join(".");
        let advice = if self.namespaces.foreign_type(&name.database[0]).is_some() {
            "a catalog knows only the tables of this script, so declare it with CREATE TABLE"
                .to_owned()
        } else if self.namespaces.check(&name.database).is_err() {
            format!(
                "there is no such database, and the name of a file needs quotes, as in FROM '{written}'"
            )
        } else if self.entries.is_empty() {
            format!("declare it with CREATE TABLE, or read a file as in FROM '{written}.csv'")
        } else {
            let known = self.entries.keys().map(ToString::to_string);
            let mut problem = Problem::unknown("table", &name.to_string(), known);
            problem.word = Some(name.table);
            return Err(problem);
        };
        refuse!(near: &name.table, "unknown table '{written}'; {advice}")
    }

    pub(super) fn definition(&self, path: &[String]) -> PlanResult<Arc<TableDefinition>> {
        match &self.entry(path)?.named {
            Named::Table(_, Some(definition)) => Ok(definition.clone()),
            _ => refuse!(
                "'{}' has no options or other parts to take; name a table from CREATE TABLE",
                path.join(".")
            ),
        }
    }

    /// Returns `true` for a known table that its catalog doesn't store.
    pub fn has_own_connector(&self, path: &[String]) -> bool {
        let is_connector = |option: &Setting| option.name == "connector";
        self.definition(path).is_ok_and(|definition| definition.options.iter().any(is_connector))
    }

    /// Returns the names of the tables and views in a database, or only of the views.
    pub fn names_in(&self, path: &[String], object: Object) -> Vec<String> {
        let database = self.namespaces.database(path);
        let is_listed = |(name, entry): &(&FullName, &Entry)| {
            name.database == database
                && (object == Object::Table || !matches!(entry.named, Named::Table(..)))
        };
        self.entries.iter().filter(is_listed).map(|(name, _)| name.table.clone()).collect()
    }

    /// Gives a table another name in the script. It keeps its uids, and its name in other systems.
    pub fn rename(&mut self, old: &[String], new: &[String]) -> PlanResult {
        let entry = Entry { declaration: None, ..self.entry(old)?.clone() };
        self.forget(Object::Table, old)?;

        // The new name takes the parts that it lacks from the old one.
        let old = self.namespaces.resolve(old);
        let new = [&old.database[..3 - new.len()], new].concat();
        self.make_room(&new, false);
        self.insert(&new, entry)?;

        if self.namespaces.marks.remove(&old) == Some(Mark::Temporary) {
            self.mark_as_temporary(&new);
        }
        Ok(())
    }

    /// A view has the plan of its query, so it would go on reading what a name has meant.
    fn outdate_views(&mut self) {
        let names: BTreeSet<_> = self.entries.keys().cloned().collect();
        for entry in self.entries.values_mut() {
            if let Named::View(view) = &entry.named
                && let Some(gone) = view.reads.difference(&names).next()
            {
                entry.named = Named::OutdatedView(Outdated::Name(gone.to_string()));
            }
        }
    }

    /// Forgets a name, and those within it. Earlier queries keep what it meant.
    pub fn forget(&mut self, object: Object, path: &[String]) -> PlanResult {
        match object {
            Object::Function => {}
            Object::Table | Object::View => {
                let is_table = matches!(self.entry(path)?.named, Named::Table(..));
                if is_table != (object == Object::Table) {
                    let kind = if is_table { "TABLE" } else { "VIEW" };
                    refuse!("'{}' is a {kind}; use DROP {kind}", path.join("."));
                }
                self.entries.remove(&self.namespaces.resolve(path));
            }
            Object::Database => {
                let database = self.namespaces.database(path);
                self.namespaces.check(&database)?;
                self.namespaces.databases.remove(&database);
                self.entries.retain(|name, _| name.database != database);
            }
            Object::Catalog => {
                let [catalog, _] = self.namespaces.first_database(&path.join("."))?;
                self.namespaces.catalogs.remove(&catalog);
                self.namespaces.databases.retain(|[known, _]| *known != catalog);
                self.entries.retain(|name, _| name.database[0] != catalog);
            }
        }

        self.outdate_views();
        Ok(())
    }
}
