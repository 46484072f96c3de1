//! The sink and the client against a real server that misbehaves. A manual clock lets hours pass at once.

mod server;

use super::{HttpAnswer, HttpClient, HttpSink, HttpWriter};
use crate::kit::dead_letters::{DeadLetters, OnError};
use crate::kit::testing::{Attempt, Writing, recover};
use server::{Reply, Request, Server, status};
use std::time::Duration;
use tidegate_engine::clock::Clock;
use tidegate_engine::error::{Error, ErrorKind, Result};
use tidegate_engine::sink::{Sink, SinkWriter};
use tidegate_engine::time::Timestamp;
use tokio::runtime::Runtime;

/// Returns a client that may reach the server of a test.
fn client(server: &Server) -> HttpClient<u64> {
    HttpClient::json(&server.url).allow_local(true)
}

/// Writes records with one subtask and ends the input. Returns the time that passed on its clock.
fn write(sink: &HttpSink<u64>, records: impl IntoIterator<Item = u64>) -> Result<Duration> {
    // In a job, the subtask's arbiter is a tokio runtime.
    let runtime = Runtime::new().unwrap();
    let _entered = runtime.enter();
    sink.check()?;
    let clock = Clock::manual(Timestamp(0));
    let attempt =
        Attempt { begun: recover(sink, None)?, clock: Some(clock.clone()), ..Attempt::first() };
    let mut writing: Writing<HttpWriter<u64>> = Writing::begin(sink, 0, 1, &attempt)?;
    for record in records {
        writing.run_until(|writer| writer.has_room())?;
        writing.writer.write(Timestamp(5), record)?;
    }
    writing.writer.close()?;
    writing.run_until(|writer| writer.closed())?;
    Ok(Duration::from_millis(clock.now().0 as u64))
}

fn error(result: Result<Duration>) -> String {
    result.unwrap_err().to_string()
}

/// Returns the requests' bodies, sorted.
fn bodies(requests: &[Request]) -> Vec<u64> {
    let mut bodies: Vec<u64> = requests.iter().map(|r| r.body.parse().unwrap()).collect();
    bodies.sort_unstable();
    bodies
}

#[test]
fn each_record_arrives_as_json_with_a_key_of_its_own() {
    let server = Server::start(|_, _| status("201 Created", ""));
    let client = client(&server).method("PUT").bearer_token("secret").header("X-Shop", "berlin");
    write(&HttpSink::new(client), [7, 8, 7]).unwrap();
    let requests = server.requests();
    assert_eq!(bodies(&requests), [7, 7, 8]);
    let mut keys: Vec<&str> = requests.iter().map(Request::key).collect();
    keys.sort_unstable();
    keys.dedup();
    assert_eq!(keys.len(), 3, "equal records are different ones");
    let Request { line, headers, .. } = &requests[0];
    assert_eq!(line, "PUT /orders");
    assert_eq!(headers["authorization"], "Bearer secret");
    assert_eq!(headers["x-shop"], "berlin");
    assert_eq!(headers["content-type"], "application/json");
}

#[test]
fn a_busy_service_gets_the_record_again_when_it_wants_it() {
    let server = Server::start(|_, before| match before {
        0 => status("503 Service Unavailable", ""),
        1 => status("429 Too Many Requests", "Retry-After: 7\r\n"),
        2 => status("408 Request Timeout", "Retry-After: 86400\r\n"),
        _ => status("200 OK", ""),
    });
    let took = write(&HttpSink::new(client(&server)), [1]).unwrap();
    let requests = server.requests();
    assert_eq!(requests.len(), 4);
    assert!(requests.iter().all(|r| r.key() == requests[0].key()));
    // A day is cut to a minute.
    let (least, most) = (Duration::from_secs(67), Duration::from_secs(68));
    assert!(least <= took && took <= most, "{took:?}");
}

