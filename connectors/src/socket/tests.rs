//! Lines over connections that end, break and are made again.

use super::{Reconnect, SocketLines, SocketSink};
use crate::OnError;
use crate::kit::testing::{Reading, read_all, write_all};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::thread;
use std::time::{Duration, Instant};

fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

#[test]
fn lines_are_read_until_the_server_closes() {
    let (listener, address) = listen();
    let server = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        for piece in ["one\ntw", "o\r\n\n", "long line\n", "four"] {
            stream.write_all(piece.as_bytes()).unwrap();
        }
    });
    let source = SocketLines::connect(address).max_line_bytes(5).on_error(OnError::Skip);
    let got = read_all(&source, 2);
    server.join().unwrap();
    assert_eq!(got.fault, None);
    assert_eq!(got.values, ["one", "two", "", "four"]);
    assert_eq!(got.dead_letters, 1);
}

#[test]
fn carriage_returns_alone_end_lines_once_no_newline_can_come() {
    let again = Reconnect::After { pause: Duration::from_millis(1), attempts: 0 };
    for (reconnect, want) in
        [(Reconnect::Never, &["1", "", "2", "3"][..]), (again, &["1", "", "2"])]
    {
        let (listener, address) = listen();
        let server = thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            for piece in ["1", "\r\r2\r", "3"] {
                stream.write_all(piece.as_bytes()).unwrap();
            }
        });
        let got = read_all(&SocketLines::connect(address).reconnect(reconnect), 1);
        server.join().unwrap();
        assert_eq!(got.values, want);
    }
}

#[test]
fn an_instrument_that_sends_carriage_returns_alone_is_read_while_it_sends() {
    let (listener, address) = listen();
    let server = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        stream.write_all(b"1\r2\r").unwrap();
        // The reader answers by closing the connection.
        let mut sent = 2;
        while stream.write_all(b"3\r").is_ok() {
            sent += 1;
            thread::park_timeout(Duration::from_millis(50));
        }
        sent
    });
    let source = SocketLines::connect(address);
    let mut reading = Reading::open(&source, 0, 1).unwrap();
    reading.until(|records| records.len() > 5).unwrap();
    let lines: Vec<_> = reading.take_records().into_iter().map(|(_, line)| line).collect();
    assert_eq!(lines[..4], ["1", "2", "3", "3"]);
    drop(reading);
    assert!(server.join().unwrap() >= lines.len());
}

#[test]
fn carriage_returns_are_data_if_a_newline_follows() {
    let (listener, address) = listen();
    let server = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        stream.write_all(b"10%\r20%\r").unwrap();
        thread::park_timeout(Duration::from_millis(100));
        stream.write_all(b"100%\nnext\rone\n").unwrap();
    });
    let got = read_all(&SocketLines::connect(address), 1);
    server.join().unwrap();
    assert_eq!(got.values, ["10%\r20%\r100%", "next\rone"]);
}

#[test]
fn a_line_that_is_not_utf8_is_skipped_or_fails_the_job() {
    let serve = || {
        let (listener, address) = listen();
        let server = thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            stream.write_all(b"one\nbro\xffken\ntwo\n").unwrap();
        });
        (server, SocketLines::connect(address))
    };
    let (server, source) = serve();
    let got = read_all(&source.on_error(OnError::Skip), 1);
    server.join().unwrap();
    assert_eq!((got.fault, got.dead_letters), (None, 1));
    assert_eq!(got.values, ["one", "two"]);
    let (server, source) = serve();
    let got = read_all(&source, 1);
    server.join().unwrap();
    let error = got.fault.expect("a line that is not UTF-8 fails the job").to_string();
    assert!(error.contains("it is not UTF-8 text"), "{error}");
    assert_eq!(got.values, ["one"]);
}

#[test]
fn a_line_without_end_takes_bounded_memory() {
    let (listener, address) = listen();
    let server = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        for _ in 0..300 {
            stream.write_all(&[b'x'; 10_000]).unwrap();
        }
        stream.write_all(b"\nok\n").unwrap();
    });
    let got = read_all(&SocketLines::connect(address).on_error(OnError::Skip), 1);
    server.join().unwrap();
    assert_eq!((got.values, got.dead_letters), (vec!["ok".to_owned()], 1));
}

#[test]
fn a_source_reconnects_as_its_policy_says() {
    let (listener, address) = listen();
    let server = thread::spawn(move || {
        for n in 0..3 {
            let (mut stream, _) = listener.accept().unwrap();
            writeln!(stream, "{n}").unwrap();
        }
    });
    let again = Reconnect::After { pause: Duration::from_millis(1), attempts: 2 };
    let source = SocketLines::connect(&address).reconnect(again);
    let got = read_all(&source, 1);
    server.join().unwrap();
    assert_eq!(got.values, ["0", "1", "2"]);
    let error = got.fault.expect("the server is gone").to_string();
    assert!(error.starts_with(&format!("no lines from {address}: ")), "{error}");
}

#[test]
fn a_line_that_is_cut_off_is_dropped_before_the_next_connection() {
    let (listener, address) = listen();
    let server = thread::spawn(move || {
        for n in 0..2 {
            let (mut stream, _) = listener.accept().unwrap();
            write!(stream, "{n}\nhal").unwrap();
        }
    });
    let again = Reconnect::After { pause: Duration::from_millis(1), attempts: 1 };
    let got = read_all(&SocketLines::connect(address).reconnect(again), 1);
    server.join().unwrap();
    assert_eq!(got.values, ["0", "1"]);
}

#[test]
fn a_reader_that_is_dropped_ends_its_connection() {
    let (listener, address) = listen();
    let server = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        stream.write_all(b"one\n").unwrap();
        stream.read(&mut [0]).unwrap_or(0)
    });
    let source = SocketLines::connect(address);
    let mut reading = Reading::open(&source, 0, 1).unwrap();
    reading.until(|records| records.len() == 1).unwrap();
    let began = Instant::now();
    drop(reading);
    assert_eq!(server.join().unwrap(), 0);
    assert!(began.elapsed() < Duration::from_secs(5));
}

#[test]
fn an_invalid_address_is_reported() {
    let error = read_all(&SocketLines::connect("localhost"), 1).fault.unwrap().to_string();
    assert_eq!(error, "invalid address 'localhost'; use host:port");
}

#[test]
fn records_are_sent_as_lines() {
    let (listener, address) = listen();
    let server = thread::spawn(move || {
        let mut text = String::new();
        listener.accept().unwrap().0.read_to_string(&mut text).unwrap();
        text
    });
    write_all(&SocketSink::connect(address), 1, 0..3).unwrap();
    assert_eq!(server.join().unwrap(), "0\n1\n2\n");
    let (listener, address) = listen();
    drop(listener);
    let error = write_all(&SocketSink::connect(&address), 1, 0..3).unwrap_err().to_string();
    assert!(error.starts_with(&format!("can't send to {address}: ")), "{error}");
}
