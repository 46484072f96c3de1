//! The text of a configuration file that YAML reads differently than its author meant it.

/// Returns the text of a file, with `\n` at the end of each line. Windows PowerShell saves UTF-16 with a byte order mark.
pub(super) fn decode(bytes: Vec<u8>) -> Result<String, String> {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks();
        let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
        if rest.is_empty() { String::from_utf16(&units).ok() } else { None }
    };
    let text = match bytes[..] {
        [0xff, 0xfe, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8(bytes).ok(),
    };

    // UTF-16 without its mark has zeros, and YAML ends at the first one.
    let text =
        text.filter(|text| !text.contains('\0')).ok_or("it is not UTF-8 text; save it as UTF-8")?;
    Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n"))
}

/// Finds the first line such as `rest.port:8081`. Returns an error that shows the line with the missing space.
pub(super) fn find_missing_space(text: &str) -> Option<String> {
    let is_name = |name: &str| {
        let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
        !name.is_empty() && name.chars().all(is_part)
    };

    text.lines().zip(1..).find_map(|(line, number)| {
        let (name, value) = line.trim().split_once(':')?;
        // A URL may continue the value of the line before.
        let is_joined = !value.is_empty() && !value.starts_with([' ', '\t', '/', ':']);
        (is_name(name) && is_joined)
            .then(|| format!("line {number} has no space after the colon; write `{name}: {value}`"))
    })
}
