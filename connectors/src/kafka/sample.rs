//! Messages as the dashboard shows them.

use tidegate_engine::observe::{RecordTap, text_of_bytes};

/// Shows the key and the value of a message.
#[cold]
pub(super) fn show_message(
    tap: &RecordTap,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    origin: Option<String>,
) {
    let key = key.map(|key| format!("key {}: ", text_of_bytes(key))).unwrap_or_default();
    let value = value.map_or_else(|| "(tombstone)".to_owned(), text_of_bytes);
    tap.show((key + &value).as_bytes(), origin);
}
