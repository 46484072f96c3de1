//! Takes the statements of a script in turn. It goes on after a mistake, so that all are reported at once.

mod twin;

use super::{Extensions, Script, Target, WrittenQuery, earlier, variables};
use crate::catalog::Catalog;
use crate::functions::Functions;
use crate::options::{Options, Setting};
use crate::parse::{Command, Content, Insert, Object, Purpose, Query, Statement, TableDefinition};
use crate::problem::{PlanResult, refuse};
use crate::settings::{Settings, present_name, translate};
use crate::steps::Insertion;
use crate::tables::secrets::has_literal_secret;
use arrow::datatypes::Fields;
use twin::Twin;

impl Script {
    pub(super) fn of(statements: &[Statement], extensions: Extensions) -> PlanResult<Self> {
        let mut script =
            Script::new(Catalog::new(Functions::default(), extensions.connectors.clone()))?;

        let functions = &extensions.functions;
        script.unused_names = earlier::unused_names(statements);
        script.user_functions =
            functions.names().into_iter().filter(|name| functions.get(name).is_some()).collect();

        // Types and functions depend on the time zone, so the settings come first.
        script.read_settings(statements);
        let mut twin = Twin::new(statements, &script.settings, &extensions);
        let Extensions { functions, tables, connectors } = extensions;
        script.catalog =
            Catalog::new(Functions::built_in(script.settings.zone).and(functions), connectors);
        tables.into_iter().try_for_each(|table| script.catalog.add(table))?;

        let given = variables::given();
        let mut undeclared = Vec::new();
        for statement in statements.iter().filter(|statement| statement.purpose() != Purpose::Sets)
        {
            let earlier_variables = script.variables.len();
            let zoned = twin.as_mut().and_then(|twin| twin.read(statement));
            let applied = script.read_statement(statement, zoned);
            let warnings = std::mem::take(script.catalog.warnings());
            if !statement.has_run {
                script.warnings.extend(warnings.into_iter().chain(statement.warnings()));
            }

            let Err(problem) = applied else {
                script.check_variables(statement, &given, earlier_variables);
                continue;
            };
            let is_consequence =
                problem.word.as_ref().is_some_and(|word| undeclared.contains(word));
            // An earlier statement was valid, but may name a table whose job has failed since.
            if !is_consequence && !statement.has_run {
                script.problems.push(statement.locate(problem));
            }
            undeclared.extend(statement.created_name().filter(|_| !statement.has_run));
        }
        Ok(script)
    }

    fn read_settings(&mut self, statements: &[Statement]) {
        let runs = |statement: &Statement| statement.purpose().runs() && !statement.has_run;
        let last_report =
            statements.iter().rposition(|statement| statement.purpose() == Purpose::Reports);
        let last_query = statements.iter().rposition(runs).or(last_report).unwrap_or(usize::MAX);

        let mut options = Options::default();
        let mut of_previous_query: Option<Options> = None;
        let mut of_last_query = Options::default();
        for (index, statement) in statements.iter().enumerate() {
            if index == last_query {
                of_last_query = options.clone();
            }
            if runs(statement)
                && let Some(earlier) = of_previous_query.replace(options.clone())
            {
                self.check_change(earlier, &options, true);
            }
            if statement.purpose() != Purpose::Sets {
                continue;
            }

            let applied = statement.parse(None).and_then(|command| match command {
                Command::Set(setting) => self.set(setting, &mut options),
                // At its end, a script only tidies up for the next one. So its last query keeps what it had.
                Command::Reset(name) => {
                    options.reset(name.as_deref().map(present_name), &of_last_query);
                    Ok(())
                }
                _ => Ok(()),
            });

            self.problems.extend(applied.err().map(|problem| statement.locate(problem)));
            if statement.has_run {
                self.warnings.clear();
            }
        }

        if let Some(earlier) = of_previous_query {
            self.check_change(earlier, &options, false);
        }
        match Settings::new(options) {
            Ok(settings) => self.settings = settings,
            Err(problem) => self.problems.push(problem),
        }
    }

