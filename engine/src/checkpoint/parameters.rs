//! The parameters that give saved state its meaning, such as the size of a window.
//!
//! The metadata of a checkpoint has those of each operator, source and sink as text. A job resumes only if it accepts them.

use super::RestoredJob;
use crate::time::millis;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::sync::Arc;
use std::time::Duration;

/// The parameters of one operator in a checkpoint: values by name.
pub type SavedParameters = BTreeMap<String, String>;

/// The parameter that says what has written the state. The others can be compared only if this one is equal.
const KIND: &str = "kind";

/// The parameters on which the saved state of an operator, source or sink depends. Checkpoints store them, and a job that
/// has other values refuses to resume. Values must not contain secrets.
///
/// A parameter that only one of the two programs has is not compared, so a later version may add some.
///
/// ```
/// use tidegate::operator::StateParameters;
///
/// let histogram = |width: u32| StateParameters::of_kind("histogram").fixed("bucket width", width);
/// let saved = histogram(10).to_saved();
///
/// assert!(histogram(10).differences(&saved).is_empty());
/// assert_eq!(histogram(25).differences(&saved), ["its bucket width was 10 and is 25 now"]);
/// ```
#[derive(Clone, Default)]
#[must_use]
pub struct StateParameters {
    parameters: Vec<Parameter>,
    is_auxiliary: bool,
    reviews: Vec<Review>,
}

/// A consequence of resuming a changed program, although its operator can read the saved state.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The user should know of it.
    Notice(String),
    /// It is refused, with the way out, unless the user allows non-restored state. Even then the operator keeps its state.
    Loss { what: String, way_out: String },
}

type Review = Arc<dyn Fn(&RestoredJob) -> Vec<Effect> + Send + Sync>;

/// Returns `true` for a saved value that differs, and from which the operator resumes exactly nevertheless.
type Accepts = Arc<dyn Fn(&str) -> bool + Send + Sync>;

#[derive(Clone)]
struct Parameter {
    name: String,
    /// The name in messages, if it is another.
    label: Option<&'static str>,
    value: String,
    accepts: Accepts,
    /// Set for a parameter that is [inherited](StateParameters::inherited).
    value_if_missing: Option<String>,
    /// The value to compare with if a checkpoint lacks the parameter.
    assumed: Option<&'static str>,
}

impl StateParameters {
    /// Creates the parameters of an operator whose state no other kind of operator can use.
    pub fn of_kind(kind: &str) -> Self {
        StateParameters::default().fixed(KIND, kind)
    }

    /// Adds a parameter that must not change.
    pub fn fixed(self, name: &str, value: impl Display) -> Self {
        self.changeable(name, value, |_| false)
    }

    /// Adds a parameter that may change if `accepts` returns `true` for the saved value.
    pub fn changeable(
        mut self,
        name: &str,
        value: impl Display,
        accepts: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.parameters.push(Parameter {
            name: name.to_owned(),
            label: None,
            value: value.to_string(),
            accepts: Arc::new(accepts),
            value_if_missing: None,
            assumed: None,
        });
        self
    }

    /// Adds a parameter that state keeps for life. New state gets `value`, and an operator that resumes saves the value that it
    /// has found. State from before the parameter existed has `value_if_missing`.
    #[doc(hidden)]
    pub fn inherited(self, name: &str, value: &str, value_if_missing: &str) -> Self {
        let mut all = self.changeable(name, value, |_| true);
        if let Some(added) = all.parameters.last_mut() {
            added.value_if_missing = Some(value_if_missing.to_owned());
        }
        all
    }

    /// Says which value the last parameter had in the versions that didn't save it.
    #[doc(hidden)]
    pub fn assuming(mut self, earlier_value: &'static str) -> Self {
        if let Some(last) = self.parameters.last_mut() {
            last.assumed = Some(earlier_value);
        }
        self
    }

    /// Gives the last parameter a clearer name in messages. Its stored name must stay, or it wouldn't be compared.
    #[doc(hidden)]
    pub fn labelled(mut self, label: &'static str) -> Self {
        if let Some(last) = self.parameters.last_mut() {
            last.label = Some(label);
        }
        self
    }

    /// Adds a function that tells what it means to resume from a checkpoint. It is also called if the operator is new.
    #[doc(hidden)]
    pub fn reviewed(
        mut self,
        review: impl Fn(&RestoredJob) -> Vec<Effect> + Send + Sync + 'static,
    ) -> Self {
        self.reviews.push(Arc::new(review));
        self
    }

