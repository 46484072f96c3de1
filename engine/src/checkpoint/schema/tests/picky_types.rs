//! Fields after a type that rejects most texts are known, and names of earlier versions still match.

use crate::checkpoint::StateVisitor;
use crate::checkpoint::schema::*;
use crate::checkpoint::visitor::SnapshotBuilder;
use crate::hash::key_hash;
use crate::state::BackedTable;
use jiff::civil::{Date, DateTime, Time};
use jiff::{SignedDuration, Span, Timestamp};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::HashMap;
use std::net::IpAddr;
use std::str::FromStr;

#[derive(Serialize, Deserialize)]
struct Since<T> {
    since: Timestamp,
    count: T,
}

/// Reads a value from its text, as `serde_with::DisplayFromStr` does.
fn from_text<'de, D: Deserializer<'de>, T: FromStr>(from: D) -> Result<T, D::Error> {
    let text = String::deserialize(from)?;
    text.parse().map_err(|_| D::Error::custom("another text"))
}

/// 16 bytes without their number, like a UUID.
#[derive(Serialize)]
struct Id([u8; 16]);

impl<'de> Deserialize<'de> for Id {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Bytes;

        impl serde::de::Visitor<'_> for Bytes {
            type Value = Id;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("16 bytes")
            }

            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Id, E> {
                let bytes = bytes.try_into();
                bytes.map(Id).map_err(|_| E::custom("another length"))
            }
        }
        from.deserialize_bytes(Bytes)
    }
}

/// An interval that must not be empty.
#[derive(Serialize, Deserialize)]
#[serde(try_from = "(Timestamp, Timestamp)")]
struct Interval(Timestamp, Timestamp);

impl TryFrom<(Timestamp, Timestamp)> for Interval {
    type Error = &'static str;

    fn try_from((from, to): (Timestamp, Timestamp)) -> Result<Self, Self::Error> {
        if from < to { Ok(Interval(from, to)) } else { Err("it is empty") }
    }
}

#[derive(Serialize, Deserialize)]
enum Event {
    Begun(Timestamp, u8),
    Moved { at: DateTime, by: Option<Span> },
    Ended(Interval, i16),
    Lost,
}

#[derive(Serialize, Deserialize)]
struct All {
    day: Date,
    time: Option<Time>,
    delay: SignedDuration,
    id: Id,
    #[serde(deserialize_with = "from_text")]
    address: IpAddr,
    events: Vec<Event>,
    by_time: HashMap<Timestamp, (Id, u32)>,
    last: f64,
}

#[derive(Serialize, Deserialize)]
struct Thread {
    at: Timestamp,
    replies: Vec<Thread>,
    votes: u32,
}

fn schema<T: DeserializeOwned + 'static>() -> &'static str {
    let (_, schema) = stored_name::<T>().split_once(MARK).expect("it has one");
    schema
}

#[test]
fn fields_after_times_identifiers_and_addresses_are_known() {
    assert_eq!(schema::<Since<i64>>(), "{since:str,count:i64}");
    let events = "<Begun(str,u8)|Moved{at:str,by:option(str)}|Ended((str,str),i16)|Lost>";
    let all = format!(
        "{{day:str,time:option(str),delay:str,id:bytes,address:str,events:seq({events}),\
         by_time:map(str,(bytes,u32)),last:f64}}"
    );
    assert_eq!(schema::<All>(), all);
    assert_eq!(schema::<Thread>(), "{at:str,replies:seq(^),votes:u32}");
    assert_eq!(schema::<Vec<(Timestamp, u8)>>(), "seq((str,u8))");
    for name in [stored_name::<All>(), stored_name::<Thread>()] {
        assert_eq!(unknown_fields(name), Vec::<String>::new());
    }
}

