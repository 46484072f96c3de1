//! Takes the simple tokens of JSON off a text. Each method skips white space, and leaves any other token in its place.

/// The digits of the largest `u64`.
const LARGEST: &[u8] = b"18446744073709551615";

/// A number without a fraction or an exponent.
pub(super) enum Integer {
    Unsigned(u64),
    Negative(i64),
}

/// The start of a string.
pub(super) enum Text<'a> {
    /// The whole content, which was taken.
    Plain(&'a str),
    /// The number of bytes before the first escape or fault. Nothing was taken.
    Escaped(usize),
}

pub(super) struct Cursor<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Cursor<'a> {
    #[inline(always)]
    pub fn new(text: &'a str) -> Self {
        Cursor { text, at: 0 }
    }

    #[inline(always)]
    pub fn rest(&self) -> &'a str {
        self.text.get(self.at..).unwrap_or_default()
    }

    #[inline(always)]
    pub fn advance(&mut self, bytes: usize) {
        self.at += bytes;
    }

    /// Returns the first byte of the next token.
    #[inline(always)]
    pub fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.text.as_bytes().get(self.at)? {
                b' ' | b'\t' | b'\n' | b'\r' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    #[inline(always)]
    fn is_at(&mut self, sign: u8) -> bool {
        // Most JSON has no white space.
        self.text.as_bytes().get(self.at) == Some(&sign) || self.peek() == Some(sign)
    }

    #[inline(always)]
    pub fn take(&mut self, sign: u8) -> bool {
        let is_next = self.is_at(sign);
        if is_next {
            self.at += 1;
        }
        is_next
    }

    #[inline(always)]
    pub fn take_word(&mut self, word: &str) -> bool {
        let is_next = self.peek().is_some() && self.rest().starts_with(word);
        if is_next {
            self.at += word.len();
        }
        is_next
    }

    /// Takes a string if it has no escapes.
    #[inline(always)]
    pub fn text(&mut self) -> Option<Text<'a>> {
        if !self.is_at(b'"') {
            return None;
        }

        let bytes = self.text.as_bytes();
        let start = self.at + 1;
        let end = start + plain_length(bytes.get(start..)?);
        if bytes.get(end) != Some(&b'"') {
            return Some(Text::Escaped(end - start));
        }

        self.at = end + 1;
        self.text.get(start..end).map(Text::Plain)
    }

    /// Takes the string for which [`Cursor::text`] has returned `Escaped(plain)`. `push` gets its content: each plain part,
    /// with the character that follows.
    #[inline(never)]
    pub fn escaped_text(
        &mut self,
        mut plain: usize,
        mut push: impl FnMut(&str, Option<char>),
    ) -> Option<()> {
        let mut rest = self.rest().strip_prefix('"')?;
        loop {
            let (part, behind) = rest.split_at_checked(plain)?;
            if let Some(behind) = behind.strip_prefix('"') {
                push(part, None);
                self.at = self.text.len() - behind.len();
                return Some(());
            }

            let (character, length) = unescape(behind.as_bytes())?;
            push(part, Some(character));
            rest = behind.get(length..)?;
            plain = plain_length(rest.as_bytes());
        }
    }

    #[inline(always)]
    pub fn integer(&mut self) -> Option<Integer> {
        let is_negative = self.peek()? == b'-';
        let start = self.at + usize::from(is_negative);
        let rest = self.text.as_bytes().get(start..)?;

        let mut number = 0_u64;
        let mut digits = 0;
        while let Some(digit @ b'0'..=b'9') = rest.get(digits) {
            number = number.wrapping_mul(10).wrapping_add(u64::from(digit - b'0'));
            digits += 1;
        }

        // `01` is invalid, and `-0` is a float.
        let has_odd_zero = rest.first() == Some(&b'0') && (digits > 1 || is_negative);
        let is_float = matches!(rest.get(digits), Some(b'.' | b'e' | b'E'));
        let is_too_large = (digits, &rest[..digits]) > (LARGEST.len(), LARGEST);
        if digits == 0 || is_too_large || has_odd_zero || is_float {
            return None;
        }

        let integer = if is_negative {
            Integer::Negative(0_i64.checked_sub_unsigned(number)?)
        } else {
            Integer::Unsigned(number)
        };
        self.at = start + digits;
        Some(integer)
    }
}

/// Returns the character of the escape at the start of the bytes, and the length of that escape.
#[inline]
fn unescape(bytes: &[u8]) -> Option<(char, usize)> {
    let character = match *bytes.strip_prefix(b"\\")?.first()? {
        same @ (b'"' | b'\\' | b'/') => char::from(same),
        b'b' => '\x08',
        b'f' => '\x0c',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => {
            let units = bytes.as_chunks().0.iter().map_while(utf16_unit);
            let character = char::decode_utf16(units).next()?.ok()?;
            return Some((character, 6 * character.len_utf16()));
        }
    };
    Some((character, 2))
}

#[inline]
fn utf16_unit(escape: &[u8; 6]) -> Option<u16> {
    let digits = escape.strip_prefix(b"\\u")?;
    digits
        .iter()
        .try_fold(0, |unit, digit| Some((unit << 4) | char::from(*digit).to_digit(16)? as u16))
}

/// Returns the number of bytes before the first quote, backslash or control character. It looks at eight at a time.
#[inline(always)]
pub fn plain_length(bytes: &[u8]) -> usize {
    let repeated = |byte: u8| u64::from_ne_bytes([byte; 8]);
    let mut length = 0;

    while let Some(word) = bytes[length..].first_chunk() {
        let word = u64::from_le_bytes(*word);
        // A subtraction sets the top bit of a byte that is too small. Flipping one bit makes the quote the next byte after
        // the control characters.
        let quotes_and_controls = (word ^ repeated(0x02)).wrapping_sub(repeated(0x21));
        let backslashes = (word ^ repeated(b'\\')).wrapping_sub(repeated(1));
        let found = (quotes_and_controls | backslashes) & !word & repeated(0x80);
        if found != 0 {
            return length + found.trailing_zeros() as usize / 8;
        }
        length += 8;
    }

    length
        + bytes[length..].iter().take_while(|byte| !matches!(byte, b'"' | b'\\' | ..b' ')).count()
}
