//! Finds the messages in a `.proto` file. A record names its type by the indexes of nested messages.

use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};

/// The deepest nesting of messages, and their highest number.
const MAX_DEPTH: usize = 32;
const MAX_MESSAGES: usize = 10_000;
const MAX_NAME_BYTES: usize = 1024;

/// The indexes and the full name of each message of a file.
pub(super) type MessageNames = Vec<(Vec<i64>, String)>;

/// Splits a file into names and single characters, without comments and strings.
fn tokens(mut rest: &str) -> impl Iterator<Item = &str> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '.';
    std::iter::from_fn(move || {
        loop {
            rest = rest.trim_start();
            let first = rest.chars().next()?;
            if rest.starts_with("//") {
                rest = rest.split_once('\n')?.1;
            } else if let Some(comment) = rest.strip_prefix("/*") {
                rest = comment.split_once("*/")?.1;
            } else if first == '"' || first == '\'' {
                let mut is_escaped = false;
                let is_end = |c| {
                    let is_end = c == first && !is_escaped;
                    is_escaped = c == '\\' && !is_escaped;
                    is_end
                };
                rest = rest[1..].split_once(is_end)?.1;
            } else {
                let length = rest
                    .find(|c| !is_name(c))
                    .unwrap_or(rest.len())
                    .max(first.len_utf8());
                let token;
                (token, rest) = rest.split_at(length);
                return Some(token);
            }
        }
    })
}

/// Returns messages as text, without their fields.
fn outline(messages: &[DescriptorProto]) -> String {
    let message = |message: &DescriptorProto| {
        format!(
            "message {} {{{}}}",
            message.name(),
            outline(&message.nested_type)
        )
    };
    messages.iter().map(message).collect()
}

pub(super) fn find_messages(file: &str) -> Result<MessageNames, String> {
    // Python's client registers a descriptor as Base64, and some registries return that unchanged.
    if let Ok(bytes) = BASE64_STANDARD.decode(file)
        && let Ok(file) = FileDescriptorProto::decode(&bytes[..])
    {
        return find_messages(&format!(
            "package {}; {}",
            file.package(),
            outline(&file.message_type)
        ));
    }
    let (mut package, mut messages) = ("", MessageNames::new());
    // The open messages with their index, the index of the next one, and the number of other open braces.
    let (mut open, mut next, mut braces) = (Vec::<(i64, &str)>::new(), 0, 0);
    let mut before = ["", ""];
    for token in tokens(file) {
        match (before, token) {
            (["package", name], ";") if open.is_empty() && braces == 0 => package = name,
            (["message", name], "{") if braces == 0 => {
                open.push((std::mem::take(&mut next), name));
                let (indexes, names): (Vec<_>, Vec<_>) = open.iter().copied().unzip();
                messages.push((indexes, names.join(".")));
            }
            (_, "{") => braces += 1,
            (_, "}") if braces > 0 => braces -= 1,
            (_, "}") => next = open.pop().map_or(next, |(index, _)| index + 1),
            _ => {}
        }
        let name_bytes = package.len() + messages.last().map_or(0, |(_, name)| name.len());
        if open.len() > MAX_DEPTH || messages.len() > MAX_MESSAGES || name_bytes > MAX_NAME_BYTES {
            return Err(format!(
                "has more than {MAX_MESSAGES} messages, {MAX_DEPTH} levels, or {MAX_NAME_BYTES} bytes in a name"
            ));
        }
        before = [before[1], token];
    }
    for (_, name) in messages.iter_mut().filter(|_| !package.is_empty()) {
        *name = format!("{package}.{name}");
    }
    Ok(messages)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_strings_and_other_blocks_are_not_messages() {
        let file = r#"package shop.v1; // message No {
            enum Kind { A = 0; } /* message No { */ option (x) = "\" message No {";
            message Order { string message = 1; oneof payment { int32 é = 2; } message Line {} message Note {} }
            message Refund{}"#;
        let expected = [
            (vec![0], "Order"),
            (vec![0, 0], "Order.Line"),
            (vec![0, 1], "Order.Note"),
            (vec![1], "Refund"),
        ];
        assert_eq!(
            find_messages(file),
            Ok(expected
                .map(|(indexes, name)| (indexes, format!("shop.v1.{name}")))
                .into())
        );
        assert!(find_messages(&"message A {".repeat(100)).is_err());
    }
}
