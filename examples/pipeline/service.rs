//! A service that charges payments over HTTP. It is slow, some calls fail, and it pauses for some seconds.

use super::{Invoice, Receipt};
use anyhow::{Context, Result, ensure};
use std::collections::HashSet;
use std::future::pending;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, sleep_until};

/// Time from the first call until the service pauses.
const TIME_UNTIL_PAUSE: Duration = Duration::from_secs(3);
/// Maximum size of a message's body.
const MAX_BODY_BYTES: usize = 64 * 1024;

/// Charges an invoice, with one call of the service.
pub async fn charge(service: SocketAddr, invoice: Invoice) -> Result<Receipt> {
    let body = serde_json::to_string(&invoice)?;
    let mut stream = BufReader::new(TcpStream::connect(service).await?);
    let request = format!(
        "POST /payments HTTP/1.1\r\nHost: {service}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).await?;
    let (status, body) = read_message(&mut stream).await?;
    let status = status.trim_start_matches("HTTP/1.1 ");
    ensure!(status.starts_with("200"), "{status}");
    serde_json::from_slice(&body).context("could not read the service's response as a receipt")
}

/// Reads a request or a response. Returns its first line and its body.
async fn read_message(stream: &mut BufReader<TcpStream>) -> io::Result<(String, Vec<u8>)> {
    let mut first = String::new();
    stream.read_line(&mut first).await?;
    let mut length = 0;
    loop {
        let mut line = String::new();
        stream.read_line(&mut line).await?;
        match line.trim_end().split_once(": ") {
            Some((name, value)) if name.eq_ignore_ascii_case("content-length") => {
                length = value.parse().map_err(io::Error::other)?;
            }
            Some(_) => {}
            None => break,
        }
    }
    let mut body = vec![0; MAX_BODY_BYTES.min(length)];
    stream.read_exact(&mut body).await?;
    Ok((first.trim_end().to_owned(), body))
}

/// The state of the service.
struct Service {
    /// Payments that were rejected once.
    refused: Mutex<HashSet<u64>>,
    /// Start and end of the pause.
    silence: (Instant, Instant),
}

/// Starts the service on a free port, and returns its address. It ends with the program.
pub fn start_service(stall: u64) -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").context("could not start the service")?;
    listener.set_nonblocking(true)?;
    let address = listener.local_addr()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    thread::spawn(move || runtime.block_on(serve(listener, Duration::from_secs(stall))));
    Ok(address)
}

async fn serve(listener: TcpListener, stall: Duration) -> io::Result<()> {
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let mut call = listener.accept().await;
    let silence = Instant::now() + TIME_UNTIL_PAUSE;
    let service =
        Arc::new(Service { refused: Mutex::default(), silence: (silence, silence + stall) });
    loop {
        // An error here means that a client has gone, so the service keeps running.
        if let Ok((stream, _)) = call {
            let service = service.clone();
            tokio::spawn(async move { service.answer(BufReader::new(stream)).await });
        }
        call = listener.accept().await;
    }
}

impl Service {
    async fn answer(&self, mut stream: BufReader<TcpStream>) -> io::Result<()> {
        let (_, body) = read_message(&mut stream).await?;
        let invoice: Invoice = serde_json::from_slice(&body)?;
        let (from, to) = self.silence;
        if (from..to).contains(&Instant::now()) {
            sleep_until(to).await;
        }
        let (status, body) = self.charge(invoice).await?;
        let length = body.len();
        let answer = format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\n\r\n{body}");
        stream.write_all(answer.as_bytes()).await?;
        stream.shutdown().await
    }

    /// Charges or rejects a payment, depending only on its number.
    async fn charge(&self, invoice: Invoice) -> io::Result<(&'static str, String)> {
        let id = invoice.payment.id;
        sleep(Duration::from_millis(20 + id * 13 % 40)).await;
        if id % 400 == 77 {
            // Never answers.
            pending::<()>().await;
        }
        if id % 100 == 13 {
            return Ok(("500 Internal Server Error", String::new()));
        }
        let is_new = || {
            let refused = self.refused.lock();
            refused.unwrap_or_else(PoisonError::into_inner).insert(id)
        };
        if id % 20 == 4 && is_new() {
            return Ok(("503 Service Unavailable", String::new()));
        }
        let receipt = Receipt {
            text: format!("invoice {}/{}", invoice.payment.customer, invoice.number),
            payment: invoice.payment,
        };
        Ok(("200 OK", serde_json::to_string(&receipt)?))
    }
}
