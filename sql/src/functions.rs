//! The functions that queries may call. Each has a case whose result was compared with Flink's.

pub mod aggregates;
pub mod ambient;
mod arrays;
mod choice;
pub mod clock;
mod conversion;
mod encodings;
mod json;
mod maps;
pub mod markers;
mod nested;
mod numbers;
pub mod on_values;
pub mod operators;
mod patterns;
mod printf;
mod text;
pub mod time;
mod time_patterns;
pub mod typed;
mod urls;

pub use patterns::from_java;

use crate::problem::{PlanResult, Problem, refuse};
use crate::row::maps::is_map;
use crate::row::zones::LocalZone;
use crate::row::{Value, ValueResult, types};
use arrow::datatypes::DataType;
use datafusion_expr::ScalarUDF;
use std::collections::BTreeMap;
use std::sync::Arc;
use typed::{FindPart, Typed};

/// The functions whose calls have a special syntax.
pub const JSON_FORMS: [&str; 7] = [
    "json_value",
    "json_query",
    "json_exists",
    "json_object",
    "json_array",
    "json_objectagg",
    "json_arrayagg",
];

/// Checks the arguments of a call, and returns its expression.
pub type Binder = Arc<dyn Fn(Vec<Typed>) -> PlanResult<Typed> + Send + Sync>;

/// The forms `row.name`, `array[1]` and `LIKE` become calls of these.
const UNLISTED: [&str; 3] = ["field", "item", "like"];

/// The parser makes calls of these too, so a program can't replace them.
const OF_SYNTAX: [&str; 14] = [
    "array",
    "cast",
    "ceil",
    "concat",
    "extract",
    "floor",
    "ltrim",
    "position",
    "proctime",
    "row",
    "rtrim",
    "substring",
    "trim",
    "try_cast",
];

/// The functions of a script, by their names in lower case.
#[derive(Clone, Default)]
pub struct Functions {
    binders: BTreeMap<String, Binder>,
    pub zone: LocalZone,
}

impl Functions {
    pub fn built_in(zone: LocalZone) -> Self {
        let mut functions = Functions { zone, ..Functions::default() };
        for register in [
            ambient::register,
            arrays::register,
            choice::register,
            clock::register,
            conversion::register,
            encodings::register,
            json::register,
            maps::register,
            markers::register,
            nested::register,
            numbers::register,
            patterns::register,
            printf::register,
            text::register,
            time::register,
            time_patterns::register,
            urls::register,
        ] {
            register(&mut functions);
        }
        functions
    }

    /// Adds those of a program. They replace built-in ones, so that a new one of ours changes no program.
    pub fn and(mut self, own: Functions) -> Self {
        self.binders.extend(own.binders);
        self
    }

    pub fn is_reserved(name: &str) -> bool {
        let aggregates = &aggregates::ALL[..aggregates::RESERVED];
        OF_SYNTAX.contains(&name)
            || UNLISTED.contains(&name)
            || aggregates.iter().any(|(known, _)| *known == name)
    }

    /// Returns the names for `SHOW FUNCTIONS`.
    pub fn listed(&self) -> std::collections::BTreeSet<String> {
        let special = ambient::FUNCTIONS
            .map(|name| &name[1..])
            .into_iter()
            .chain(JSON_FORMS)
            .chain(markers::ONLY_WITH_OVER)
            .chain(["overlay"]);
        self.names()
            .into_iter()
            .chain(special.map(str::to_owned))
            .map(|name| name.to_uppercase())
            .collect()
    }

    pub fn get(&self, name: &str) -> Option<&Binder> {
        self.binders.get(name)
    }

    /// Returns the names that a query may call, in lower case.
    pub fn names(&self) -> Vec<String> {
        let scalars = self.binders.keys().map(String::as_str);
        scalars
            .chain(aggregates::ALL.map(|(name, _)| name))
            .filter(|name| !name.starts_with('$') && !UNLISTED.contains(name))
            .map(str::to_owned)
            .collect()
    }

