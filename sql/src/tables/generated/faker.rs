//! The fields of `faker`: texts with directives such as `#{number.numberBetween '1','10'}`, which are then cast to their type.

use super::{Draw, FieldOptions, Maker, patterns};
use crate::problem::PlanResult;
use crate::row::cast::cast;
use crate::row::{Value, ValueResult, types};
use arrow::datatypes::DataType;
use fastrand::Rng;
use regex::Regex;
use std::str::FromStr;

const WORDS: &str = "(amber|birch|cedar|delta|ember|fjord|grove|harbor|inlet|jetty|kelp|lagoon|marsh|north|otter|pebble)";
/// These fit every integer, and are valid as a latitude.
const SMALL_NUMBERS: &str = "[1-8]?[0-9]";

/// The directives that are only a pattern, by their names in lower case and without underscores. `@@` stands for a word.
const PATTERNS: &[(&[&str], &str)] = &[
    (&["bool.bool"], "true|false"),
    (&["number.randomdigit", "number.digit"], "[0-9]"),
    (&["number.randomdigitnotzero"], "[1-9]"),
    (&["number.positive", "number.randomnumber"], "[1-9][0-9]{0,8}"),
    (&["number.negative"], "-[1-9][0-9]{0,8}"),
    (&["commerce.price"], r"[1-9][0-9]?\.[0-9]{2}"),
    (&["currency.code"], "AUD|BRL|CAD|CHF|CNY|EUR|GBP|INR|JPY|MXN|SEK|USD"),
    (
        &["internet.uuid", "internet.uuidv4"],
        "[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}",
    ),
    (&["internet.ipv4address", "internet.publicipv4address"], r"[2-9][0-9](\.1?[1-9][0-9]){3}"),
    (&["internet.privateipv4address"], r"10(\.1?[1-9][0-9]){3}"),
    (&["internet.ipv6address"], "2001:db8(:[0-9a-f]{4}){6}"),
    (&["internet.macaddress"], "[0-9a-f]{2}(:[0-9a-f]{2}){5}"),
    (&["internet.port"], "[1-5][0-9]{3,4}"),
    (&["internet.httpmethod"], "GET|POST|PUT|DELETE"),
    (&["internet.emailaddress", "internet.safeemailaddress"], r"@@\.@@[@]example\.(com|org|net)"),
    (&["internet.domainname"], r"@@\.example"),
    (&["internet.url"], r"https://www\.@@\.example/@@"),
    (&["internet.username", "internet.slug", "name.username"], "@@_@@"),
    (&["internet.password"], "[a-z0-9]{8,16}"),
    (
        &["internet.useragent", "internet.useragentany"],
        r"(Mozilla/5\.0|Opera/9\.80) \((Windows NT 10\.0|Macintosh|X11; Linux)\) (Chrome|Firefox|Safari)/1[0-2][0-9]\.0",
    ),
];

const DAY: i64 = 86_400_000;
const UNITS: [(&str, i64); 5] = [
    ("MILLISECONDS", 1),
    ("SECONDS", 1000),
    ("MINUTES", 60_000),
    ("HOURS", 3_600_000),
    ("DAYS", DAY),
];