/// The names that version 0.1.0 gave to these types.
#[test]
fn a_name_with_unknown_fields_matches_and_the_fields_are_named() {
    let fields = |saved: &str, now: &str| {
        let path = "map of u64 to job::Total ~";
        compare(&format!("{path}{saved}"), &format!("{path}{now}"))
    };
    let known = |saved: &str, now: &str| fields(saved, now).expect("it matches");
    assert_eq!(known("{since:str,count:?}", schema::<Since<i64>>()), ["count"]);
    assert_eq!(known("seq((str,?))", "seq((str,{a:u8}))"), ["1"]);
    assert_eq!(
        known(
            "{a:option({b:str,c:?}),d:?,k:<P|Q:?|R(str,?)>,m:map(str,?)}",
            "{a:option({b:str,c:u8}),d:u8,k:<P|Q{x:u8}|R(str,u8)|S>,m:map(str,u8)}"
        ),
        ["a.c", "d", "k.Q", "k.R.1", "m.value"]
    );
    assert_eq!(known("{a:u8,b:u8}", "{a:u8,b:u8}"), Vec::<String>::new());
    assert_eq!(fields("{since:str,count:?}", "{since:str,sum:i64}"), None, "a name");
    assert_eq!(fields("{since:str,count:?}", "{since:i64,count:i64}"), None);
    assert_eq!(fields("{since:str,count:i64}", "{since:str,count:u64}"), None);
    assert_eq!(compare("job::Total", "job::Total ~{a:u8}"), Some(vec!["all fields".to_owned()]));
    let unknown = unknown_fields("(bool, tidegate_engine::time::Timestamp)");
    assert_eq!(unknown, Vec::<String>::new(), "it never changes");
}

#[derive(Serialize, Deserialize)]
struct Line {
    item: String,
    amount: u64,
    price: f64,
    taxed: bool,
    note: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Invoice<T> {
    lines: [[Line; 16]; 3],
    since: Timestamp,
    last: T,
}

#[test]
fn a_checksum_of_an_earlier_version_matches_the_type_that_it_was_made_of() {
    let now = schema::<Invoice<i64>>();
    assert!(now.len() > MAX_SCHEMA_BYTES, "earlier versions stored a checksum");
    let compared = |saved: &str, now: &str| compare(&format!("T ~{saved}"), &format!("T ~{now}"));
    // Version 0.1.0 stored this.
    let saved = "h72d3e9e5b783671d";
    assert_eq!(compared(saved, now), Some(vec!["last".to_owned()]));
    assert_eq!(compared(saved, &now.replacen("taxed:bool", "taxed:u8", 1)), None);
    assert_eq!(compared("h72d3e9e5b783671e", now), None);
    assert_eq!(compared(now, &now.replace("last:i64", "last:u64")), None);
    assert_eq!(unknown_fields(&format!("T ~{saved}")), ["all fields"]);
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Order { id: u64 },
}

#[derive(Serialize, Deserialize)]
struct Holds<T> {
    since: Timestamp,
    value: T,
}

#[test]
fn types_that_can_not_be_read_back_are_known() {
    let check = |name| check_readable(name).map_err(|error| error.to_string());
    for name in [
        stored_name::<Tagged>(),
        stored_name::<Holds<Tagged>>(),
        stored_name::<(u8, serde_json::Value)>(),
    ] {
        let error = check(name).expect_err(name);
        assert!(error.contains("could not be read back"), "{error}");
    }
    // These have values that can be read.
    assert_eq!(check(stored_name::<Holds<Option<Tagged>>>()), Ok(()));
    assert_eq!(check(stored_name::<Vec<Tagged>>()), Ok(()));
    assert_eq!(check(stored_name::<All>()), Ok(()));
}

#[test]
fn state_that_can_not_be_read_back_is_not_saved() {
    let saved = |table: &mut BackedTable<u64, Tagged>| {
        let mut builder = SnapshotBuilder::new(8);
        StateVisitor::start_snapshot(&mut builder).keyed("orders", table)?;
        StateVisitor::save(&mut builder, 100).keyed("orders", table)
    };
    let mut table = BackedTable::default();
    assert_eq!(saved(&mut table), Ok(()), "nothing would be lost");
    let order = Tagged::Order { id: 7 };
    table.set(key_hash(&1_u64), 1, order).expect("sets");
    let error = saved(&mut table).expect_err("a tagged enum").to_string();
    assert!(error.contains("Tagged") && error.contains("`tag`"), "{error}");
    let mut builder = SnapshotBuilder::new(8);
    let mut list = vec![Tagged::Order { id: 7 }];
    let saved = StateVisitor::start_snapshot(&mut builder).list("orders", &mut list);
    assert!(saved.is_err());
}
