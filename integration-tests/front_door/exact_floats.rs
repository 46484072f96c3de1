//! A test that `new_project.rs` copies into a new crate, whose dependencies lack the features of this workspace.

use tidegate::connectors::files::{Format, JsonLines};

#[test]
fn json_floats_keep_their_last_digit() {
    let mut lines = JsonLines::<f64>::default();
    for float in (1..10_000).map(|number| f64::from(number).sqrt() * 10.0) {
        assert_eq!(lines.decode(float.to_string().as_bytes()), Ok(Some(float)));
    }
}
