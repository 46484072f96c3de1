//! Tests against a server with prepared responses, for behaviour that the real registry of the integration tests lacks.

use super::*;
use crate::format::{Avro, Decoded, Decoder, Encoder, FormatContext, Message};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::time::Instant;

/// Starts a server that answers the head of each request with a status and content. Returns its URL.
pub(in crate::format) fn serve(
    mut answer: impl FnMut(&str) -> (u16, Value) + Send + 'static,
) -> String {
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", server.local_addr().unwrap());
    std::thread::spawn(move || {
        for connection in server.incoming().flatten() {
            let (mut input, mut head) = (BufReader::new(&connection), String::new());
            while input.read_line(&mut head).unwrap() > 2 {}
            let length =
                head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            input.take(length.unwrap_or(0)).read_to_string(&mut head).unwrap();
            let (status, content) = answer(&head);
            let _ = (&connection).write_all(
                format!("HTTP/1.1 {status} X\r\nconnection: close\r\n\r\n{content}").as_bytes(),
            );
        }
    });
    url
}

pub(in crate::format) fn long() -> (u16, Value) {
    (200, json!({ "id": 10, "schema": "\"long\"" }))
}

fn wait_for(registry: &SchemaRegistry, message: Message<'_>) -> String {
    let (mut format, began) = (Avro::<Value>::new(registry), Instant::now());
    loop {
        match format.decode(&message) {
            Decoded::Pending => {
                assert!(began.elapsed() < Duration::from_secs(25), "it still waits")
            }
            Decoded::Record(record) => return record.to_string(),
            Decoded::Failed(error) => return format!("failed: {error}"),
            other => return format!("{other:?}"),
        }
        std::thread::park_timeout(Duration::from_millis(1));
    }
}

fn decode(registry: &SchemaRegistry, id: u8) -> String {
    wait_for(registry, Message::new(&[0, 0, 0, 0, id, 2]))
}

#[test]
fn a_lagging_instance_is_retried_and_a_known_id_is_never_requested_again() {
    let mut answers = vec![long(), (404, json!({}))];
    let lagging = serve(move |_| answers.pop().unwrap_or((401, json!({}))));
    let registry = SchemaRegistry::new(format!("{},{lagging}/", serve(|_| (503, json!({})))));
    assert_eq!([decode(&registry, 1), decode(&registry, 1)], ["1", "1"]);
}

#[test]
fn only_the_first_of_many_unknown_ids_is_retried() {
    let (sender, requests) = std::sync::mpsc::channel();
    let url = serve(move |head| (404, json!({ "sent": sender.send(head.to_owned()).is_ok() })));
    let registry = SchemaRegistry::new(url).unknown_id_timeout(Duration::from_millis(100));
    for id in [1, 2, 3, 3] {
        assert!(decode(&registry, id).contains(&format!("Invalid(\"schema {id} not found")));
    }
    assert_eq!(requests.try_iter().count(), 4);
}

#[test]
fn faults_of_the_registry_fail_the_job_and_show_no_password() {
    let mut version = 0;
    let endless = move |_: &str| {
        version += 1;
        (
            200,
            json!({ "schema": "\"long\"", "references": [{ "subject": "s", "version": version }] }),
        )
    };
    for (url, expected) in [
        (serve(|_| (401, json!({}))), ".basic_auth(..)"),
        (serve(|_| (404, Value::Null)), "status 404 Not Found without JSON"),
        (serve(|_| (200, json!("a".repeat(5 << 20)))), "more than 4 MB"),
        (serve(endless), "32 levels"),
        ("ftp://127.0.0.1".to_owned(), "invalid URL"),
    ] {
        let error = decode(
            &SchemaRegistry::new(url.replace("://", "://ann:hunter2@"))
                .outage_timeout(Duration::ZERO),
            1,
        );
        assert!(
            error.starts_with("failed") && error.contains(expected) && !error.contains("hunter2"),
            "{error}"
        );
    }
}

#[test]
fn references_may_be_circular() {
    let url = serve(|head| {
        let (name, other) = if head.contains("/subjects/a%2FB/") { ("B", "A") } else { ("A", "B") };
        let schema = json!({ "type": "record", "name": name, "namespace": "a", "fields": [{ "name": other, "type": [other, "null"] }] });
        (
            200,
            json!({ "schema": schema.to_string(), "references": [{ "subject": format!("a/{other}"), "version": 1 }] }),
        )
    });
    assert_eq!(
        wait_for(&SchemaRegistry::new(url), Message::new(&[0, 0, 0, 0, 1, 0, 2])),
        r#"{"B":{"A":null}}"#
    );
}

fn expecting(words: [&'static str; 2]) -> SchemaRegistry {
    SchemaRegistry::new(serve(move |head| {
        if words.iter().all(|word| head.contains(word)) { long() } else { (401, json!({})) }
    }))
}

#[test]
fn ids_may_have_eight_bytes() {
    let registry = expecting(["/ids/258 ", "Basic YTpi"]).basic_auth("a", "b").id_bytes(8);
    assert_eq!(wait_for(&registry, Message::new(&[0, 0, 0, 0, 0, 0, 0, 1, 2, 4])), "2");
}

#[cfg(feature = "kafka")]
#[test]
fn a_guid_may_be_in_a_header() {
    use crate::kafka::source::Fetched;
    use rdkafka::message::{Header, OwnedHeaders, OwnedMessage};
    let registry =
        expecting(["/guids/01010101-0101-0101-0101-010101010101 ", "Bearer t"]).bearer_token("t");
    let headers =
        OwnedHeaders::new().insert(Header { key: "__value_schema_id", value: Some(&[1; 17]) });
    let message = OwnedMessage::new(None, None, String::new(), 0.into(), 0, 0, Some(headers));
    assert_eq!(
        wait_for(
            &registry,
            Message { bytes: &[0], topic: "", fetched: Some(Fetched::Stray(&message)) }
        ),
        "0"
    );
}

#[test]
fn an_incompatible_schema_is_one_line() {
    let registry =
        SchemaRegistry::new(serve(|_| (409, json!({ "message": "incompatible\nat line 1" }))));
    let format = Avro::<u8>::new(&registry).register("\"int\"").subject(Subject::TopicRecord);
    let error =
        format.begin(&FormatContext { topic: Some("t"), is_key: false }).unwrap_err().to_string();
    assert!(error.contains("'t-int'") && error.ends_with("answers 409: incompatible"), "{error}");
}
