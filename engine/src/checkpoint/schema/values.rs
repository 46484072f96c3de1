//! The made-up values that are offered to a type, until it accepts one.

use std::cell::Cell;

/// Numbers of any width. One comes first, for types that can't be zero.
pub(super) const NUMBERS: [u8; 6] = [1, 0, 2, 5, 10, 100];
pub(super) const FRACTIONS: [f32; 4] = [1.0, 0.0, 0.5, 100.0];
pub(super) const FLAGS: [bool; 2] = [true, false];
pub(super) const LETTERS: [char; 4] = ['1', 'a', 'A', ' '];

/// The first text is the only one that earlier versions offered. Two instants follow, as an interval may need a later
/// end.
pub(super) const TEXTS: [&str; 42] = [
    "1",
    "1970-01-01T00:00:00Z",
    "2000-01-01T00:00:00+00:00",
    "1970-01-01T00:00:00+00:00[UTC]",
    "1970-01-01",
    "1970-01-01T00:00:00",
    "1970-01-01 00:00:00",
    "1970-01-01 00:00:00 UTC",
    "1970-01",
    "00:00:00",
    "00:00",
    "PT1S",
    "1s",
    "UTC",
    "+00:00",
    "Mon",
    "",
    "11111111-1111-4111-8111-111111111111",
    "127.0.0.1",
    "::1",
    "127.0.0.1:80",
    "[::1]:80",
    "127.0.0.0/8",
    "::/0",
    "00:00:00:00:00:00",
    "http://localhost/",
    "/",
    "a@localhost.localdomain",
    "1.0.0",
    "0.5",
    "true",
    "a",
    "A",
    "en",
    "DE",
    "EUR",
    "#000000",
    // Identifiers and hashes in hexadecimal digits, by length.
    "000000000000000000000000",
    "00000000000000000000000000",
    "00000000000000000000000000000000",
    "0000000000000000000000000000000000000000",
    "0000000000000000000000000000000000000000000000000000000000000000",
];

const ONES: [u8; 64] = [b'1'; 64];

/// Bytes by length: a UUID has 16, addresses 4 and 6, hashes 20 and more.
pub(super) const BYTES: [&[u8]; 11] = [
    ONES.split_at(1).0,
    ONES.split_at(16).0,
    ONES.split_at(4).0,
    ONES.split_at(6).0,
    ONES.split_at(8).0,
    ONES.split_at(12).0,
    ONES.split_at(20).0,
    ONES.split_at(24).0,
    ONES.split_at(32).0,
    &ONES,
    &[],
];

/// The position of the value that a field gets, in one of the lists above.
#[derive(Debug, Default)]
pub(super) struct Offer {
    index: Cell<usize>,
    count: Cell<usize>,
    retries: Cell<bool>,
    /// The name of the type that is made from the value.
    pub receiver: Cell<&'static str>,
}

impl Offer {
    /// Chooses one of `values`.
    pub fn next<T: Copy>(&self, values: &[T]) -> Option<T> {
        self.count.set(values.len());
        self.retries.set(false);
        values.get(self.index.get()).copied()
    }

    /// Moves on to the next value. After the last one the type is given up.
    pub fn reject(&self) {
        if self.index.get() + 1 < self.count.get() {
            self.index.set(self.index.get() + 1);
            self.retries.set(true);
        }
    }

    /// Returns `true` if the previous value was rejected and the next one has not been offered yet.
    pub fn retries(&self) -> bool {
        self.retries.get()
    }
}
