//! A mistake in a script, with its place in the text.

use std::fmt::{self, Display};
use tidegate::Error;

/// The result of planning.
pub type PlanResult<T = ()> = Result<T, Problem>;

/// A place in the script. Both numbers start at 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub line: u64,
    pub column: u64,
}

/// The reason why a script is refused.
#[derive(Clone, Debug)]
pub struct Problem {
    message: String,
    position: Option<Position>,
    /// A word of the statement that tells the position, if nothing else does.
    pub word: Option<String>,
    /// The problems of later statements.
    others: Vec<Problem>,
}

impl Problem {
    pub fn new(message: impl Display) -> Self {
        Problem { message: message.to_string(), position: None, word: None, others: Vec::new() }
    }

    /// Reports several problems as one, in the order of their places.
    pub fn all(mut problems: Vec<Problem>) -> PlanResult {
        const MAX_REPORTED: usize = 50;

        let nested: Vec<_> =
            problems.iter_mut().flat_map(|problem| std::mem::take(&mut problem.others)).collect();
        problems.extend(nested);
        problems.sort_by_key(|problem| problem.position);
        problems.dedup_by_key(|problem| problem.to_string());

        let mut reported = problems.into_iter().take(MAX_REPORTED);
        reported.next().map_or(Ok(()), |first| Err(Problem { others: reported.collect(), ..first }))
    }

    /// Reports an unknown name, with the nearest known one. A short list of names is shown whole.
    pub fn unknown<S: AsRef<str>>(
        kind: &str,
        name: &str,
        known: impl IntoIterator<Item = S>,
    ) -> Self {
        const MIN_SIMILARITY: f64 = 0.6;
        const MAX_LISTED: usize = 25;

        let known: Vec<String> = known.into_iter().map(|name| name.as_ref().to_owned()).collect();
        let shown = format!("{name:.100}");
        let similarity = |other: &str| {
            strsim::normalized_damerau_levenshtein(&shown.to_lowercase(), &other.to_lowercase())
        };
        let nearest =
            known.iter().max_by(|one, other| similarity(one).total_cmp(&similarity(other)));

        let advice = match nearest {
            None => String::new(),
            Some(nearest) if similarity(nearest) >= MIN_SIMILARITY => {
                format!("; did you mean '{nearest}'?")
            }
            Some(nearest) if known.len() > MAX_LISTED => format!("; the nearest is '{nearest}'"),
            Some(_) => format!("; expected one of {}", known.join(", ")),
        };
        Problem::new(format_args!("unknown {kind} '{shown}'{advice}")).near(name)
    }

    /// Returns its text without the position.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Sets the position, unless a more exact one is known.
    pub fn at(mut self, position: impl Into<Option<Position>>) -> Self {
        self.position = self.position.or(position.into());
        self
    }

    pub fn near_instead(self, word: &str) -> Self {
        Problem { word: Some(word.to_owned()), ..self }
    }

    pub fn near(mut self, word: &str) -> Self {
        self.word.get_or_insert_with(|| word.to_owned());
        self
    }
}

impl Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(Position { line, column }) = self.position {
            write!(f, "line {line}, column {column}: ")?;
        }
        write!(f, "{:.2000}", self.message.replace(char::is_control, " "))?;
        self.others.iter().try_for_each(|other| write!(f, "\nerror: {other}"))
    }
}

impl std::error::Error for Problem {}

impl From<String> for Problem {
    fn from(message: String) -> Self {
        Problem::new(message)
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        Problem::new(error.message())
    }
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Self {
        Error::user(problem)
    }
}

/// Returns a [`Problem`] from the function: `at` a position, `near` a word, or at the start of the statement.
macro_rules! refuse {
    ($place:ident: $value:expr, $($message:tt)*) => {
        return Err($crate::problem::Problem::new(format_args!($($message)*)).$place($value))
    };
    ($($message:tt)*) => {
        return Err($crate::problem::Problem::new(format_args!($($message)*)))
    };
}

pub(crate) use refuse;