impl FieldOptions<'_> {
    pub(super) fn expression(
        &mut self,
        path: &str,
        data_type: &DataType,
        room: usize,
    ) -> PlanResult<Maker> {
        let option = self.required(path, "expression")?;
        let parts = self
            .parts_of(&option.value, data_type, room)
            .map_err(|expected| option.invalid(&expected))?;

        let target = data_type.clone();
        let make: Maker = Box::new(move |draw| {
            let values = parts.iter().map(|make| make(draw)).collect::<ValueResult<Vec<_>>>()?;
            match &values[..] {
                [time @ Value::Time(_)] => Ok(time.clone()),
                texts => cast(
                    &texts.iter().map(Value::text).collect::<String>().into(),
                    &DataType::Utf8,
                    &target,
                ),
            }
        });

        match make(&mut Draw { random: Rng::with_seed(0), row: 0, now: 0 }) {
            Ok(_) => Ok(make),
            Err(reason) => Err(option
                .invalid(&format!("one that gives a {}, but {reason}", types::name(data_type)))),
        }
    }

    /// Returns the makers of the directives, and of the texts between them. An error says what was expected.
    fn parts_of(
        &mut self,
        expression: &str,
        data_type: &DataType,
        room: usize,
    ) -> ValueResult<Vec<Maker>> {
        // Many scripts have a stray parenthesis after the arguments, which the original overlooks.
        let directive =
            Regex::new(r"#\{([\w.]+)((?:\s*,?\s*'[^']*')*)[\s)]*\}").expect("it is valid");
        let room = room / directive.find_iter(expression).count().max(1);
        let mut directives = directive.captures_iter(expression);

        let mut parts: Vec<Maker> = Vec::new();
        for text in directive.split(expression) {
            if text.contains("#{") || text.len() > room {
                return Err("directives such as #{number.numberBetween ''1'',''10''}".to_owned());
            }
            if !text.is_empty() {
                let text = Value::from(text);
                parts.push(Box::new(move |_| Ok(text.clone())));
            }
            if let Some(found) = directives.next() {
                let arguments: Vec<_> = found[2].split('\'').skip(1).step_by(2).collect();
                let is_alone = found[0] == *expression;
                parts.push(self.directive(
                    &found[1],
                    &arguments,
                    if is_alone { data_type } else { &DataType::Utf8 },
                    room,
                )?);
            }
        }
        Ok(parts)
    }

    fn directive(
        &mut self,
        written: &str,
        arguments: &[&str],
        target: &DataType,
        room: usize,
    ) -> ValueResult<Maker> {
        let time_type = if target.is_temporal() { target } else { &DataType::Utf8 };
        let name = written.to_lowercase().replace('_', "").replace("timeanddate.", "date.");
        if arguments.iter().any(|argument| argument.contains("#{")) {
            return Err("no directive inside of another".to_owned());
        }

        let pattern = match (name.as_str(), arguments) {
            ("date.past" | "date.future", _) => {
                let [least, most] = distances(arguments)?;
                return Ok(self.near_now(
                    time_type,
                    if name == "date.past" { -most..=-least } else { least..=most },
                ));
            }
            ("date.birthday", []) => {
                return Ok(self.near_now(time_type, -65 * 365 * DAY..=-18 * 366 * DAY));
            }
            ("date.birthday", [least, most]) => {
                let [least, most] = [number::<u8>(least)?, number(most)?]
                    .map(|age| -i64::from(age) * 1461 * DAY / 4);
                return Ok(self.near_now(time_type, most.min(least)..=least));
            }
            ("number.numberbetween", [min, max]) => return between(min, max),
            ("number.randomdouble", [places, min, max]) => {
                return fraction(number(places)?, number(min)?, number(max)?);
            }
            ("options.option", [_, ..]) if arguments.iter().all(|choice| choice.len() <= room) => {
                let choices: Vec<_> = arguments.iter().copied().map(Value::from).collect();
                return Ok(Box::new(move |draw| Ok(draw.random.choice(&choices).cloned().into())));
            }
            ("regexify", [pattern]) => pattern.to_string(),
            ("numerify", [form]) => regex::escape(form).replace(r"\#", "[0-9]"),
            ("letterify", [form]) => regex::escape(form).replace(r"\?", "[a-z]"),
            ("bothify", [form]) => {
                regex::escape(form).replace(r"\#", "[0-9]").replace(r"\?", "[a-z]")
            }
            ("number.digits", [count]) => format!("[0-9]{{{}}}", number::<u8>(count)?),
            ("number.randomnumber", [count, ..]) => {
                format!("[1-9][0-9]{{{}}}", number::<u8>(count)?.saturating_sub(1))
            }
            (name, _)
                if let Some((_, pattern)) =
                    PATTERNS.iter().find(|(names, _)| names.contains(&name)) =>
            {
                pattern.replace("@@", WORDS)
            }
            _ => {
                self.imitated.push(written.to_owned());
                if target.is_numeric() { SMALL_NUMBERS } else { WORDS }.to_owned()
            }
        };
        patterns::maker(&pattern, room)
    }
}

fn number<T: FromStr>(text: &str) -> ValueResult<T> {
    text.trim().parse().map_err(|_| format!("a number instead of '{text:.40}'"))
}

/// Reads the greatest distance from now, perhaps the least, and their unit. Returns the least and the greatest in milliseconds.
fn distances(arguments: &[&str]) -> ValueResult<[i64; 2]> {
    let expected =
        || "the greatest distance, perhaps a lesser one, and a unit such as SECONDS".to_owned();
    let (most, least, unit) = match *arguments {
        [most, unit] => (most, "0", unit),
        [most, least, unit] => (most, least, unit),
        _ => return Err(expected()),
    };

    let (_, millis) = UNITS.into_iter().find(|(name, _)| *name == unit).ok_or_else(expected)?;
    let distances = [number::<u32>(least)?, number(most)?].map(|count| i64::from(count) * millis);
    distances.is_sorted().then_some(distances).ok_or_else(expected)
}

/// The greater number is excluded.
fn between(one: &str, other: &str) -> ValueResult<Maker> {
    let mut bounds = [number::<i64>(one)?, number(other)?];
    bounds.sort_unstable();
    let [min, end] = bounds;
    Ok(Box::new(move |draw| {
        Ok(draw.random.i64(min..=end.saturating_sub(1).max(min)).to_string().into())
    }))
}

fn fraction(places: u8, min: f64, max: f64) -> ValueResult<Maker> {
    let places = usize::from(places);
    Ok(Box::new(move |draw| {
        Ok(format!("{:.places$}", min + (max - min) * draw.random.f64()).into())
    }))
}
