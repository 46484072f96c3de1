//! The pipeline stage that validates and prepares records.

use super::buffered::Work;
use super::check_limit;
use crate::build::OpenContext;
use crate::error::{Error, Result};
use crate::flow::{StageKind, StageLimits};
use crate::operators::{DeadLetter, DeadLetterOutput};
use crate::side::SideOutput;
use crate::time::Timestamp;
use std::fmt::Display;
use std::marker::PhantomData;
use std::time::Duration;

/// The settings of an ingress.
///
/// ```
/// use tidegate::pipeline::*;
/// use tidegate::{prelude::*, testing};
///
/// let output = testing::run(1, |env| {
///     let invalid = SideOutput::new("invalid");
///     let is_positive = |cents: &i64| if *cents > 0 { Ok(()) } else { Err("not positive") };
///     let (dollars, invalid) = env
///         .source("cents", Values::new([250, -3]))
///         .ingress(Ingress::new().invalid(&invalid), is_positive, |cents| cents as f64 / 100.0)
///         .side_output(&invalid);
///     dollars.sink("dollars", Collect::new());
///     invalid.map(|letter| (letter.record, letter.reason))
/// })?;
/// assert_eq!(output.values(), [(-3, "validation: not positive".to_owned())]);
/// # Ok::<(), Error>(())
/// ```
#[derive(Debug)]
pub struct Ingress<T> {
    validate: bool,
    invalid: Option<SideOutput<DeadLetter<T>>>,
    timeout: Duration,
    limits: StageLimits,
}

impl<T> Clone for Ingress<T> {
    fn clone(&self) -> Self {
        Ingress {
            validate: self.validate,
            invalid: self.invalid.clone(),
            timeout: self.timeout,
            limits: self.limits,
        }
    }
}

impl<T> Default for Ingress<T> {
    fn default() -> Self {
        Ingress::new()
    }
}

impl<T> Ingress<T> {
    /// Validates each record, and buffers up to 1,500.
    pub fn new() -> Self {
        Ingress {
            validate: true,
            invalid: None,
            timeout: Duration::from_secs(1),
            limits: StageLimits::of(StageKind::Ingress),
        }
    }

    /// Treats all records as valid if `validate` is `false`.
    pub fn validate(mut self, validate: bool) -> Self {
        self.validate = validate;
        self
    }

    /// Sends invalid records to a side output, instead of failing the job. Their reason begins with `validation: `.
    pub fn invalid(mut self, invalid: &SideOutput<DeadLetter<T>>) -> Self {
        self.invalid = Some(invalid.clone());
        self
    }

    /// Sets the size of the buffer. From 75 % on, input stops.
    pub fn max_buffer_size(mut self, records: u32) -> Self {
        self.limits.buffer = records;
        self
    }

    /// Sets the time in the buffer from which on the log warns of a record. It is never dropped.
    pub fn buffer_timeout(mut self, time: Duration) -> Self {
        self.timeout = time;
        self
    }

    /// Sets the weights of the measurements, and the share of the buffer from which on input stops.
    pub fn limits(mut self, limits: StageLimits) -> Self {
        self.limits = limits;
        self
    }
}

/// Validates and prepares records.
pub(super) struct IngressWork<T, E, V, P> {
    settings: Ingress<T>,
    validate: V,
    prepare: P,
    invalid: DeadLetterOutput<T>,
    /// `true` after a record has waited too long, until one has not.
    is_late: bool,
    name: String,
    error: PhantomData<fn() -> E>,
}

impl<T, E, V: Clone, P: Clone> Clone for IngressWork<T, E, V, P> {
    fn clone(&self) -> Self {
        let validate = self.validate.clone();
        let prepare = self.prepare.clone();
        IngressWork::new(self.settings.clone(), validate, prepare)
    }
}

impl<T, E, V, P> IngressWork<T, E, V, P> {
    pub(super) fn new(settings: Ingress<T>, validate: V, prepare: P) -> Self {
        IngressWork {
            settings,
            validate,
            prepare,
            invalid: DeadLetterOutput::default(),
            is_late: false,
            name: String::new(),
            error: PhantomData,
        }
    }
}

impl<T, O, E, V, P> Work<T> for IngressWork<T, E, V, P>
where
    T: Send + 'static,
    O: 'static,
    E: Display + 'static,
    V: Fn(&T) -> Result<(), E> + Clone + Send + 'static,
    P: Fn(T) -> O + Clone + Send + 'static,
{
    type Out = O;

    fn limits(&self, name: &str) -> Result<StageLimits> {
        let limits = self.settings.limits;
        check_limit(name, "max_buffer_size", f64::from(limits.buffer))?;
        Ok(limits)
    }

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.invalid = DeadLetterOutput::open(context, self.settings.invalid.as_ref());
        context.name().clone_into(&mut self.name);
        Ok(())
    }

    fn work(&mut self, at: Timestamp, record: T, waited: Duration) -> Result<Option<O>> {
        let was_late = std::mem::replace(&mut self.is_late, waited > self.settings.timeout);
        if self.is_late && !was_late {
            tracing::warn!(
                stage = self.name,
                ?waited,
                "records wait for long: a later stage is slow"
            );
        }

        if !self.settings.validate {
            return Ok(Some((self.prepare)(record)));
        }
        match (self.validate)(&record) {
            Ok(()) => Ok(Some((self.prepare)(record))),
            Err(reason) if self.invalid.is_connected() => {
                self.invalid.add(record, at, None, (format!("validation: {reason}"), 1));
                Ok(None)
            }
            Err(reason) => Err(Error::user(format_args!(
                "a record is invalid: {reason}; to continue without such records, send them to a side output \
                 with .invalid(..)"
            ))),
        }
    }
}
