//! Takes the simple tokens of JSON off a text. Each method skips white space, and leaves any other token in its place.

/// Numbers with more digits may not fit into an `i64`.
const MAX_DIGITS: usize = 18;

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

    /// Takes a string without escapes, and returns its content.
    #[inline(always)]
    pub fn plain_text(&mut self) -> Option<&'a str> {
        if !self.is_at(b'"') {
            return None;
        }

        let bytes = self.text.as_bytes();
        let start = self.at + 1;
        let end = start + plain_length(bytes.get(start..)?);
        if bytes.get(end) != Some(&b'"') {
            return None;
        }

        self.at = end + 1;
        self.text.get(start..end)
    }

    /// Takes a number that has neither a fraction nor an exponent.
    #[inline(always)]
    pub fn integer(&mut self) -> Option<i64> {
        let is_negative = self.peek()? == b'-';
        let start = self.at + usize::from(is_negative);
        let rest = self.text.as_bytes().get(start..)?;

        let mut number = 0_i64;
        let mut digits = 0;
        while let Some(digit @ b'0'..=b'9') = rest.get(digits) {
            number = number.wrapping_mul(10).wrapping_add(i64::from(digit - b'0'));
            digits += 1;
        }

        // `01` is invalid, and `-0` is a float.
        let has_odd_zero = rest.first() == Some(&b'0') && (digits > 1 || is_negative);
        let is_float = matches!(rest.get(digits), Some(b'.' | b'e' | b'E'));
        if !(1..=MAX_DIGITS).contains(&digits) || has_odd_zero || is_float {
            return None;
        }

        self.at = start + digits;
        Some(if is_negative { -number } else { number })
    }
}

/// Returns the number of bytes before the first quote, backslash or control character. It looks at eight at a time.
#[inline(always)]
fn plain_length(bytes: &[u8]) -> usize {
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
