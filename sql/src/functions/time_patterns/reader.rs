//! Reads a text by a pattern. It takes a shorter number than Java does only if that can't mean another time.

use super::pattern::{Dialect, HALVES, MONTHS, Part, Pattern, WEEKDAYS};
use crate::problem::{PlanResult, refuse};
use crate::row::time::{self, SECOND_MICROS, to_civil, to_micros};
use jiff::civil::Date;
use tidegate::operator::Clock;

/// The microseconds of a local time, and those of the offset that its text has.
pub type Parsed = (i64, Option<i64>);

pub struct Reader {
    /// Each part, with `true` if it touches another number, so that only its width tells where it ends.
    parts: Vec<(Part, bool)>,
    dialect: Dialect,
    /// The first of the hundred years that two digits can mean.
    first_short_year: i64,
}

/// The fields that a text has had so far, and the text after them.
#[derive(Clone, Copy, Default)]
struct Progress<'a> {
    rest: &'a str,
    year: Option<i64>,
    month: Option<i64>,
    day: Option<i64>,
    day_of_year: Option<i64>,
    weekday: Option<i64>,
    hour: Option<i64>,
    /// 0 before noon, and 1 after it.
    half: Option<i64>,
    minute: Option<i64>,
    second: Option<i64>,
    micros: Option<i64>,
    offset: Option<i64>,
}

impl Reader {
    pub fn new(pattern: Pattern) -> PlanResult<Self> {
        if pattern.has_any("Yw") {
            refuse!("'Y' and 'w' count weeks, and can only be printed; write 'yyyy' for the year");
        }

        let mut parts: Vec<_> = pattern.parts.into_iter().map(|part| (part, false)).collect();
        let visible =
            |(part, _): &&mut (Part, bool)| matches!(part, Part::Plain(_) | Part::Field(..));
        let mut previous: Option<&mut (Part, bool)> = None;
        for next in parts.iter_mut().filter(visible) {
            if let Some(previous) = previous
                && previous.0.digits().and(next.0.digits()).is_some()
            {
                (previous.1, next.1) = (true, true);
            }
            previous = Some(next);
        }

        let first_short_year = match pattern.dialect {
            Dialect::DateTimeFormatter => 2000,
            Dialect::SimpleDateFormat => {
                i64::from(to_civil(Clock::System.now().0.saturating_mul(1000))?.year()) - 80
            }
        };
        Ok(Reader { parts, dialect: pattern.dialect, first_short_year })
    }

    pub fn read(&self, text: &str) -> Option<Parsed> {
        // Logs put their times in brackets, and people copy those into the pattern.
        self.read_with(text, false)
            .or_else(|| text.contains('[').then(|| self.read_with(text, true))?)
    }

    fn read_with(&self, text: &str, has_plain_brackets: bool) -> Option<Parsed> {
        let mut progress = Progress { rest: text, ..Progress::default() };
        let mut before_brackets = Vec::new();
        let mut index = 0;

        while let Some((part, _)) = self.parts.get(index) {
            match part {
                Part::OptionalStart if has_plain_brackets => {
                    progress.rest = progress.rest.strip_prefix('[')?
                }
                Part::OptionalEnd if has_plain_brackets => {
                    progress.rest = progress.rest.strip_prefix(']')?
                }
                Part::OptionalStart => before_brackets.push(progress),
                Part::OptionalEnd => _ = before_brackets.pop(),
                _ if self.take(index, &mut progress).is_some() => {}
                _ => {
                    progress = before_brackets.pop()?;
                    index = self.end_of_brackets(index);
                }
            }
            index += 1;
        }

        let (read, rest) = text.split_at(text.len() - progress.rest.len());
        let is_digit = |character: char| character.is_ascii_digit();
        let is_complete = match self.dialect {
            Dialect::DateTimeFormatter => rest.is_empty(),
            Dialect::SimpleDateFormat => !(read.ends_with(is_digit) && rest.starts_with(is_digit)),
        };
        Some((progress.local(self.dialect).filter(|_| is_complete)?, progress.offset))
    }

    /// Returns `true` if a part of the pattern reads this text of an offset.
    pub fn has_place_for(&self, offset: &str) -> bool {
        self.parts.iter().any(|(part, _)| match *part {
            Part::Plain('Z') => offset == "Z",
            Part::Field(letter @ ('X' | 'x' | 'Z'), width) => {
                let mut rest = offset;
                take_exact_offset(&mut rest, letter, width).is_some() && rest.is_empty()
            }
            _ => false,
        })
    }

