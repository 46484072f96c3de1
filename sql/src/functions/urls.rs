//! Functions of URLs and addresses. An invalid one gives `NULL`.

use super::Functions;
use super::text::check_length;
use crate::row::Value;
use arrow::datatypes::DataType::{Int64, Utf8};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use regex::Regex;
use std::net::Ipv4Addr;
use std::sync::LazyLock;

const IN_FORMS: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'*').remove(b' ');

/// Its groups have the names that `PARSE_URL` takes. Unlike a library for URLs, it leaves each part as it is written.
static URL: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?xs) ^(?<PROTOCOL>(?i:https?|ftp|file)):
        (//(?<AUTHORITY>((?<USERINFO>[^/?\#@]*)@)? (?<HOST>\[[^\]]*\]|[^/?\#:]*) (:[0-9]*)?))?
        (?<FILE>(?<PATH>[^?\#]*) (\?(?<QUERY>[^\#]*))?) (\#(?<REF>.*))?$";
    Regex::new(pattern).expect("it is valid")
});

pub fn register(functions: &mut Functions) {
    functions
        .add_strict("parse_url(text, text, text?)", Utf8, |values| Ok(part_of_url(values).into()));
    functions.add_strict("url_encode(text)", Utf8, |values| {
        check_length(values[0].bytes().len())?;
        Ok(utf8_percent_encode(values[0].text(), IN_FORMS).to_string().replace(' ', "+").into())
    });
    functions.add_strict("url_decode(text)", Utf8, |values| {
        let text = values[0].text().replace('+', " ");
        let is_valid = text
            .split('%')
            .skip(1)
            .all(|rest| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2);
        Ok(is_valid.then(|| percent_decode_str(&text).decode_utf8_lossy()).as_deref().into())
    });

    functions.add_strict("inet_aton(text)", Int64, |values| {
        Ok(number_of_address(values[0].text()).map(Value::Int).into())
    });
    functions.add_strict("inet_ntoa(integer)", Utf8, |values| {
        Ok(u32::try_from(values[0].int())
            .ok()
            .map(|number| Ipv4Addr::from(number).to_string())
            .into())
    });
}

fn part_of_url(values: &[Value]) -> Option<&str> {
    let name = values[1].text();
    let part = URL.captures(values[0].text().trim())?.name(name)?.as_str();
    let Some(key) = values.get(2) else { return Some(part) };
    part.split('&')
        .find_map(|pair| pair.strip_prefix(key.text())?.strip_prefix('='))
        .filter(|_| name == "QUERY")
}

/// Zeros before the last part may be left out, as in `127.1`.
fn number_of_address(address: &str) -> Option<i64> {
    let parts =
        address.splitn(4, '.').map(|part| part.parse().ok().filter(|_| !part.starts_with('+')));
    let parts: Vec<u8> = parts.collect::<Option<_>>()?;
    let (last, first) = parts.split_last()?;

    let mut bytes = [0, 0, 0, *last];
    bytes[..first.len()].copy_from_slice(first);
    Some(u32::from_be_bytes(bytes).into())
}
