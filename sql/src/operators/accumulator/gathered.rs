//! The values that an aggregate gathers. Checkpoints contain them as a list, whatever form they have in memory.

use crate::row::{Value, maps};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeSet;

/// A list of pairs becomes a tree once a change would shift more of them.
const MAX_SHIFTED_PAIRS: usize = if cfg!(test) { 4 } else { 1024 };

/// Values in order. They are all in the list, or all in the tree.
#[derive(Clone)]
pub enum Gathered {
    List(Vec<Value>),
    /// The pairs of a large multiset.
    Tree(Box<Pairs>),
}

/// The box around this keeps all accumulators small.
#[derive(Clone)]
pub struct Pairs(BTreeSet<Value>);

impl Gathered {
    pub fn iter(&self) -> impl Iterator<Item = &Value> {
        let (list, tree) = match self {
            Gathered::List(list) => (&list[..], None),
            Gathered::Tree(pairs) => (&[][..], Some(&pairs.0)),
        };
        list.iter().chain(tree.into_iter().flatten())
    }

    /// Returns the values of any aggregate but `COLLECT`.
    pub fn as_list(&mut self) -> &mut Vec<Value> {
        match self {
            Gathered::List(list) => list,
            Gathered::Tree(_) => unreachable!("only the pairs of a multiset move into a tree"),
        }
    }

    /// Changes the count of an element of a multiset.
    pub fn count(&mut self, element: &Value, weight: i64) {
        let changed = |pair: Option<&Value>| {
            let count = weight + pair.map_or(0, |pair| pair.items()[1].int());
            (count > 0).then(|| Value::list([element.clone(), Value::Int(count)]))
        };

        match self {
            Gathered::List(pairs) => {
                let found = maps::search(pairs, element);
                let place = found.map_or_else(|index| index..index, |index| index..index + 1);
                let pair = changed(found.ok().map(|index| &pairs[index]));
                let shifts =
                    place.len() != pair.iter().len() && pairs.len() - place.end > MAX_SHIFTED_PAIRS;

                pairs.splice(place, pair);
                if shifts {
                    *self = Gathered::Tree(Box::new(Pairs(pairs.drain(..).collect())));
                }
            }
            Gathered::Tree(pairs) => {
                // A list of only the element is sorted right before its pair.
                let next = pairs.0.range(Value::list([element.clone()])..).next();
                let old = next.filter(|pair| pair.items()[0] == *element).cloned();
                if let Some(old) = &old {
                    pairs.0.remove(old);
                }
                pairs.0.extend(changed(old.as_ref()));
            }
        }
    }
}

impl Default for Gathered {
    fn default() -> Self {
        Gathered::List(Vec::new())
    }
}

impl From<Vec<Value>> for Gathered {
    fn from(values: Vec<Value>) -> Self {
        Gathered::List(values)
    }
}

impl Serialize for Gathered {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        match self {
            Gathered::List(list) => list.serialize(output),
            Gathered::Tree(pairs) => pairs.0.serialize(output),
        }
    }
}

impl<'de> Deserialize<'de> for Gathered {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        Vec::deserialize(input).map(Gathered::List)
    }
}
