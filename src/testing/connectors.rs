//! The tests that each connector must pass: kills, a bad network, bad records and mistakes.
//!
//! A fixture builds the connector for a [`Target`], and fills or reads the system with another client. [`sink_suite!`],
//! [`source_suite!`] and [`lookup_suite!`] define a test for each of the [`cases`]. The jobs run in copies of the test's
//! program, and reach the server through a proxy. `docs/connectors/custom.md` has a whole example.

pub mod cases;
mod fixture;
mod input;
mod job;
mod process;
mod proxy;
mod scene;

pub use crate::{lookup_suite, sink_suite, source_suite};
pub use fixture::{
    Fixture, LookupFixture, Mistake, PASSWORD, Promise, SinkFixture, SourceFixture, Target,
};
pub use input::Sample;
pub use scene::Scene;

use job::Definition;
use scene::Subject;

/// Runs one of the [`cases`] for a sink. Call it once, on the thread of a test that does nothing else.
pub fn check_sink<F: SinkFixture>(case: fn(Scene)) {
    let definition = Definition::Sink { write: F::write, spoil: F::spoil };
    check(case, definition, || Some(Subject::Sink(Box::new(F::start()?))));
}

/// Does the same as [`check_sink`] for a source.
pub fn check_source<F: SourceFixture>(case: fn(Scene)) {
    check(case, Definition::Source(F::read), || Some(Subject::Source(Box::new(F::start()?))));
}

/// Does the same as [`check_sink`] for a lookup.
pub fn check_lookup<F: LookupFixture>(case: fn(Scene)) {
    check(case, Definition::Lookup(F::look_up), || Some(Subject::Lookup(Box::new(F::start()?))));
}

fn check(case: fn(Scene), definition: Definition, start: fn() -> Option<Subject>) {
    if let Some(order) = job::Order::of_this_process() {
        order.run(&definition);
    } else if let Some(subject) = start() {
        case(Scene::new(subject));
    }
}

/// Defines a test for each case of a [`SinkFixture`], or with `Fixture: values, kills` only for some.
#[macro_export]
macro_rules! sink_suite {
    ($fixture:ty) => {
        $crate::sink_suite!($fixture: values, kills, cuts, old_run, outage, silence, bad_record, mistakes, other_target);
    };
    ($fixture:ty: $($case:ident),+ $(,)?) => {$(
        #[test]
        fn $case() {
            $crate::testing::connectors::check_sink::<$fixture>($crate::testing::connectors::cases::$case);
        }
    )+};
}

/// Defines a test for each case of a [`SourceFixture`], or with `Fixture: values, kills` only for some.
#[macro_export]
macro_rules! source_suite {
    ($fixture:ty) => {
        $crate::source_suite!($fixture: values, kills, cuts, old_run, outage, silence, bad_record, mistakes, other_target, expired_input);
    };
    ($fixture:ty: $($case:ident),+ $(,)?) => {$(
        #[test]
        fn $case() {
            $crate::testing::connectors::check_source::<$fixture>($crate::testing::connectors::cases::$case);
        }
    )+};
}

/// Defines a test for each case of a [`LookupFixture`], or with `Fixture: values, kills` only for some.
#[macro_export]
macro_rules! lookup_suite {
    ($fixture:ty) => {
        $crate::lookup_suite!($fixture: values, kills, cuts, outage, silence, bad_record, mistakes);
    };
    ($fixture:ty: $($case:ident),+ $(,)?) => {$(
        #[test]
        fn $case() {
            $crate::testing::connectors::check_lookup::<$fixture>($crate::testing::connectors::cases::$case);
        }
    )+};
}