    /// Returns the place of the bracket that closes the optional parts around one.
    fn end_of_brackets(&self, index: usize) -> usize {
        let mut depth = 1;
        let inside = self.parts[index..].iter().take_while(|(part, _)| {
            depth += i32::from(*part == Part::OptionalStart);
            depth -= i32::from(*part == Part::OptionalEnd);
            depth > 0
        });
        index + inside.count()
    }

    fn take(&self, index: usize, progress: &mut Progress<'_>) -> Option<()> {
        let rest = &mut progress.rest;
        let (field, value) = match self.parts[index].0 {
            // Logs pad their numbers with spaces, and people write `1:20PM`, so one stands for any number of them.
            Part::Plain(space) if space.is_ascii_whitespace() => {
                *rest = rest.trim_ascii_start();
                return Some(());
            }
            Part::Plain(character) => {
                return rest.strip_prefix(character).map(|after| *rest = after);
            }
            Part::Field('M', 3..) => (&mut progress.month, take_name(rest, &MONTHS)? + 1),
            Part::Field('E', _) => (&mut progress.weekday, take_name(rest, &WEEKDAYS)?),
            Part::Field('a', _) => (&mut progress.half, take_name(rest, &HALVES)?),
            Part::Field(letter @ ('X' | 'x' | 'Z'), width) => {
                let offset = match self.dialect {
                    Dialect::DateTimeFormatter => take_exact_offset(rest, letter, width),
                    Dialect::SimpleDateFormat => take_offset(rest),
                };
                (&mut progress.offset, offset?)
            }
            Part::Field(letter, width) => {
                let digits = self.take_digits(index, letter, width, rest)?;
                let number: i64 = digits.parse().ok()?;
                let first = self.first_short_year;
                match letter {
                    'y' | 'u'
                        if digits.len() <= 2
                            && (width == 2 || self.dialect == Dialect::SimpleDateFormat) =>
                    {
                        (&mut progress.year, first + (number - first).rem_euclid(100))
                    }
                    'y' | 'u' => (&mut progress.year, number),
                    'M' => (&mut progress.month, number),
                    'd' => (&mut progress.day, number),
                    'D' => (&mut progress.day_of_year, number),
                    'k' if number == 24 => (&mut progress.hour, 0),
                    'm' => (&mut progress.minute, number),
                    's' => (&mut progress.second, number),
                    'S' => {
                        let micros = number * SECOND_MICROS / 10_i64.pow(digits.len() as u32);
                        (&mut progress.micros, micros)
                    }
                    _ => (&mut progress.hour, number),
                }
            }
            Part::OptionalStart | Part::OptionalEnd => return Some(()),
        };
        (*field.get_or_insert(value) == value).then_some(())
    }

    fn take_digits<'a>(
        &self,
        index: usize,
        letter: char,
        width: usize,
        rest: &mut &'a str,
    ) -> Option<&'a str> {
        let touches_number = self.parts[index].1;
        let is_year = matches!(letter, 'y' | 'u');
        let following = self.parts[index + 1..].iter().map_while(|(part, _)| part.digits());
        let following: usize = following.take(8).sum();
        // `20245` is clear for `yyyyMM`, but `2024115` is not for `yyyyMMdd`.
        let follows_year = matches!(self.parts[..index], [.., (Part::Field('y' | 'u', 4), _)]);
        let may_be_short = following == 0 && (follows_year || matches!(letter, 'H' | 'S'));
        let is_fixed = touches_number && width > 1 && !may_be_short;

        let most = match letter {
            _ if is_fixed => width,
            _ if is_year && width == 2 && self.dialect == Dialect::DateTimeFormatter => 2,
            _ if is_year => 4,
            'S' => 9,
            'D' => 3,
            _ => 2,
        };
        let least = if is_fixed || is_year && width > 2 { width } else { 1 };

        *rest = rest.trim_ascii_start();
        // In `Hmm`, the minutes get their two digits first.
        let reserved = if is_fixed { 0 } else { following };
        let found = rest.bytes().take(most + reserved).take_while(u8::is_ascii_digit).count();

        let (digits, after) = rest.split_at(found.saturating_sub(reserved));
        *rest = after;
        (digits.len() >= least).then_some(digits)
    }
}