#[test]
fn a_service_that_never_answers_makes_dead_letters() {
    let server = Server::start(|_, _| Reply::Nothing);
    let sink = HttpSink::new(client(&server));
    let message = error(write(&sink, [1]));
    let url = &server.url;
    let reason = format!("timeout: no answer within 5s from {url} (4 attempts)");
    assert!(message.contains(&reason), "{message}");
    assert!(message.contains(".on_error(OnError::Skip)"), "{message}");

    let folder = tempfile::tempdir().unwrap();
    let letters = folder.path().join("letters.jsonl");
    let took = write(&sink.on_error(DeadLetters::file(&letters)), [1, 2]).unwrap();
    // Both at once: four attempts, and three pauses of 100 to 400 ms.
    assert!((20..22).contains(&took.as_secs()), "{took:?}");
    let letters = std::fs::read_to_string(letters).unwrap();
    assert_eq!(letters.matches(&reason).count(), 2, "{letters}");
    assert!(letters.contains(r#""raw":"2""#), "{letters}");
}

#[test]
fn a_late_answer_is_ignored_and_the_next_one_counts() {
    let server = Server::start(|_, before| match before {
        0 => Reply::Nothing,
        _ => status("200 OK", ""),
    });
    let took = write(&HttpSink::new(client(&server)), [1]).unwrap();
    assert!(took >= Duration::from_secs(5), "{took:?}");
    assert_eq!(bodies(&server.requests()), [1, 1]);
}

#[test]
fn a_conflict_means_that_the_first_request_is_still_being_processed() {
    // The first request takes longer than the timeout of the sink.
    let server = Server::start(|_, before| match before {
        0 => Reply::Nothing,
        1 | 2 => status("409 Conflict", ""),
        _ => status("200 OK", ""),
    });
    let took = write(&HttpSink::new(client(&server)), [1]).unwrap();
    assert_eq!(bodies(&server.requests()), [1, 1, 1, 1]);
    assert!(took >= Duration::from_secs(9), "{took:?}");

    // Nothing was sent before, so the service rejects the record itself.
    let server = Server::start(|_, _| status("409 Conflict", ""));
    let message = error(write(&HttpSink::new(client(&server)), [1]));
    assert!(message.contains("answered 409 Conflict: \"{}\""), "{message}");
    assert_eq!(server.requests().len(), 1);
}

#[test]
fn a_client_knows_the_keys_that_it_has_sent() {
    let server = Server::start(|_, before| match before {
        0 => status("503 Busy", ""),
        _ => status("409 Conflict", ""),
    });
    let client = client(&server).key(|order| format!("order {order}"));
    let runtime = Runtime::new().unwrap();
    let is_transient = |order| {
        let answer = runtime.block_on(client.send(&order));
        answer.unwrap_err().is_transient()
    };
    assert_eq!([5, 5, 6].map(is_transient), [true, true, false]);
}

#[test]
fn an_answer_that_is_cut_off_is_none() {
    let server = Server::start(|_, before| match before {
        0 => Reply::Cut(String::new()),
        1 => Reply::Cut("HTTP/1.1 200 O".to_owned()),
        2 => Reply::Cut("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{".to_owned()),
        _ => status("200 OK", ""),
    });
    write(&HttpSink::new(client(&server)), [1]).unwrap();
    assert_eq!(server.requests().len(), 4);
}

#[test]
fn a_service_that_is_down_for_an_hour_holds_the_input_and_loses_nothing() {
    let clock = Clock::manual(Timestamp(0));
    let now = clock.clone();
    let server = Server::start(move |_, _| {
        if now.now() < Timestamp(3_600_000) {
            status("500 Internal Server Error", "")
        } else {
            status("200 OK", "")
        }
    });
    let sink = HttpSink::new(client(&server))
        .retries(u32::MAX)
        .pauses(Duration::from_secs(1), Duration::from_secs(120))
        .capacity(3);
    let runtime = Runtime::new().unwrap();
    let _entered = runtime.enter();
    let attempt = Attempt { clock: Some(clock.clone()), ..Attempt::first() };
    let mut writing: Writing<HttpWriter<u64>> = Writing::begin(&sink, 0, 1, &attempt).unwrap();
    for record in 0..3 {
        assert!(writing.writer.has_room());
        writing.writer.write(Timestamp(5), record).unwrap();
    }
    assert!(!writing.writer.has_room());
    writing.run_until(|writer| writer.has_room()).unwrap();
    assert!(clock.now() >= Timestamp(3_600_000));
    writing.writer.close().unwrap();
    writing.run_until(|writer| writer.closed()).unwrap();
    let requests = server.requests();
    let last = bodies(&requests[requests.len() - 3..]);
    assert_eq!(last, [0, 1, 2], "{} requests", requests.len());
}

#[test]
fn other_answers_are_final() {
    let sent_to = |reply: fn() -> Reply| {
        let server = Server::start(move |_, _| reply());
        let error = write(&HttpSink::new(client(&server)), [1]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::User, "a restart would not help");
        assert_eq!(server.requests().len(), 1, "{error}");
        error.to_string()
    };
    let bad =
        sent_to(|| Reply::Text("HTTP/1.1 422 No\r\nContent-Length: 6\r\n\r\nno id!".to_owned()));
    assert!(bad.contains("answered 422 Unprocessable Entity: \"no id!\""), "{bad}");
    let moved =
        sent_to(|| status("307 Moved", "Location: https://a:b@example.com/new?token=1\r\n"));
    assert!(moved.contains("a redirect to https://example.com/new, which"), "{moved}");
}

#[test]
fn an_endless_answer_is_read_up_to_a_limit() {
    let head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
    let chunk = format!("100000\r\n{}\r\n", "x".repeat(1 << 20));
    let server = Server::start(move |_, _| Reply::Text(format!("{head}{}", chunk.repeat(3))));
    write(&HttpSink::new(client(&server)), [1]).expect("the sink needs no answer");

    let runtime = Runtime::new().unwrap();
    let answer = runtime.block_on(client(&server).send(&1)).unwrap_err();
    let expected = "answered with more than 1048576 bytes; raise the limit";
    assert!(answer.to_string().contains(expected), "{answer}");
    assert!(!answer.is_transient());
}

#[test]
fn a_client_returns_the_answer() {
    let server = Server::start(|request, _| {
        assert_eq!(request.headers.get("idempotency-key").map(String::as_str), Some("order 5"));
        status("200 OK", "")
    });
    let client = client(&server).key(|order| format!("order {order}"));
    let answer = Runtime::new().unwrap().block_on(client.send(&5));
    let body = b"{}".to_vec();
    assert_eq!(answer, Ok(HttpAnswer { status: 200, body }));
}

#[test]
fn this_machine_is_refused_under_each_of_its_names() {
    let server = Server::start(|_, _| status("200 OK", ""));
    let port = server.url.replace("http://127.0.0.1:", "");
    for host in ["127.0.0.1", "2130706433", "0x7f.1", "[::ffff:127.0.0.1]", "0", "[::1]"] {
        let sink = HttpSink::<u64>::json(format!("http://{host}:{port}"));
        let message = sink.check().unwrap_err().to_string();
        assert!(message.contains("call .allow_local(true)"), "{host}: {message}");
    }
    // A name is only known once it is resolved for a connection.
    let sink = HttpSink::json(format!("http://localhost:{port}"));
    let message = error(write(&sink, [1]));
    assert!(message.contains("localhost is "), "{message}");
    assert!(message.contains("a loopback address; call .allow_local(true)"), "{message}");
    assert_eq!(server.requests().len(), 0);
}

#[test]
fn wrong_settings_are_found_before_the_job_starts() {
    let error = |client: HttpClient<u64>| -> String {
        let result: Result<(), Error> = HttpSink::new(client).check();
        result.unwrap_err().to_string()
    };
    let client = HttpClient::json;
    assert!(error(client("")).contains("invalid URL"));
    assert!(error(client("ftp://example.com")).contains("it begins with 'ftp'"));
    let url = "https://example.com";
    assert!(error(client(url).method("PO ST")).contains("invalid HTTP method 'PO ST'"));
    let secret = error(client(url).header("X-Token", "geheim\n"));
    assert!(secret.contains("'X-Token'") && !secret.contains("geheim"), "{secret}");
    let skipping = HttpSink::new(client(url)).on_error(OnError::Skip);
    assert_eq!(skipping.check(), Ok(()));
}

#[test]
fn a_refusal_that_comes_before_the_end_of_a_large_body_is_reported() {
    let client = HttpClient::json(server::refusing_large_bodies()).allow_local(true);
    let record = "x".repeat(8 << 20);
    let runtime = Runtime::new().unwrap();

    for _ in 0..20 {
        let error = runtime.block_on(client.send(&record)).unwrap_err();
        assert!(error.status() == Some(413) && !error.is_transient(), "{error}");
    }
}