    /// Adds a function. A signature such as `substring|substr(text, integer, integer?)` has its names, and the kinds to which
    /// its arguments are converted. `?` marks an optional one, and `..` one that may repeat.
    pub fn add(
        &mut self,
        signature: &str,
        bind: impl Fn(Vec<Typed>) -> PlanResult<Typed> + Clone + Send + Sync + 'static,
    ) {
        let (names, parameters) =
            signature.trim_end_matches(')').split_once('(').expect("a signature has parentheses");

        for name in names.split('|') {
            let shown = name.trim_start_matches('$').to_uppercase();
            let parameters = parameters.to_owned();
            let bind = bind.clone();
            let checked = move |arguments: Vec<Typed>| {
                convert_arguments(&shown, &parameters, &arguments)
                    .and_then(&bind)
                    .map_err(|problem| problem.near(&shown))
            };
            self.binders.insert(name.to_owned(), Arc::new(checked));
        }
    }

    /// Adds a function of single values, whose result is `NULL` if an argument is.
    fn add_strict(
        &mut self,
        signature: &str,
        result: DataType,
        compute: fn(&[Value]) -> ValueResult,
    ) {
        self.add(signature, move |arguments| Typed::strict(arguments, result.clone(), compute));
    }

    fn add_part_of_text(&mut self, signature: &str, find: FindPart) {
        self.add(signature, move |arguments| Typed::part_of_text(arguments, find));
    }

    /// Adds a function of DataFusion that has Flink's meaning.
    fn add_library(&mut self, signature: &str, result: DataType, function: fn() -> Arc<ScalarUDF>) {
        self.add(signature, move |arguments| Typed::call(function(), arguments, result.clone()));
    }
}

fn convert_arguments(
    function: &str,
    parameters: &str,
    arguments: &[Typed],
) -> PlanResult<Vec<Typed>> {
    let kinds: Vec<&str> = parameters.split_terminator(", ").collect();
    let required = kinds.iter().filter(|kind| !kind.contains('?')).count();
    let repeated = kinds.last().filter(|kind| kind.ends_with(".."));

    let targets = arguments.iter().enumerate().map(|(index, argument)| {
        let kind = kinds.get(index).or(repeated)?;
        target_type(kind.trim_end_matches(['?', '.']), &argument.data_type)
    });
    let Some(targets) =
        targets.collect::<Option<Vec<_>>>().filter(|targets| targets.len() >= required)
    else {
        let hidden = usize::from(kinds.first() == Some(&"ambient"));
        let parameters = kinds[hidden..].join(", ");
        let found = arguments[hidden..]
            .iter()
            .map(|argument| types::name(&argument.data_type))
            .collect::<Vec<_>>()
            .join(", ");
        refuse!(
            "{function} takes ({parameters}), not ({found}); change the arguments, or convert one with CAST"
        );
    };

    arguments.iter().zip(&targets).map(|(argument, target)| argument.clone().cast(target)).collect()
}

fn target_type(kind: &str, found: &DataType) -> Option<DataType> {
    let (fits, target) = match kind {
        "text" => (*found == DataType::Utf8, DataType::Utf8),
        "condition" => (*found == DataType::Boolean, DataType::Boolean),
        "integer" => (found.is_integer(), DataType::Int64),
        "double" => (found.is_numeric(), DataType::Float64),
        "number" if found.is_null() => (true, DataType::Int64),
        "number" => (found.is_numeric(), found.clone()),
        "timestamp" if crate::row::zones::of(found).is_some() => (true, found.clone()),
        "timestamp" => (
            matches!(found, DataType::Timestamp(..) | DataType::Date32 | DataType::Utf8),
            types::FINE_TIMESTAMP,
        ),
        "time" => (
            matches!(found, DataType::Timestamp(..) | DataType::Date32 | DataType::Time32(_)),
            found.clone(),
        ),
        "array" => (matches!(found, DataType::List(_)) && !is_map(found), found.clone()),
        "map" => (is_map(found), found.clone()),
        "collection" => (matches!(found, DataType::List(_)), found.clone()),
        "bytes" => (matches!(found, DataType::Utf8 | DataType::Binary), found.clone()),
        "value" => (!matches!(found, DataType::Interval(_)), found.clone()),
        _ => (true, found.clone()),
    };
    (fits || found.is_null()).then_some(target)
}

/// Returns the value of an argument that is the same for all rows.
fn constant(argument: &Typed, role: &str) -> PlanResult<Value> {
    let value = argument.value().filter(|value| !value.is_null());
    value.ok_or_else(|| Problem::new(format_args!("{role} must be a literal")))
}
