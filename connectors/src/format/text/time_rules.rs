//! Rewrites the times in a file that Rust types can't parse: those without a zone, and dates such as `31.01.2024`.

use super::zone::Zone;
use crate::mapping::short_text::ShortText;
use jiff::fmt::strtime::BrokenDownTime;
use std::borrow::Cow;

const UTC: Zone = Zone::Offset(Cow::Borrowed("+00:00"));

/// The forms that spreadsheets write.
const USUAL_DATES: [&str; 11] = [
    "%d.%m.%Y", "%d/%m/%Y", "%m/%d/%Y", "%d-%m-%Y", "%Y/%m/%d", "%d %b %Y", "%d-%b-%Y", "%d.%m.%y",
    "%d/%m/%y", "%m/%d/%y", "%d-%b-%y",
];
const USUAL_TIMES: [&str; 5] = ["", " %H:%M", " %H:%M:%S%.f", " %I:%M %p", " %I:%M:%S %p"];

/// The reason why the rules for times don't make a bad record readable.
pub(super) enum RulesError<E> {
    /// The rules apply to no further value of the record.
    NoNewTimes,
    /// The record fails with this error even after its times are rewritten.
    StillBad(E),
}

impl<E> RulesError<E> {
    pub(super) fn into_record_error(self) -> Option<E> {
        match self {
            RulesError::NoNewTimes => None,
            RulesError::StillBad(error) => Some(error),
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct TimeRules {
    zone: Option<Result<Zone, String>>,
    formats: Vec<String>,
    has_usual_formats: bool,
}

impl TimeRules {
    pub fn set_zone(&mut self, zone: &str) {
        self.zone = Some(Zone::parse(zone));
    }

    pub fn add_format(&mut self, format: &str) {
        self.formats.push(format.to_owned());
    }

    /// Returns rules with some zone. They only serve to find the other fault of a record.
    pub fn guessing_zone(&self) -> Self {
        let mut rules = self.clone();
        rules.zone.get_or_insert(Ok(UTC));
        rules
    }

    /// Returns rules with some zone and all usual formats. They only show whether an option would help.
    pub fn guessing(&self) -> Self {
        TimeRules { has_usual_formats: true, ..self.guessing_zone() }
    }

    pub fn check(&self) -> Result<(), String> {
        let sample = BrokenDownTime::from(jiff::Timestamp::UNIX_EPOCH);
        for format in &self.formats {
            if !sample.to_string(format).is_ok_and(|text| translate(&text, format).is_some()) {
                return Err(format!(
                    "invalid .date_format({format:?}): expected a year, a month and a day, as in \"%d.%m.%Y\""
                ));
            }
        }

        self.zone.clone().transpose().map(drop)
    }

    fn zone(&self) -> Option<&Zone> {
        self.zone.as_ref()?.as_ref().ok()
    }

    fn translate(&self, text: &str) -> Option<ShortText> {
        let translated = self.formats.iter().find_map(|format| translate(text, format));
        if translated.is_some() || !self.has_usual_formats {
            return translated;
        }
        translate(text, &usual_formats(text).next()?)
    }

    /// Returns `true` if [`TimeRules::push`] changes a text.
    pub fn apply_to(&self, text: &str) -> bool {
        (self.zone().is_some() && is_local_time(text)) || self.translate(text).is_some()
    }

    /// Appends a time as RFC 3339 has it. Returns `false`, and appends nothing, if no rule applies to the text.
    pub fn push(&self, text: &str, out: &mut String) -> bool {
        let translated = self.translate(text);
        let text = translated.as_deref().unwrap_or(text);
        match self.zone() {
            Some(zone) if is_local_time(text) => zone.push_time(text, out),
            _ if translated.is_some() => out.push_str(text),
            _ => return false,
        }
        true
    }

    /// Returns the option that is missing for a time which can be read by guessing.
    pub fn advice(&self, text: &str) -> Option<String> {
        let translated = self.translate(text);
        if self.zone.is_none() && is_local_time(translated.as_deref().unwrap_or(text)) {
            return Some(format!(
                "'{text}' has no time zone; set .time_zone(\"Europe/Berlin\"), with your zone or offset"
            ));
        }

        let options: Vec<String> =
            usual_formats(text).map(|format| format!(".date_format({format:?})")).collect();
        (translated.is_none() && !options.is_empty()).then(|| {
            format!("'{text}' is not a date like 2024-01-31; set {}", options.join(" or "))
        })
    }
}

/// Returns the usual formats that fit a text.
fn usual_formats(text: &str) -> impl Iterator<Item = String> {
    // A file may have many bad rows, and most of their fields are no dates.
    let may_be_date = text.starts_with(|c: char| c.is_ascii_digit())
        && text.matches(['.', '/', '-', ' ']).nth(1).is_some();

    USUAL_DATES
        .into_iter()
        .filter(move |date| may_be_date && BrokenDownTime::parse_prefix(date, text).is_ok())
        .flat_map(|date| USUAL_TIMES.map(|time| format!("{date}{time}")))
        .filter(|format| translate(text, format).is_some())
}

/// Returns a date in the order of RFC 3339; `None` if it has another format.
fn translate(text: &str, format: &str) -> Option<ShortText> {
    let parts = BrokenDownTime::parse(format, text.trim()).ok()?;
    // `%Y` would read `24` as the year 24.
    let time = parts.to_datetime().ok().filter(|time| time.year() >= 1000)?;

    Some(match (parts.hour(), parts.offset()) {
        (None, _) => ShortText::new(time.date()),
        (_, None) => ShortText::new(time),
        (_, Some(offset)) => ShortText::new(format_args!("{time}{offset}")),
    })
}

/// Returns `true` for a date with a time of day and without a zone: `2013-01-01 11:00`, also with seconds and fractions.
fn is_local_time(text: &str) -> bool {
    let has_form = |text: &str, form: &[u8]| {
        text.len() == form.len()
            && text.bytes().zip(form).all(|(byte, form)| match form {
                b'0' => byte.is_ascii_digit(),
                b'T' => matches!(byte, b' ' | b'T' | b't'),
                _ => byte == *form,
            })
    };

    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let is_fraction = !fraction.is_empty() && fraction.bytes().all(|byte| byte.is_ascii_digit());
    has_form(text, b"0000-00-00T00:00") || (is_fraction && has_form(whole, b"0000-00-00T00:00:00"))
}
