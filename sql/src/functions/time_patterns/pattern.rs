//! The parts of a pattern such as `yyyy-MM-dd[ HH:mm]`, and the text that they give a time.

use crate::problem::{PlanResult, refuse};
use jiff::civil::{Date, DateTime};
use std::fmt::Write;

pub const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
pub const WEEKDAYS: [&str; 7] =
    ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
pub const HALVES: [&str; 2] = ["AM", "PM"];

/// The letters, each with the most times that it may repeat.
const LETTERS: [(&str, usize); 5] =
    [("a", 1), ("dwHhKkms", 2), ("DXxZ", 3), ("yuYME", 4), ("S", 9)];

/// The Java class with which Flink's function reads its pattern.
#[derive(Clone, Copy, PartialEq)]
pub enum Dialect {
    /// Brackets enclose optional parts, and `yy` is a year from 2000 on.
    DateTimeFormatter,
    /// Brackets are plain text, `yy` is a year near the present, and anything may follow a time.
    SimpleDateFormat,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Part {
    Plain(char),
    /// A letter, and the number of times that it is written.
    Field(char, usize),
    OptionalStart,
    OptionalEnd,
}

#[derive(Clone)]
pub struct Pattern {
    pub(super) parts: Vec<Part>,
    pub(super) dialect: Dialect,
}

impl Pattern {
    pub fn new(text: &str, dialect: Dialect) -> PlanResult<Self> {
        let characters: Vec<_> = text.chars().collect();
        let has_brackets = dialect == Dialect::DateTimeFormatter;
        let mut parts = Vec::new();
        let mut is_quoted = false;
        let mut open_brackets = 0;

        for run in characters.chunk_by(char::eq) {
            let (part, count) = match (run[0], run.len()) {
                ('\'', count) => {
                    is_quoted ^= count % 2 == 1;
                    (Part::Plain('\''), count / 2)
                }
                (character, count) if is_quoted => (Part::Plain(character), count),
                ('[', count) if has_brackets => {
                    open_brackets += count;
                    (Part::OptionalStart, count)
                }
                (']', count) if open_brackets > 0 => {
                    let closed = count.min(open_brackets);
                    open_brackets -= closed;
                    parts.extend(std::iter::repeat_n(Part::OptionalEnd, closed));
                    (Part::Plain(']'), count - closed)
                }
                (character, count) if !character.is_ascii_alphabetic() => {
                    (Part::Plain(character), count)
                }
                (letter, count) if is_supported(letter, count) => (Part::Field(letter, count), 1),
                _ => refuse!(
                    near: text,
                    "'{:.20}' is not supported in the pattern of a time; use letters as in 'yyyy-MM-dd HH:mm:ss.SSS'",
                    String::from_iter(run)
                ),
            };
            parts.extend(std::iter::repeat_n(part, count));
        }

        let pattern = Pattern { parts, dialect };
        if pattern.parts.contains(&Part::Field('D', 2))
            && pattern.has_any("M")
            && !pattern.has_any("d")
        {
            refuse!(near: text, "'DD' is the day of the year; write 'dd' for the day of the month");
        }
        Ok(pattern)
    }

    pub fn has_any(&self, letters: &str) -> bool {
        self.parts
            .iter()
            .any(|part| matches!(part, Part::Field(letter, _) if letters.contains(*letter)))
    }

    /// Prints a local time that is `offset_seconds` ahead of UTC.
    pub fn print(&self, time: DateTime, offset_seconds: i64) -> String {
        let mut text = String::new();
        for part in &self.parts {
            match *part {
                Part::Plain(character) => text.push(character),
                Part::Field(letter @ ('X' | 'x' | 'Z'), width) => {
                    text += &offset_text(letter, width, offset_seconds)
                }
                Part::Field(letter, width) => match name_in(time, letter, width) {
                    Some(name) => text += name,
                    None => _ = write!(text, "{:0width$}", number_in(time, letter, width)),
                },
                Part::OptionalStart | Part::OptionalEnd => {}
            }
        }
        text
    }
}

impl Part {
    /// Returns the width of a field that has only digits.
    pub fn digits(self) -> Option<usize> {
        match self {
            Part::Field('E' | 'a' | 'X' | 'x' | 'Z', _) | Part::Field('M', 3..) => None,
            Part::Field(_, width) => Some(width),
            _ => None,
        }
    }
}

fn is_supported(letter: char, count: usize) -> bool {
    // One of Java's classes takes a single `u` for the day of the week, and the other for the year.
    (letter, count) != ('u', 1)
        && LETTERS.iter().any(|(letters, most)| letters.contains(letter) && count <= *most)
}

fn name_in(time: DateTime, letter: char, width: usize) -> Option<&'static str> {
    let name = match (letter, width) {
        ('M', 3..) => MONTHS[time.month() as usize - 1],
        ('E', _) => WEEKDAYS[time.weekday().to_monday_zero_offset() as usize],
        ('a', _) => return Some(HALVES[usize::from(time.hour() >= 12)]),
        _ => return None,
    };
    Some(if width == 4 { name } else { &name[..3] })
}

fn number_in(time: DateTime, letter: char, width: usize) -> i32 {
    let year = |date: Date| i32::from(if width == 2 { date.year() % 100 } else { date.year() });
    // A week begins on Sunday, and belongs to the year of its Saturday.
    let saturday = || {
        let days = 6 - time.weekday().to_sunday_zero_offset();
        time.date().saturating_add(jiff::Span::new().days(days))
    };

    let hour = i32::from(time.hour());
    match letter {
        'y' | 'u' => year(time.date()),
        'Y' => year(saturday()),
        'w' => (i32::from(saturday().day_of_year()) + 6) / 7,
        'M' => time.month().into(),
        'd' => time.day().into(),
        'D' => time.day_of_year().into(),
        'H' => hour,
        'k' => (hour + 23) % 24 + 1,
        'K' => hour % 12,
        'h' => (hour + 11) % 12 + 1,
        'm' => time.minute().into(),
        's' => time.second().into(),
        _ => time.subsec_nanosecond() / 10_i32.pow(9 - width as u32),
    }
}

fn offset_text(letter: char, width: usize, seconds: i64) -> String {
    let sign = if seconds < 0 { '-' } else { '+' };
    let (hours, minutes) = (seconds.abs() / 3600, seconds.abs() / 60 % 60);
    match (letter, width) {
        ('X', _) if seconds == 0 => "Z".to_owned(),
        ('X' | 'x', 1) if minutes == 0 => format!("{sign}{hours:02}"),
        ('X' | 'x', 3) => format!("{sign}{hours:02}:{minutes:02}"),
        _ => format!("{sign}{hours:02}{minutes:02}"),
    }
}
