//! `MAP` and `MULTISET`. Both are lists of pairs in the order of their keys, and the name of the item tells them from an `ARRAY`.

use super::{Value, types};
use arrow::datatypes::DataType;
use std::collections::BTreeMap;

/// The names of a pair and its parts, which are those of Parquet.
pub const ENTRY: &str = "key_value";
pub const KEY: &str = "key";
pub const VALUE: &str = "value";

const COUNTED_ENTRY: &str = "key_count";

pub fn map_of(key: DataType, value: DataType) -> DataType {
    DataType::List(types::column(ENTRY, pair_of(key, value)).into())
}

/// Returns the type of a map from each element to its count.
pub fn multiset_of(element: DataType) -> DataType {
    DataType::List(types::column(COUNTED_ENTRY, pair_of(element, DataType::Int32)).into())
}

pub fn pair_of(key: DataType, value: DataType) -> DataType {
    DataType::Struct(vec![types::column(KEY, key), types::column(VALUE, value)].into())
}

/// Returns the types of the keys and the values, if this is a map or a multiset.
pub fn parts(data_type: &DataType) -> Option<[&DataType; 2]> {
    let DataType::List(item) = data_type else { return None };
    match (item.name().as_str(), item.data_type()) {
        (ENTRY | COUNTED_ENTRY, DataType::Struct(fields)) if let [key, value] = &fields[..] => {
            Some([key.data_type(), value.data_type()])
        }
        _ => None,
    }
}

pub fn is_map(data_type: &DataType) -> bool {
    parts(data_type).is_some()
}

pub fn is_multiset(data_type: &DataType) -> bool {
    matches!(data_type, DataType::List(item) if item.name() == COUNTED_ENTRY)
}

/// Builds a map. Of equal keys, the last one counts.
pub fn from_pairs(pairs: impl IntoIterator<Item = (Value, Value)>) -> Value {
    let mut sorted = BTreeMap::new();
    sorted.extend(pairs);
    Value::list(sorted.into_iter().map(|(key, value)| Value::list([key, value])))
}

/// Builds a map of the pairs in some lists.
pub fn union(lists: &[Value]) -> Value {
    from_pairs(lists.iter().flat_map(pairs).map(|(key, value)| (key.clone(), value.clone())))
}

pub fn pairs(map: &Value) -> impl ExactSizeIterator<Item = (&Value, &Value)> {
    map.items().iter().map(|pair| (&pair.items()[0], &pair.items()[1]))
}

/// Returns the position of a key among some pairs, or the one at which it belongs.
pub fn search(pairs: &[Value], key: &Value) -> Result<usize, usize> {
    pairs.binary_search_by(|pair| pair.items()[0].cmp(key))
}
