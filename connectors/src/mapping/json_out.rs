//! Writes records as JSON that can be read back. NaN and Infinity, which JSON doesn't have, are errors and not `null`.

pub(crate) mod quick;

use crate::mapping::leaves::{LeafVisitor, Leaves, Step};
use serde::Serialize;
use serde::ser::Error as _;

/// The most characters of a record that an error quotes.
const MAX_QUOTED: usize = 200;

/// Appends a record as one line of JSON. Fails if the record contains NaN or Infinity.
pub(crate) fn write<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), String> {
    let begin = out.len();
    let has_null = quick::write(value, out).map_err(|error| error.to_string())?;

    // serde_json writes both `None` and NaN as `null`. Only a record with a `null` needs the second, slower check.
    if has_null {
        value
            .serialize(Leaves::new(&mut Finite::default()))
            .map_err(|error| format!("{error}, in {}", quote(&out[begin..])))?;
    }
    Ok(())
}

#[cold]
fn quote(json: &[u8]) -> String {
    let text = String::from_utf8_lossy(json);
    // Not a byte index, which could lie inside of a character.
    match text.char_indices().nth(MAX_QUOTED) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.into_owned(),
    }
}

/// Fails at the first number that is NaN or infinite; holds the path to the current value.
#[derive(Default)]
struct Finite(Vec<Step>);

impl LeafVisitor for Finite {
    type Error = serde::de::value::Error;

    fn value<T: Serialize + ?Sized>(&mut self, _value: &T) -> Result<(), Self::Error> {
        Ok(())
    }

    fn float<T: Serialize + Into<f64> + Copy>(&mut self, value: T) -> Result<(), Self::Error> {
        let value: f64 = value.into();
        if value.is_finite() {
            return Ok(());
        }

        let number = match value {
            f64::INFINITY => "Infinity",
            f64::NEG_INFINITY => "-Infinity",
            _ => "NaN",
        };
        let path: Vec<String> = self.0.iter().map(Step::to_string).collect();
        let name = match path.join(".") {
            name if name.is_empty() => "the record".to_owned(),
            name => format!("'{name}'"),
        };
        Err(Self::Error::custom(format_args!("{name} is {number}, which JSON doesn't have")))
    }

    fn enter(&mut self, step: Step) {
        self.0.push(step);
    }

    fn leave(&mut self) {
        self.0.pop();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize)]
    struct Reading {
        id: Option<u64>,
        values: Vec<f32>,
        mean: f64,
    }

    fn written(values: &[f32], mean: f64) -> Result<String, String> {
        let reading = Reading { id: None, values: values.to_vec(), mean };
        let mut out = Vec::new();
        write(&reading, &mut out)?;
        Ok(String::from_utf8(out).unwrap())
    }

    #[test]
    fn an_error_names_the_infinite_number_and_quotes_the_record() {
        let good = r#"{"id":null,"values":[1.5],"mean":0.1}"#;
        assert_eq!(written(&[1.5], 0.1).as_deref(), Ok(good));
        let error = written(&[1.5, f32::NEG_INFINITY], 0.1).unwrap_err();
        let record = r#"{"id":null,"values":[1.5,null],"mean":0.1}"#;
        let want = "'values.1' is -Infinity, which JSON doesn't have, in ";
        assert_eq!(error, format!("{want}{record}"));
        let error = written(&[], f64::NAN).unwrap_err();
        assert!(error.starts_with("'mean' is NaN, "), "{error}");
        let error = write(&f64::INFINITY, &mut Vec::new()).unwrap_err();
        assert!(error.starts_with("the record is Infinity, "), "{error}");
        let error = written(&[0.25; 1000], f64::NAN).unwrap_err();
        assert!(error.len() < 300 && error.ends_with("..."), "{error}");
    }
}
