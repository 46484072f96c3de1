//! `PRINTF`, with Java's usual conversions of text, integers and fractions.

use super::text::join;
use super::typed::Typed;
use super::{Functions, constant};
use crate::problem::{PlanResult, refuse};
use crate::row::text::{self, Style};
use crate::row::{Value, decimal, time};
use arrow::datatypes::DataType;
use regex::Regex;

/// One `%-08.2f`.
struct Conversion {
    flags: String,
    width: usize,
    precision: Option<usize>,
    letter: String,
}

pub fn register(functions: &mut Functions) {
    functions.add("printf(text, value?..)", printf);
}

fn printf(arguments: Vec<Typed>) -> PlanResult<Typed> {
    let format = constant(&arguments[0], "the format")?;
    let pattern =
        Regex::new(r"%([-+0,]*)([0-9]{0,4})(?:\.([0-9]{1,2}))?([sdf%n])").expect("it is valid");
    let texts: Vec<_> = pattern.split(format.text()).map(Value::from).collect();
    if texts.iter().any(|text| text.text().contains('%')) {
        refuse!(
            "PRINTF knows only %s, %d and %f, with flags, a width and a precision; convert other values first, as with HEX"
        );
    }

    let conversions = pattern.captures_iter(format.text()).map(|found| Conversion {
        flags: found[1].to_owned(),
        width: found[2].parse().unwrap_or(0),
        precision: found.get(3).and_then(|digits| digits.as_str().parse().ok()),
        letter: found[4].to_owned(),
    });
    let conversions: Vec<_> = conversions.collect();
    let types: Vec<_> = arguments.iter().map(|argument| argument.data_type.clone()).collect();

    Typed::by_row(arguments, DataType::Utf8, move |values| {
        values.iter().zip(&types).try_for_each(|(value, of)| time::check_all(value, of))?;
        let mut unused = values.iter().zip(&types).skip(1);
        let mut parts = texts[..1].to_vec();
        for (conversion, text) in conversions.iter().zip(&texts[1..]) {
            let Some(shown) = conversion.apply(&mut unused) else { return Ok(Value::Null) };
            parts.extend([shown.into(), text.clone()]);
        }
        join("", &parts)
    })
}

impl Conversion {
    /// Returns `None` if no value is left, or if the next has another type.
    fn apply<'a>(
        &self,
        values: &mut impl Iterator<Item = (&'a Value, &'a DataType)>,
    ) -> Option<String> {
        let (value, data_type) = match self.letter.as_str() {
            "%" => return Some("%".to_owned()),
            "n" => return Some("\n".to_owned()),
            _ => values.next()?,
        };

        let plain = text::show(
            value,
            data_type,
            if data_type.is_floating() { Style::Cast } else { Style::Output },
        );
        let places = self.precision.unwrap_or(6) as i32;
        let shown = match (self.letter.as_str(), value) {
            (_, Value::Null) => "null".to_owned(),
            ("s", _) => plain.chars().take(self.precision.unwrap_or(usize::MAX)).collect(),
            ("d", Value::Int(_)) => self.number(&plain),
            ("f", Value::Float(_) | Value::Decimal(_)) => match decimal::parse(&plain, places) {
                Some(digits) => self.number(&decimal::show(digits, places)),
                None if matches!(value, Value::Float(_)) && value.float().is_finite() => {
                    self.number(&format!("{:.*}", places as usize, value.float()))
                }
                None => plain,
            },
            _ => return None,
        };

        let width = self.width;
        Some(if self.flags.contains('-') {
            format!("{shown:<width$}")
        } else {
            format!("{shown:>width$}")
        })
    }

    fn number(&self, text: &str) -> String {
        let plus = if self.flags.contains('+') { "+" } else { "" };
        let (sign, digits) = text.strip_prefix('-').map_or((plus, text), |digits| ("-", digits));

        let mut digits = digits.to_owned();
        if self.flags.contains(',') {
            let whole = digits.find('.').unwrap_or(digits.len());
            (1..whole.saturating_sub(2))
                .rev()
                .step_by(3)
                .for_each(|place| digits.insert(place, ','));
        }
        let width =
            if self.flags.contains('0') { self.width.saturating_sub(sign.len()) } else { 0 };
        format!("{sign}{digits:0>width$}")
    }
}
