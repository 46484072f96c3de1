//! Integers of variable length, as Avro and Protobuf write them: seven bits in each byte, the lowest first.

use std::io::{self, Read};

/// Takes a number from the start of `bytes`; `None` if it is truncated or has more than 64 bits.
#[inline(always)]
pub(crate) fn take(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for (n, byte) in bytes.iter().take(10).enumerate() {
        number |= u64::from(byte & 0x7f) << (7 * n);
        if *byte < 0x80 {
            *bytes = &bytes[n + 1..];
            return (n < 9 || *byte < 2).then_some(number);
        }
    }
    None
}

/// Reads a number from a stream.
pub(crate) fn read(input: &mut impl Read) -> io::Result<u64> {
    let mut bytes = [0; 10];
    for byte in &mut bytes {
        input.read_exact(std::slice::from_mut(byte))?;
        if *byte < 0x80 {
            break;
        }
    }
    take(&mut &bytes[..]).ok_or_else(|| io::Error::other("a length has more than 64 bits"))
}

#[inline(always)]
pub(crate) fn append(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Inserts a number before the bytes from `start` on.
pub(crate) fn insert(number: u64, start: usize, out: &mut Vec<u8>) {
    let end = out.len();
    append(number, out);
    let length = out.len() - end;
    out[start..].rotate_right(length);
}

/// Maps 0, -1, 1, -2 to 0, 1, 2, 3, so that small negative numbers are short, too.
#[inline(always)]
pub(crate) fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)) as u64
}

#[inline(always)]
pub(crate) fn unzigzag(number: u64) -> i64 {
    (number >> 1) as i64 ^ -((number & 1) as i64)
}
