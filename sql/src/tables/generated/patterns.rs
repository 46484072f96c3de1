//! Random texts that match a regular expression.

use super::Maker;
use crate::functions::from_java;
use crate::row::ValueResult;
use fastrand::Rng;
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind, Repetition};

/// The most further repetitions for `*` and `+`.
const OPEN_REPEATS: u32 = 10;

pub fn maker(pattern: &str, room: usize) -> ValueResult<Maker> {
    let parsed =
        regex_syntax::parse(&from_java(pattern)).map_err(|_| "a valid regular expression")?;
    if greatest_size(&parsed) > room {
        return Err(format!("a pattern for at most {room} characters"));
    }

    Ok(Box::new(move |draw| {
        let mut text = String::new();
        append(&parsed, &mut draw.random, &mut text);
        Ok(text.into())
    }))
}

fn most_repeats(repetition: &Repetition) -> u32 {
    repetition.max.unwrap_or(repetition.min.saturating_add(OPEN_REPEATS))
}

fn greatest_size(pattern: &Hir) -> usize {
    match pattern.kind() {
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Repetition(repetition) => {
            greatest_size(&repetition.sub).saturating_mul(most_repeats(repetition) as usize)
        }
        other => other.subs().iter().map(greatest_size).fold(0, usize::saturating_add).max(1),
    }
}

fn append(pattern: &Hir, random: &mut Rng, text: &mut String) {
    match pattern.kind() {
        HirKind::Literal(literal) => *text += &String::from_utf8_lossy(&literal.0),
        HirKind::Class(Class::Unicode(class)) => text.extend(one_of(class, random)),
        HirKind::Class(Class::Bytes(class)) => {
            text.extend(class.to_unicode_class().and_then(|class| one_of(&class, random)))
        }
        HirKind::Repetition(repetition) => {
            for _ in 0..random.u32(repetition.min..=most_repeats(repetition)) {
                append(&repetition.sub, random, text);
            }
        }
        HirKind::Alternation(choices) => {
            append(&choices[random.usize(..choices.len())], random, text)
        }
        other => other.subs().iter().for_each(|part| append(part, random, text)),
    }
}

/// Chooses a character. A class that only excludes some, such as `.`, gives printable ASCII.
fn one_of(class: &ClassUnicode, random: &mut Rng) -> Option<char> {
    if class.ranges().last()?.end() == char::MAX {
        let mut printable = ClassUnicode::new([ClassUnicodeRange::new('!', '~')]);
        printable.intersect(class);
        return one_of(&printable, random);
    }

    let count: usize = class.iter().map(ClassUnicodeRange::len).sum();
    class.iter().flat_map(|range| range.start()..=range.end()).nth(random.usize(..count))
}
