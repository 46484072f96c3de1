//! The header `Retry-After`, with which a busy service asks its clients to wait.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::fmt::rfc2822::DateTimeParser;
use jiff::tz::TimeZone;
use reqwest::header::{DATE, HeaderMap, RETRY_AFTER};
use std::time::Duration;

/// Reads a date in one of the three forms of RFC 9110, which are all in UTC.
fn parse_date(text: &str) -> Option<Timestamp> {
    if let Ok(date) = DateTimeParser::new().parse_timestamp(text) {
        return Some(date);
    }

    // The forms of RFC 850 and of `asctime` in C.
    let older = ["%A, %d-%b-%y %H:%M:%S GMT", "%a %b %e %H:%M:%S %Y"];
    let date = older.iter().find_map(|form| DateTime::strptime(form, text).ok())?;
    TimeZone::UTC.to_timestamp(date).ok()
}

/// Returns the pause that a service asks for: a number of seconds, or a date.
pub(crate) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| headers.get(name)?.to_str().ok();
    let after = text(RETRY_AFTER)?;
    if let Ok(seconds) = after.parse() {
        return Some(Duration::from_secs(seconds));
    }

    // Compare the date with the service's own clock, which may differ from ours.
    let now = text(DATE).and_then(parse_date).unwrap_or_else(Timestamp::now);
    // A date in the past means now.
    Some(parse_date(after)?.duration_since(now).try_into().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use reqwest::header::HeaderValue;

    fn pause_of(after: &str) -> Option<Duration> {
        let mut headers = HeaderMap::new();
        let date = HeaderValue::from_static("Wed, 21 Oct 2015 07:28:00 GMT");
        headers.insert(DATE, date);
        headers.insert(RETRY_AFTER, after.parse().unwrap());
        retry_after(&headers)
    }

    #[test]
    fn a_service_asks_for_a_pause_in_seconds_or_by_date() {
        assert_eq!(pause_of("120"), Some(Duration::from_secs(120)));
        let date = "Wed, 21 Oct 2015 07:28:09 GMT";
        assert_eq!(pause_of(date), Some(Duration::from_secs(9)));
        for older in ["Wednesday, 21-Oct-15 07:28:09 GMT", "Wed Oct 21 07:28:09 2015"] {
            assert_eq!(pause_of(older), Some(Duration::from_secs(9)), "{older}");
        }
        let first = "Sun Nov  1 07:28:00 2015";
        assert_eq!(pause_of(first), Some(Duration::from_secs(11 * 86_400)));
        let past = "Wed, 21 Oct 2015 07:00:00 GMT";
        assert_eq!(pause_of(past), Some(Duration::ZERO));
        assert_eq!(pause_of("soon"), None);
        assert_eq!(pause_of("-1"), None);
    }
}
