//! `LIKE` and regular expressions. Both match in linear time.

use super::text::check_length;
use super::typed::Typed;
use super::{Functions, constant};
use crate::problem::{PlanResult, Problem};
use crate::row::{Value, ValueResult, types};
use arrow::datatypes::DataType::{self, Boolean, Int32, Utf8};
use datafusion_physical_expr::expressions::LikeExpr;
use regex::{Match, Regex};
use std::sync::Arc;

pub fn register(functions: &mut Functions) {
    functions.add("like(text, text, text)", like);
    functions.add("regexp(text, text)", |arguments| {
        with_regex(arguments, Boolean, |regex, values| {
            Ok(Value::from(regex.is_match(values[0].text())))
        })
    });
    functions.add("regexp_extract(text, text, integer?)", |arguments| {
        with_regex(arguments, Utf8, extract)
    });
    functions
        .add("regexp_replace(text, text, text)", |arguments| with_regex(arguments, Utf8, replace));
    functions.add("regexp_substr(text, text)", |arguments| with_regex(arguments, Utf8, extract));
    functions.add("regexp_extract_all(text, text, integer?)", |arguments| {
        with_regex(arguments, types::array_of(Utf8), extract_all)
    });
    functions.add("regexp_count(text, text)", |arguments| {
        with_regex(arguments, Int32, |regex, values| {
            Ok(Value::Int(matches(regex, values[0].text()).count() as i64))
        })
    });
    functions.add("regexp_instr(text, text)", |arguments| {
        with_regex(arguments, Int32, |regex, values| {
            let text = values[0].text();
            Ok(Value::Int(
                regex
                    .find(text)
                    .map_or(0, |found| text[..found.start()].chars().count() as i64 + 1),
            ))
        })
    });
    functions.add("$similar(text, text, text)", similar);
}

fn like(arguments: Vec<Typed>) -> PlanResult<Typed> {
    let pattern = Typed::strict(arguments[1..].to_vec(), Utf8, with_backslashes)?;
    let like = LikeExpr::new(false, false, arguments[0].physical.clone(), pattern.physical.clone());
    Typed::node(Arc::new(like), &[arguments[0].clone(), pattern], Boolean)
}

/// Arrow always escapes with a backslash, and SQL only with the character of `ESCAPE`.
fn with_backslashes(values: &[Value]) -> ValueResult {
    let escape = values[1].text().chars().next();
    let mut characters = values[0].text().chars();
    let mut pattern = String::new();

    while let Some(mut character) = characters.next() {
        if Some(character) == escape {
            character = characters.next().ok_or("the pattern ends with its escape character")?;
            pattern.push('\\');
        } else if character == '\\' {
            pattern.push('\\');
        }
        pattern.push(character);
    }
    Ok(pattern.into())
}

fn with_regex(
    arguments: Vec<Typed>,
    result: DataType,
    compute: fn(&Regex, &[Value]) -> ValueResult,
) -> PlanResult<Typed> {
    let regex = regex_of(&arguments[1])?;
    Typed::strict(arguments, result, move |values| compute(&regex, values))
}

pub fn regex_of(argument: &Typed) -> PlanResult<Regex> {
    let pattern = constant(argument, "a regular expression")?;
    Regex::new(&from_java(pattern.text())).map_err(|error| {
        let error = error.to_string();
        let reason = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
        Problem::new(format_args!("invalid regular expression '{:.80}': {reason}", pattern.text()))
            .near(pattern.text())
    })
}

/// Returns `text SIMILAR TO pattern`: a regular expression for the whole text, with the wildcards of `LIKE`.
fn similar(mut arguments: Vec<Typed>) -> PlanResult<Typed> {
    let written = constant(&arguments[1], "the pattern of SIMILAR TO")?;
    let escape = constant(&arguments[2], "the escape")?.text().chars().next();
    let classes =
        ["ALPHA", "UPPER", "LOWER", "DIGIT", "SPACE", "ALNUM"].map(|name| format!("[:{name}:]"));
    let written = classes
        .iter()
        .fold(written.text().replace("[:WHITESPACE:]", r"[:space:]"), |text, class| {
            text.replace(class, &class.to_lowercase())
        });

    let mut pattern = String::new();
    let mut characters = written.chars();
    let mut open_brackets = 0;
    while let Some(character) = characters.next() {
        match character {
            _ if Some(character) == escape => {
                pattern += &regex::escape(&String::from_iter(characters.next()))
            }
            '%' if open_brackets == 0 => pattern += ".*",
            '_' if open_brackets == 0 => pattern += ".",
            '\\' | '$' => pattern.extend(['\\', character]),
            _ => pattern.push(character),
        }
        open_brackets += i32::from(character == '[') - i32::from(character == ']');
    }

    arguments[1] = Typed::literal(&format!("(?s)^(?:{pattern})$").into());
    with_regex(arguments, Boolean, |regex, values| Ok(regex.is_match(values[0].text()).into()))
}