    pub(crate) fn effects(&self, restored: &RestoredJob) -> Vec<Effect> {
        self.reviews.iter().flat_map(|review| review(restored)).collect()
    }

    /// Adds the parameters of a part of the operator, such as its trigger.
    pub fn and(mut self, part: StateParameters) -> Self {
        self.parameters.extend(part.parameters);
        self.is_auxiliary |= part.is_auxiliary;
        self.reviews.extend(part.reviews);
        self
    }

    /// Adds a place to the names, for one of several parts that have the same parameters.
    pub(crate) fn within(mut self, place: &str) -> Self {
        for parameter in &mut self.parameters {
            parameter.name = format!("{} in {place}", parameter.name);
        }
        self
    }

    /// Replaces the value of a parameter, for a part that wraps another one.
    pub(crate) fn map_value(mut self, name: &str, map: impl FnOnce(&str) -> String) -> Self {
        if let Some(parameter) = self.parameters.iter_mut().find(|parameter| parameter.name == name)
        {
            parameter.value = map(&parameter.value);
        }
        self
    }

    /// Adds the allowed lateness of windows. It can't grow: a late record would open a dropped window again, whose result
    /// would then lack all other records.
    pub(crate) fn allowed_lateness(self, lateness: i64) -> Self {
        let was_longer =
            move |saved: &str| Millis::parse(saved).is_some_and(|saved| saved.0 > lateness);
        self.changeable("allowed lateness", Millis(lateness), was_longer)
    }

    /// Marks an operator to which users can't give another uid: a step of a query, or one that only prepares the input of the
    /// next. It drops state that doesn't fit whenever non-restored state is allowed.
    #[doc(hidden)]
    pub fn auxiliary(mut self) -> Self {
        self.is_auxiliary = true;
        self
    }

    pub(crate) fn is_auxiliary(&self) -> bool {
        self.is_auxiliary
    }

    /// Returns the values as a checkpoint stores them.
    pub fn to_saved(&self) -> SavedParameters {
        self.parameters
            .iter()
            .map(|parameter| (parameter.name.clone(), parameter.value.clone()))
            .collect()
    }

    /// Returns the values that an operator stores after it has resumed with the `earlier` ones.
    pub(crate) fn to_saved_after(&self, earlier: &SavedParameters) -> SavedParameters {
        let mut saved = self.to_saved();
        for Parameter { name, value_if_missing, .. } in &self.parameters {
            if let Some(value_if_missing) = value_if_missing {
                saved.insert(name.clone(), earlier.get(name).unwrap_or(value_if_missing).clone());
            }
        }
        saved
    }

    /// Describes each saved value from which the operator can't resume.
    pub fn differences(&self, saved: &SavedParameters) -> Vec<String> {
        let kind = self
            .parameters
            .iter()
            .find(|parameter| parameter.name == KIND)
            .map_or("another one", |kind| &kind.value);
        if let Some(saved) = saved.get(KIND).filter(|saved| *saved != kind) {
            return vec![format!("its kind was {saved} and is {kind} now")];
        }

        self.parameters
            .iter()
            .filter_map(|Parameter { name, label, value, accepts, assumed, .. }| {
                let saved = saved.get(name).map(String::as_str).or(*assumed)?;
                let name = label.unwrap_or(name);
                let fits = saved == value || accepts(saved);
                (!fits).then(|| format!("its {name} was {saved} and is {value} now"))
            })
            .collect()
    }
}

impl fmt::Debug for StateParameters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.to_saved(), f)
    }
}

/// Milliseconds as the value of a parameter. Checkpoints contain the text, so it must never change.
#[derive(Clone, Copy)]
pub(crate) struct Millis(pub i64);

impl Millis {
    pub fn parse(text: &str) -> Option<Millis> {
        let (number, unit) = text.split_once(' ')?;
        let factor = if unit == "s" { 1000 } else { 1 };
        number.parse::<i64>().ok()?.checked_mul(factor).map(Millis)
    }
}

impl From<Duration> for Millis {
    fn from(duration: Duration) -> Self {
        Millis(millis(duration))
    }
}

impl Display for Millis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 % 1000 {
            0 => write!(f, "{} s", self.0 / 1000),
            _ => write!(f, "{} ms", self.0),
        }
    }
}