    /// Compares the settings of a query with those of the next one, or with those at the end of the script.
    fn check_change(&mut self, earlier: Options, later: &Options, has_later_query: bool) {
        let (Ok(earlier), Ok(later)) = (Settings::new(earlier), Settings::new(later.clone()))
        else {
            return;
        };

        let checked = later.check_follows(&earlier, has_later_query, &mut self.warnings);
        self.problems.extend(checked.err());
    }

    fn set(&mut self, mut setting: Setting, options: &mut Options) -> PlanResult {
        self.expand(std::slice::from_mut(&mut setting))?;
        let name = present_name(&setting.name).to_owned();
        let new = Options(translate(setting, &mut self.warnings)?.into_iter().collect());
        Settings::new(new.clone())?;

        options.reset(Some(&name), &new);
        Ok(())
    }

    fn read_statement(&mut self, statement: &Statement, zoned: Option<Fields>) -> PlanResult {
        let mut command = statement.parse(self.settings.zone)?;
        if let Command::Create { content: Content::Table(definition, _), .. } = &mut command {
            definition.zoned_columns = zoned.unwrap_or_default();
        }
        let mut hints = statement.hints()?;
        hints.iter_mut().try_for_each(|hint| self.expand(&mut hint.options))?;
        *self.catalog.hints() = hints;

        self.warn_of_real_catalog(&command);
        self.apply(command, statement)
    }

    /// Warns of a statement that would change a catalog of Iceberg in Flink, and changes only the script's names here.
    fn warn_of_real_catalog(&mut self, command: &Command) {
        let (object, name, effect) = match command {
            Command::Drop { object, name, .. } => {
                (*object, name, "DROP deletes no data, so a later INSERT adds to its rows")
            }
            Command::Rename(name, _) => (Object::Table, name, "it keeps its name there"),
            Command::Alter(name, _) => {
                (Object::Table, name, "ALTER TABLE only changes how this script writes to it")
            }
            _ => return,
        };

        if self.catalog.namespaces.is_in_iceberg(object, name)
            && !self.catalog.has_own_connector(name)
        {
            let name = name.join(".");
            self.catalog.warnings().push(format!("'{name}' stays as it is in its catalog of Iceberg: {effect}; use a client of that catalog"));
        }
    }

    fn apply(&mut self, command: Command, statement: &Statement) -> PlanResult {
        let namespaces = &mut self.catalog.namespaces;
        match command {
            Command::Nothing | Command::Set(_) | Command::Reset(_) => {}
            Command::Ignored(words) => {
                self.catalog.warnings().push(format!("{words} has no effect"))
            }
            Command::Create { name, content, may_exist, is_temporary } => {
                let is_entry = matches!(content, Content::Table(..) | Content::View(..));
                let is_new = is_entry && self.catalog.make_room(&name, may_exist && !is_temporary);
                self.create(&name, content, may_exist, statement)?;
                if is_new && is_temporary {
                    self.catalog.mark_as_temporary(&name);
                }
            }
            Command::Drop { object, name, may_lack, is_temporary } => {
                if object == Object::Function {
                    self.user_functions.remove(&name[name.len() - 1].to_lowercase());
                }
                let is_spared = may_lack && is_temporary && self.catalog.spare(object, &name);
                if !is_spared
                    && let Err(problem) = self.catalog.forget(object, &name)
                    && !may_lack
                {
                    return Err(problem);
                }
            }
            Command::Rename(old, new) => self.catalog.rename(&old, &new)?,
            Command::Alter(name, mut changes) => {
                self.expand(&mut changes.options)?;
                self.catalog.alter(&name, *changes, statement)?;
            }
            Command::Use(Object::Catalog, name) => {
                namespaces.current = namespaces.first_database(&name.join("."))?
            }
            Command::Use(_, name) => {
                namespaces.check(&namespaces.database(&name))?;
                namespaces.current = namespaces.database(&name);
            }
            Command::Show(shown) => {
                let report = self.report(shown)?;
                self.reports.push(report);
            }
            Command::Explain(explained) => {
                let query = self.written_query(*explained, statement)?;
                self.reports.push(self.explain(query)?);
            }
            Command::Insert(_) | Command::Select(_) => {
                let query = self.written_query(command, statement)?;
                self.queries.push(query);
            }
        }
        Ok(())
    }