/// Translates the escapes to which Java gives another meaning.
pub fn from_java(pattern: &str) -> String {
    let mut translated = String::new();
    let mut rest = pattern;

    while let Some((plain, escaped)) = rest.split_once('\\') {
        let (meaning, length) = java_escape(escaped);
        translated.extend([plain, &meaning]);
        rest = &escaped[length..];
    }
    translated + rest
}

/// Returns the meaning of the text after a backslash, and the number of bytes that belong to it.
fn java_escape(text: &str) -> (String, usize) {
    /// In Java, all of these match only ASCII.
    const POSIX_CLASSES: [&str; 13] = [
        "Lower", "Upper", "ASCII", "Alpha", "Digit", "Alnum", "Punct", "Graph", "Print", "Blank",
        "Cntrl", "XDigit", "Space",
    ];

    let Some(letter) = text.chars().next() else { return ("\\".to_owned(), 0) };
    let not = if letter.is_ascii_uppercase() { "^" } else { "" };
    let class = |name: &str| format!("[[:{not}{}:]]", name.to_lowercase());
    let braced = text.get(1..).and_then(|rest| rest.strip_prefix('{')?.split_once('}'));

    match (letter, braced) {
        ('d' | 'D', _) => (class("digit"), 1),
        ('s' | 'S', _) => (class("space"), 1),
        ('w' | 'W', _) => (class("word"), 1),
        ('h' | 'H', _) => (format!(r"[{not}\t\p{{Zs}}]"), 1),
        ('<' | '>', _) => (letter.to_string(), 1),
        ('p' | 'P', Some((name, _))) if POSIX_CLASSES.contains(&name) => {
            (class(name), "p{}".len() + name.len())
        }
        ('Q', _) => match text[1..].split_once(r"\E") {
            Some((quoted, _)) => (regex::escape(quoted), r"Q\E".len() + quoted.len()),
            None => (regex::escape(&text[1..]), text.len()),
        },
        _ => (format!("\\{letter}"), letter.len_utf8()),
    }
}

/// Iterates over all matches. As in Java, an empty one may directly follow another.
fn matches<'a>(regex: &Regex, text: &'a str) -> impl Iterator<Item = Match<'a>> {
    std::iter::successors(regex.find(text), move |last| {
        let skipped =
            if last.is_empty() { text[last.end()..].chars().next()?.len_utf8() } else { 0 };
        regex.find_at(text, last.end() + skipped)
    })
}

fn extract(regex: &Regex, values: &[Value]) -> ValueResult {
    let group = values.get(2).map_or(0, Value::int);
    let found =
        regex.captures(values[0].text()).and_then(|groups| groups.get(group.try_into().ok()?));
    Ok(found.map(|found| found.as_str()).into())
}

fn extract_all(regex: &Regex, values: &[Value]) -> ValueResult {
    let group = usize::try_from(values.get(2).map_or(1, Value::int)).unwrap_or(usize::MAX);
    let text = values[0].text();
    let found = matches(regex, text).map(|whole| {
        let found = regex.captures_at(text, whole.start()).and_then(|groups| groups.get(group));
        found.map(|found| found.as_str()).into()
    });
    Ok((group < regex.captures_len()).then(|| Value::list(found)).into())
}

/// Replaces all matches. As in Flink, `$1` in the replacement is plain text.
fn replace(regex: &Regex, values: &[Value]) -> ValueResult {
    let (text, replacement) = (values[0].text(), values[2].text());
    let mut result = String::new();
    let mut end = 0;
    for found in matches(regex, text) {
        check_length(result.len() + found.start() - end + replacement.len())?;
        result.extend([&text[end..found.start()], replacement]);
        end = found.end();
    }
    check_length(result.len() + text.len() - end)?;
    Ok((result + &text[end..]).into())
}
