//! Heads that get shorter and longer with the size of the items, through checkpoints and rescales.

use crate::checkpoint::StateVisitor;
use crate::error::Result;
use crate::exchange::Keyed;
use crate::hash::key_hash;
use crate::operator::Operator;
use crate::side::SideOutput;
use crate::stage::Collector;
use crate::state::BackedTable;
use crate::state::paged::{ByTime, Limits, PagedList, PagedMap, Pages, TimelinePages};
use crate::testing::cut::{Case, Kept, Step, cuts};
use crate::time::Timestamp;
use proptest::prelude::*;
use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

const LIMITS: Limits = Limits { head: 8, head_in_memory: 12, page: 4 };

/// A key, a rank, and the length of the text to add there; `None` removes an item.
type Action = (u8, u8, Option<usize>);
type Heads = (VecDeque<(Timestamp, String)>, BTreeMap<u8, String>);

/// Keeps the same texts in a list and in a map, and emits the number of items in each, and the length of those that it removes.
struct Collections {
    heads: BackedTable<u8, Heads>,
    lists: TimelinePages<u8, String>,
    maps: Pages<u8, u8, String>,
    has_had_short_head: Rc<Cell<bool>>,
}

impl Collections {
    fn new(has_had_short_head: &Rc<Cell<bool>>) -> Self {
        Collections {
            heads: BackedTable::default(),
            lists: Pages::at(&[0], "heads", LIMITS),
            maps: Pages::at(&[1], "heads", LIMITS),
            has_had_short_head: has_had_short_head.clone(),
        }
    }
}

impl Operator<Keyed<u8, Action>> for Collections {
    type Out = [usize; 3];

    fn process<C: Collector<Self::Out>>(
        &mut self,
        at: Timestamp,
        record: Keyed<u8, Action>,
        out: &mut C,
    ) -> Result {
        let (key, rank, length) = record.value;
        let (of_list, of_map) =
            self.heads.get_or_insert_with(key_hash(&key), key, Heads::default)?;
        let mut list = PagedList::new(of_list, self.lists.tree(&key, &[0]), ByTime, ())?;
        let mut map = PagedMap::new(of_map, self.maps.tree(&key, &[1]));

        let mut removed = 0;
        if let Some(length) = length {
            list.add((Timestamp(rank.into()), "x".repeat(length)))?;
            map.update(rank, |text| *text = "x".repeat(length))?;
        } else {
            removed += list.pop_front_if(|_| true)?.map_or(0, |(_, text)| text.len());
            removed += map.remove(&rank)?.map_or(0, |text| text.len());
        }

        if list.has_tail() && list.head().len() < LIMITS.head {
            self.has_had_short_head.set(true);
        }
        out.collect(at, [list.len(), map.count()?, removed])
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        state.keyed("heads", &mut self.heads)?;
        self.lists.state::<Heads>(true, state)?;
        self.maps.state::<Heads>(true, state)
    }
}

fn case<'a>(
    make: &'a dyn Fn() -> Collections,
    tag: &'a SideOutput<()>,
) -> Case<'a, Action, u8, Collections, ()> {
    Case { make, key: |(key, ..): &Action| *key, tag }
}

/// Returns a script whose texts are long in some stretches, and short in others.
fn script() -> impl Strategy<Value = Vec<Step<Action>>> {
    let actions = prop::collection::vec((0..2_u8, 0..40_u8, 0..4_u8), 0..150);
    (actions, any::<u8>()).prop_map(|(actions, stretches)| {
        let step = |(at, (key, rank, kind)): (i64, (u8, u8, u8))| {
            let length = if stretches >> (at / 20) & 1 == 1 { 2000 + at as usize } else { 5 };
            Step::Record(at, (key, rank, (kind > 0).then_some(length)))
        };
        (0..).zip(actions).map(step).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn the_size_of_items_changes_no_answer(script in script(), cuts in cuts()) {
        case(&|| Collections::new(&Rc::default()), &SideOutput::new("late")).holds(&script, &cuts)?;
    }
}

#[test]
fn only_heads_beyond_memory_get_short() {
    for (length, kept, is_short) in
        [(2000, Kept::Files, true), (5, Kept::Files, true), (2000, Kept::InMemory, false)]
    {
        let script: Vec<_> =
            (0..40).map(|at| Step::Record(at, (0, at as u8, Some(length)))).collect();
        let has_had_short_head = Rc::default();
        let (make, tag) = (|| Collections::new(&has_had_short_head), SideOutput::new("late"));

        let outcome = case(&make, &tag).run(&script, &[(6, 2), (20, 1)], kept);
        assert_eq!(outcome.emitted[39].1, [40, 40, 0]);
        assert_eq!(has_had_short_head.get(), is_short, "{length} bytes, {kept:?}");
    }
}