impl Progress<'_> {
    /// Takes the parts that the pattern lacks from 1970-01-01 00:00:00.
    fn local(&self, dialect: Dialect) -> Option<i64> {
        let [month, day] = [self.month, self.day].map(|part| part.unwrap_or(1) as i8);
        let mut date = Date::new(self.year.unwrap_or(1970) as i16, month, day).ok()?;
        if let Some(day) = self.day_of_year {
            let counted = date.with().day_of_year(day as i16).build().ok()?;
            let agrees = (self.month.is_none() || counted.month() == month)
                && (self.day.is_none() || counted.day() == date.day());
            date = agrees.then_some(counted)?;
        }
        let weekday = i64::from(date.weekday().to_monday_zero_offset());
        let checks_weekday = dialect == Dialect::DateTimeFormatter && self.year.is_some();
        if checks_weekday && self.weekday.is_some_and(|named| named != weekday) {
            return None;
        }

        // A unit without the next larger one comes from a slip such as `yyyy-mm-dd` or `HH:mm:SS`.
        let units = [self.hour, self.minute, self.second, self.micros];
        let lacks_month =
            self.year.and(self.day).is_some() && self.month.or(self.day_of_year).is_none();
        if lacks_month || !units.iter().is_sorted_by_key(Option::is_none) {
            return None;
        }

        let hour = match (self.hour.unwrap_or(0), self.half) {
            (hour @ ..=12, Some(half)) => hour % 12 + 12 * half,
            (_, Some(0)) => return None,
            (hour, _) => hour,
        };
        let [minute @ ..60, second @ ..=60] =
            [self.minute, self.second].map(Option::unwrap_or_default)
        else {
            return None;
        };

        // The time 24:00 is the start of the next day, and a leap second repeats the one before it.
        let of_day =
            (3600 * hour + 60 * minute + second.min(59)) * SECOND_MICROS + self.micros.unwrap_or(0);
        time::checked(to_micros(date.into()) + of_day).ok().filter(|_| of_day <= time::DAY_MICROS)
    }
}

/// Takes one of some names or its first three letters, and returns its place among them.
fn take_name(rest: &mut &str, names: &[&str]) -> Option<i64> {
    let forms = names
        .iter()
        .zip(0..)
        .flat_map(|(name, place)| [(*name, place), (&name[..name.len().min(3)], place)]);
    forms.into_iter().find_map(|(name, place)| {
        let (start, after) = rest.split_at_checked(name.len())?;
        start.eq_ignore_ascii_case(name).then(|| *rest = after).map(|()| place)
    })
}

/// Takes an offset in any form, such as `Z`, `GMT`, `+02`, `+0200` or `GMT+02:00`.
fn take_offset(rest: &mut &str) -> Option<i64> {
    if take_name(rest, &["Z", "GMT", "UTC"]).is_some() && !rest.starts_with(['+', '-']) {
        return (!rest.starts_with(char::is_alphabetic)).then_some(0);
    }

    let sign = if rest.starts_with('-') { -1 } else { 1 };
    *rest = rest.strip_prefix(['+', '-'])?;
    let hours = take_pair(rest).filter(|hours| *hours < 24)?;
    let minutes = match rest.strip_prefix(':') {
        Some(after) => {
            *rest = after;
            take_pair(rest)?
        }
        None => take_pair(rest).unwrap_or(0),
    };
    (minutes < 60).then_some(sign * (3600 * hours + 60 * minutes) * SECOND_MICROS)
}

/// Takes an offset only in the form that its letters print.
fn take_exact_offset(rest: &mut &str, letter: char, width: usize) -> Option<i64> {
    if letter == 'X'
        && let Some(after) = rest.strip_prefix('Z')
    {
        *rest = after;
        return Some(0);
    }

    let before = *rest;
    let offset = take_offset(rest).filter(|_| before.starts_with(['+', '-']))?;
    let forms: &[&str] = match (letter, width) {
        ('Z', _) | (_, 2) => &["+0200"],
        (_, 1) => &["+02", "+0200"],
        _ => &["+02:00"],
    };
    forms.iter().any(|form| form.len() == before.len() - rest.len()).then_some(offset)
}

fn take_pair(rest: &mut &str) -> Option<i64> {
    let (pair, after) = rest.split_at_checked(2)?;
    let number = time::number_of(pair.as_bytes())?;
    *rest = after;
    Some(number)
}
