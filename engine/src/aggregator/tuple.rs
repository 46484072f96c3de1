//! A tuple of aggregators is an aggregator: it computes all their results from one entry of state.

use super::{AGGREGATE, Aggregator, Retract, Slide, Tails, named};
use crate::checkpoint::{Key, StateParameters, StateValue, StateVisitor};
use crate::error::Result;

macro_rules! tuple {
    ($($part:ident $index:tt)*) => {
        impl<T: Clone, $($part: Aggregator<T>),*> Aggregator<T> for ($($part,)*) {
            type Acc = ($($part::Acc,)*);
            type Out = ($($part::Out,)*);

            #[inline(always)]
            fn create(&self) -> Self::Acc {
                ($(self.$index.create(),)*)
            }

            #[inline(always)]
            fn add(&self, acc: &mut Self::Acc, value: T) {
                self.add_ref(acc, &value);
            }

            #[inline(always)]
            fn add_ref(&self, acc: &mut Self::Acc, value: &T) {
                $(self.$index.add_ref(&mut acc.$index, value);)*
            }

            #[inline(always)]
            fn merge(&self, into: &mut Self::Acc, other: &Self::Acc) {
                $(self.$index.merge(&mut into.$index, &other.$index);)*
            }

            #[inline(always)]
            fn absorb(&self, into: &mut Self::Acc, other: Self::Acc) {
                $(self.$index.absorb(&mut into.$index, other.$index);)*
            }

            #[inline(always)]
            fn result(&self, acc: &Self::Acc) -> Self::Out {
                ($(self.$index.result(&acc.$index),)*)
            }

            fn invalid_setting(&self) -> Option<String> {
                [$(self.$index.invalid_setting()),*].into_iter().flatten().next()
            }

            fn state_parameters(&self) -> StateParameters {
                parameters_of(vec![$(self.$index.state_parameters()),*])
            }

            fn counts_repetitions(&self) -> bool {
                $(self.$index.counts_repetitions())||*
            }
        }

        impl<T: Clone, $($part: Retract<T>),*> Retract<T> for ($($part,)*) {
            type Running = ($($part::Running,)*);

            fn insert(&self, acc: &mut Self::Running, row: &T) {
                $(self.$index.insert(&mut acc.$index, row);)*
            }

            fn retract(&self, acc: &mut Self::Running, row: &T) -> bool {
                $(self.$index.retract(&mut acc.$index, row))&&*
            }

            fn current(&self, acc: &Self::Running) -> Self::Out {
                ($(self.$index.current(&acc.$index),)*)
            }

            fn tails<Group: Key>(&self, way: &[u32]) -> Tails {
                Tails::of_parts(vec![$(self.$index.tails::<Group>(&[way, &[$index]].concat())),*])
            }

            fn insert_paged<Group: Key>(&self, acc: &mut Self::Running, row: &T, group: &Group, tails: &mut Tails) -> Result {
                $(self.$index.insert_paged(&mut acc.$index, row, group, &mut tails.parts[$index])?;)*
                Ok(())
            }

            fn retract_paged<Group: Key>(&self, acc: &mut Self::Running, row: &T, group: &Group, tails: &mut Tails) -> Result<bool> {
                Ok($(self.$index.retract_paged(&mut acc.$index, row, group, &mut tails.parts[$index])?)&&*)
            }

            fn current_paged<Group: Key>(&self, acc: &mut Self::Running, group: &Group, tails: &mut Tails) -> Result<Self::Out> {
                Ok(($(self.$index.current_paged(&mut acc.$index, group, &mut tails.parts[$index])?,)*))
            }

            fn can_retract(&self) -> bool {
                $(self.$index.can_retract())&&*
            }

            fn sliding<Group: Key>(
                &self,
                do_rows_leave: bool,
            ) -> impl Slide<Group, T, Running = Self::Running, Out = Self::Out> + use<T, $($part,)* Group> {
                ($(self.$index.sliding::<Group>(do_rows_leave),)*)
            }
        }

        impl<Group, T, $($part: Slide<Group, T>),*> Slide<Group, T> for ($($part,)*) {
            type Acc = ($($part::Acc,)*);
            type Running = ($($part::Running,)*);
            type Pages = ($($part::Pages,)*);
            type Out = ($($part::Out,)*);

            fn enter(&self, acc: &mut Self::Acc, row: &T, key: &Group, pages: &mut Self::Pages) -> Result {
                $(self.$index.enter(&mut acc.$index, row, key, &mut pages.$index)?;)*
                Ok(())
            }

            fn leave(&self, acc: &mut Self::Acc, row: &T, key: &Group, pages: &mut Self::Pages) -> Result<bool> {
                Ok($(self.$index.leave(&mut acc.$index, row, key, &mut pages.$index)?)&&*)
            }

            fn evaluate(&self, acc: &mut Self::Acc, key: &Group, pages: &mut Self::Pages) -> Result<Self::Out> {
                Ok(($(self.$index.evaluate(&mut acc.$index, key, &mut pages.$index)?,)*))
            }

            fn rereads_rows(&self) -> bool {
                $(self.$index.rereads_rows())||*
            }

            fn upgrade(running: Self::Running) -> Self::Acc {
                ($($part::upgrade(running.$index),)*)
            }

            fn pages(&self, way: &[u32]) -> Self::Pages {
                ($(self.$index.pages(&[way, &[$index]].concat()),)*)
            }

            fn clear(key: &Group, pages: &mut Self::Pages) -> Result {
                $($part::clear(key, &mut pages.$index)?;)*
                Ok(())
            }

            fn state<Entry: StateValue>(pages: &mut Self::Pages, state: &mut StateVisitor<'_>) -> Result {
                $($part::state::<Entry>(&mut pages.$index, state)?;)*
                Ok(())
            }
        }
    };
}

fn parameters_of(parts: Vec<StateParameters>) -> StateParameters {
    let tuple = StateParameters::default().fixed(AGGREGATE, format!("a tuple of {}", parts.len()));
    (1..)
        .zip(parts)
        .fold(tuple, |all, (place, part)| all.and(named(part).within(&format!("place {place}"))))
}

tuple!(A 0 B 1);
tuple!(A 0 B 1 C 2);
tuple!(A 0 B 1 C 2 D 3);
tuple!(A 0 B 1 C 2 D 3 E 4);
tuple!(A 0 B 1 C 2 D 3 E 4 F 5);
tuple!(A 0 B 1 C 2 D 3 E 4 F 5 G 6);
tuple!(A 0 B 1 C 2 D 3 E 4 F 5 G 6 H 7);
tuple!(A 0 B 1 C 2 D 3 E 4 F 5 G 6 H 7 I 8);
tuple!(A 0 B 1 C 2 D 3 E 4 F 5 G 6 H 7 I 8 J 9);
tuple!(A 0 B 1 C 2 D 3 E 4 F 5 G 6 H 7 I 8 J 9 K 10);
tuple!(A 0 B 1 C 2 D 3 E 4 F 5 G 6 H 7 I 8 J 9 K 10 L 11);
