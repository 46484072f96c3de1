//! Maps each record with a function that may fail or panic, and puts such records aside.

use super::DeadLetter;
use super::dead_letter::DeadLetterOutput;
use crate::build::OpenContext;
use crate::checkpoint::StateVisitor;
use crate::error::{Result, catch};
use crate::operator::Operator;
use crate::side::SideOutput;
use crate::stage::Collector;
use crate::time::Timestamp;
use std::fmt::Display;

/// Maps each record. A record for which the function fails or panics goes to a side output.
pub struct Quarantine<T, F> {
    function: F,
    tag: SideOutput<DeadLetter<T>>,
    letters: DeadLetterOutput<T>,
}

impl<T, F: Clone> Clone for Quarantine<T, F> {
    fn clone(&self) -> Self {
        Quarantine::new(self.tag.clone(), self.function.clone())
    }
}

impl<T, F> Quarantine<T, F> {
    /// Creates the operator with the user's function.
    pub fn new(tag: SideOutput<DeadLetter<T>>, function: F) -> Self {
        Quarantine { function, tag, letters: DeadLetterOutput::default() }
    }
}

impl<T, O, E, F> Operator<T> for Quarantine<T, F>
where
    T: Clone + 'static,
    O: 'static,
    E: Display + 'static,
    F: FnMut(T) -> Result<O, E> + 'static,
{
    type Out = O;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.letters = DeadLetterOutput::open(context, Some(&self.tag));
        Ok(())
    }

    fn process<C: Collector<O>>(&mut self, at: Timestamp, value: T, out: &mut C) -> Result {
        // The function consumes the value, and a dead letter would need it.
        let record = value.clone();
        let reason = match catch(|| Ok((self.function)(value))) {
            Ok(Ok(mapped)) => {
                self.letters.accept();
                return out.collect(at, mapped);
            }
            Ok(Err(error)) => error.to_string(),
            Err(panic) => panic.message().to_owned(),
        };

        let origin = self.letters.origin();
        self.letters.add(record, at, origin, (reason, 1));
        Ok(())
    }

    fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::OperatorHarness;

    #[test]
    fn failures_and_panics_go_to_the_side_output_and_the_others_go_on() {
        let tag = SideOutput::new("bad");
        let divide = |n: u64| match n {
            7 => Err("seven"),
            n => Ok(100 / n),
        };
        let (mut harness, letters) =
            OperatorHarness::with_side(Quarantine::new(tag.clone(), divide), &tag);
        for n in [4, 0, 7, 5] {
            harness.push(1, n).expect("the job goes on");
        }
        assert_eq!(harness.values(), [25, 20]);
        let letters: Vec<_> = letters.drain().into_iter().map(|(_, letter)| letter).collect();
        assert_eq!((letters[0].record, letters[1].record), (0, 7));
        assert!(letters[0].reason.contains("divide by zero"), "{letters:?}");
        assert_eq!(letters[1].reason, "seven");
    }
}