    fn written_query(
        &mut self,
        command: Command,
        statement: &Statement,
    ) -> PlanResult<WrittenQuery> {
        let target = match command {
            Command::Select(query) => Target::Reader(self.catalog.plan(query, None)?),
            Command::Insert(Insert { table, mut options, columns, partition, query }) => {
                self.expand(&mut options)?;
                let table = self.catalog.target(&table, &options)?;
                Target::Table(
                    table,
                    Insertion { columns, partition, query: self.catalog.plan(query, None)? },
                )
            }
            _ => unreachable!("only these have a query"),
        };
        Ok(WrittenQuery { statement: statement.clone(), target })
    }

    fn create(
        &mut self,
        name: &[String],
        content: Content,
        may_exist: bool,
        statement: &Statement,
    ) -> PlanResult {
        match content {
            Content::Table(_, Some(_)) if may_exist && self.catalog.has(name) => {
                refuse!("'{}' exists already; write to it with INSERT INTO", name.join("."))
            }
            Content::Table(mut definition, _) if may_exist && self.catalog.has(name) => {
                // Its variables need no values, but they stand in options.
                let used = definition.options.iter_mut().filter_map(|option| option.expand().ok());
                self.variables.extend(used.flatten());
                Ok(())
            }
            Content::View(..) if may_exist && self.catalog.has(name) => Ok(()),
            Content::Table(definition, query) => {
                self.create_table(name, *definition, query, statement)
            }
            Content::View(columns, query) if statement.has_run => {
                self.add_earlier_view(name, &columns, query, statement)
            }
            Content::View(columns, query) => {
                self.catalog.add_view(name, &columns, query, statement)
            }
            Content::Database => self.catalog.namespaces.add_database(name, may_exist),
            Content::Catalog(mut options) => {
                self.expand(&mut options)?;
                self.catalog.namespaces.add_catalog(&name.join("."), options, may_exist)
            }
            Content::Function => {
                let name = &name[name.len() - 1];
                if self.catalog.functions.get(&name.to_lowercase()).is_none() {
                    refuse!(near: name, "the function '{name}' can't be loaded from Java; write it in Rust, and add it with Sql::function(..)");
                }
                self.user_functions.insert(name.to_lowercase());
                Ok(())
            }
        }
    }

    fn create_table(
        &mut self,
        name: &[String],
        mut definition: TableDefinition,
        query: Option<Box<Query>>,
        statement: &Statement,
    ) -> PlanResult {
        self.expand(&mut definition.options)?;
        let Some(query) = query else { return self.catalog.define(name, definition, statement) };

        if statement.has_run {
            definition.add_results(&self.earlier_columns(query, statement)?);
            return self.catalog.define(name, definition, statement);
        }

        let query = self.catalog.plan(query, None)?;
        let results = self.columns_of(&query)?;
        definition.add_results(&results);
        self.catalog.define(name, definition, statement)?;
        self.keep_columns(&results);

        let columns = results.iter().map(|column| column.name().clone()).collect();
        let insertion = Insertion { columns, partition: Vec::new(), query };
        let target = Target::Table(self.catalog.target(name, &[])?, insertion);
        self.queries.push(WrittenQuery { statement: statement.clone(), target });
        Ok(())
    }

    fn expand(&mut self, options: &mut [Setting]) -> PlanResult {
        for option in options {
            if has_literal_secret(&option.name, &option.value, &self.catalog.connectors) {
                self.literal_secrets.push(option.clone());
            }
            self.variables.extend(option.expand()?);
        }
        Ok(())
    }
}
