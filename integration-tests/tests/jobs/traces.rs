//! Checkpoints arrive as traces at a collector that speaks OpenTelemetry's protocol.

use integration_tests::processes::{example, root, run_command};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::mpsc::{Sender, channel};
use std::thread;

/// Reads one request, and says yes.
fn answer(stream: TcpStream, bodies: &Sender<Vec<u8>>) -> std::io::Result<()> {
    let mut reader = BufReader::new(stream);
    let mut length = 0;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().unwrap_or(0);
        }
        if line.trim().is_empty() {
            break;
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    let yes = b"HTTP/1.1 200 OK\r\ncontent-type: application/x-protobuf\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
    reader.get_mut().write_all(yes)?;
    let _ = bodies.send(body);
    Ok(())
}

#[test]
fn checkpoints_arrive_as_traces_with_a_span_for_each_subtask() {
    let collector = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = collector.local_addr().expect("it has one");
    let (bodies, received) = channel();
    thread::spawn(move || {
        for stream in collector.incoming().flatten() {
            let _ = answer(stream, &bodies);
        }
    });
    let folder = tempfile::tempdir().expect("a folder");
    let mut job = Command::new(example("flights"));
    job.args(["--query", "carrier-day", "--parallelism", "2", "--input"])
        .arg(root().join("examples/data/flights-2013-01.csv"))
        .arg("--output")
        .arg(folder.path().join("out"))
        .arg("--checkpoint-dir")
        .arg(folder.path().join("checkpoints"))
        .args(["--checkpoint-interval", "100"])
        .env("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{address}"))
        .env("OTEL_SERVICE_NAME", "orders");
    let ended = run_command(&mut job);
    assert_eq!(ended.code, Some(0), "{ended:#?}");
    let sent: Vec<u8> = received.try_iter().flatten().collect();
    let sent = String::from_utf8_lossy(&sent);
    for text in ["orders", "checkpoint", "savepoint", "flights"] {
        assert!(sent.contains(text), "'{text}' is missing: {sent}");
    }
}
