//! Fields of CSV whose types serde doesn't name: those of `#[serde(flatten)]` and of enums.

use crate::format::text::{Bad, Csv, Format};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::fmt::Debug;

/// Reads rows as records of type `T`.
fn read<T: DeserializeOwned + 'static>(header: &str, rows: &[&str]) -> Vec<Result<T, String>> {
    let mut csv = Csv::<T>::new();
    csv.begin(header.as_bytes()).unwrap();
    let read = rows.iter().map(|row| match csv.decode(row.as_bytes()) {
        Ok(item) => Ok(item.expect("a row")),
        Err(Bad::Record(why) | Bad::File(why)) => Err(why),
    });
    read.collect()
}

fn good<T: DeserializeOwned + Debug + 'static>(header: &str, rows: &[&str]) -> Vec<T> {
    let rows = read(header, rows).into_iter();
    rows.map(|row| row.expect("a good row")).collect()
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
struct Address {
    zip: String,
    house: Option<String>,
    count: u64,
}

#[derive(Debug, PartialEq, Deserialize)]
struct Order {
    id: u32,
    #[serde(flatten)]
    address: Address,
}

fn order(id: u32, zip: &str, house: Option<&str>, count: u64) -> Order {
    let (zip, house) = (zip.to_owned(), house.map(str::to_owned));
    let address = Address { zip, house, count };
    Order { id, address }
}

#[test]
fn text_stays_text_and_numbers_are_numbers_in_a_flattened_struct() {
    let rows = ["1,01067,7,5", "2,10115,,007", "3,,12a,5", "4,5,5,5", "5,true,1e3,1"];
    let want = [
        order(1, "01067", Some("7"), 5),
        order(2, "10115", None, 7),
        order(3, "", Some("12a"), 5),
        order(4, "5", Some("5"), 5),
        order(5, "true", Some("1e3"), 1),
    ];
    assert_eq!(good::<Order>("id,zip,house,count", &rows), want);
    // The result doesn't depend on the rows before, nor on quotes.
    for (row, want) in rows.iter().zip(&want) {
        assert_eq!(&good::<Order>("id,zip,house,count", &[row])[0], want);
        let quoted = format!("\"{}\"", row.replace(',', "\",\""));
        assert_eq!(&good::<Order>("id,zip,house,count", &[&quoted])[0], want);
    }
}

#[test]
fn a_bad_field_is_named_by_its_column() {
    let rows = ["1,10115,7,5", "2,10115,7,many", "3,10115,7,5"];
    let read = read::<Order>("id,zip,house,count", &rows);
    let why = "column 'count': invalid type: string \"many\", expected u64";
    assert_eq!(read[1], Err(why.to_owned()));
    assert_eq!(
        (&read[0], &read[2]),
        (&Ok(order(1, "10115", Some("7"), 5)), &Ok(order(3, "10115", Some("7"), 5)))
    );
}

#[derive(Debug, PartialEq, Deserialize)]
enum Side {
    Left,
    #[serde(rename = "2")]
    Right,
}

#[derive(Debug, PartialEq, Deserialize)]
struct Code(String);

#[derive(Debug, PartialEq, Deserialize)]
struct Mixed {
    signed: i64,
    small: u8,
    float: f64,
    truth: bool,
    letter: char,
    side: Side,
    code: Code,
    none: Option<u64>,
    address: std::net::IpAddr,
}

#[test]
fn every_type_of_field_can_be_in_a_flattened_struct() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Outer {
        #[serde(flatten)]
        mixed: Mixed,
    }
    let header = "signed,small,float,truth,letter,side,code,none,address";
    let rows = ["-5,7,1e3,true,5,2,12,,::1", "+5,0,2,false,x,Left,false,9,127.0.0.1"];
    let (flat, plain) = (good::<Outer>(header, &rows), good::<Mixed>(header, &rows));
    assert_eq!(flat.into_iter().map(|outer| outer.mixed).collect::<Vec<_>>(), plain);
}

#[test]
fn the_rest_of_the_columns_may_be_a_map() {
    #[derive(Debug, Deserialize)]
    struct Outer<V> {
        #[serde(flatten)]
        rest: BTreeMap<String, V>,
    }
    let texts = good::<Outer<String>>("a,b,c", &["1,01067,", "true,x,1.50"]);
    let texts: Vec<Vec<String>> =
        texts.into_iter().map(|o| o.rest.into_values().collect()).collect();
    assert_eq!(texts, [["1", "01067", ""], ["true", "x", "1.50"]]);
    let numbers = good::<Outer<f64>>("a,b,c", &["1,01.5,-3e2"]);
    assert!(numbers[0].rest.values().eq(&[1.0, 1.5, -300.0]));
    let any = good::<Outer<serde_json::Value>>("a,b,c,d,e", &["1,01067,,1.5,12E4"]);
    let any = serde_json::to_string(&any[0].rest).unwrap();
    assert_eq!(any, r#"{"a":1,"b":"01067","c":null,"d":1.5,"e":"12E4"}"#);
}

#[test]
fn untagged_enums_and_optional_structs_are_read() {
    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(untagged)]
    enum Cell {
        Number(u64),
        Text(String),
    }
    let cells = good::<(Cell, Cell)>("a,b", &["5,01067"]);
    assert_eq!(cells, [(Cell::Number(5), Cell::Text("01067".to_owned()))]);

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(untagged)]
    enum Either {
        Order(Order),
        Other { id: u32, name: String },
    }
    let either = good::<Either>("id,zip,house,count", &["1,10115,7,5"]);
    assert_eq!(either, [Either::Order(order(1, "10115", Some("7"), 5))]);

    #[derive(Debug, PartialEq, Deserialize)]
    struct Outer {
        #[serde(flatten)]
        address: Option<Address>,
    }
    let optional = good::<Outer>("zip,house,count", &["10115,7,5"]);
    let want = order(1, "10115", Some("7"), 5).address;
    assert_eq!(optional[0].address, Some(want));

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(tag = "kind")]
    enum Event {
        Sent { to: String },
        Counted { to: u64 },
    }
    let events = good::<Event>("kind,to", &["Sent,5", "Counted,5", "Sent,6"]);
    let sent = |to: &str| Event::Sent { to: to.to_owned() };
    assert_eq!(events, [sent("5"), Event::Counted { to: 5 }, sent("6")]);
}

#[test]
fn a_type_that_flatten_does_not_support_is_reported_with_alternatives() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Large {
        large: u128,
    }
    #[derive(Debug, PartialEq, Deserialize)]
    struct Outer {
        #[serde(flatten)]
        large: Large,
    }
    assert_eq!(good::<Large>("large", &["5"]), [Large { large: 5 }]);
    let why = read::<Outer>("large", &["5"]).remove(0).unwrap_err();
    assert!(why.starts_with("u128 is not supported in a struct with #[serde(flatten)]"), "{why}");
}
