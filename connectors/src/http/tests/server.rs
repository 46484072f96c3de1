//! A local HTTP server whose answers a test chooses.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

/// A request as it arrived.
#[derive(Clone, Debug)]
pub struct Request {
    /// The method and the path.
    pub line: String,
    /// The headers, with names in lower case.
    pub headers: BTreeMap<String, String>,
    pub body: String,
}

impl Request {
    /// Returns the idempotency key.
    pub fn key(&self) -> &str {
        &self.headers["idempotency-key"]
    }
}

/// The server's reaction to a request.
pub enum Reply {
    /// Sends this text and waits for the next request.
    Text(String),
    /// Sends this text and closes the connection.
    Cut(String),
    /// Sends nothing as long as the test runs.
    Nothing,
}

/// Returns an answer with a status such as `503 Busy`, and headers that each end a line.
pub fn status(status: &str, headers: &str) -> Reply {
    Reply::Text(format!("HTTP/1.1 {status}\r\nContent-Length: 2\r\n{headers}\r\n{{}}"))
}

/// A server, and the requests that it has received.
pub struct Server {
    pub url: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Server {
    /// Starts a server. `reply` gets each request with the number of those before it.
    pub fn start(reply: impl Fn(&Request, usize) -> Reply + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let address = listener.local_addr().expect("it listens");
        let requests = Arc::<Mutex<Vec<Request>>>::default();
        let (reply, received) = (Arc::new(reply), requests.clone());
        thread::spawn(move || {
            for connection in listener.incoming().flatten() {
                let (reply, received) = (reply.clone(), received.clone());
                thread::spawn(move || serve(connection, &*reply, &received));
            }
        });
        Server { url: format!("http://{address}/orders"), requests }
    }

    /// Returns the requests so far.
    pub fn requests(&self) -> Vec<Request> {
        lock(&self.requests).clone()
    }
}

/// Starts a server that answers 413 to the head of each request with a large body, and disconnects. Returns its URL.
pub fn refusing_large_bodies() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let url = format!("http://{}", listener.local_addr().expect("it listens"));

    thread::spawn(move || {
        for mut connection in listener.incoming().flatten() {
            let head = BufReader::new(&connection)
                .lines()
                .map_while(Result::ok)
                .take_while(|line| !line.is_empty());
            let length: u64 = head
                .filter_map(|line| line.strip_prefix("content-length: ")?.parse::<u64>().ok())
                .sum();
            if length > 1 << 20 {
                let _ =
                    connection.write_all(b"HTTP/1.1 413 Too Large\r\nConnection: close\r\n\r\n");
            }
        }
    });
    url
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Reads a request; `None` at the end of the connection.
fn read(from: &mut BufReader<TcpStream>) -> Option<Request> {
    let mut lines = Vec::new();
    loop {
        let mut line = String::new();
        if from.read_line(&mut line).ok()? == 0 {
            return None;
        }
        let line = line.trim_end();
        if line.is_empty() {
            break;
        }
        lines.push(line.to_owned());
    }
    let headers = lines.split_off(1).into_iter().filter_map(|line| {
        let (name, value) = line.split_once(": ")?;
        Some((name.to_lowercase(), value.to_owned()))
    });
    let headers: BTreeMap<_, _> = headers.collect();
    let length = headers.get("content-length")?.parse().ok()?;
    let mut body = vec![0; length];
    from.read_exact(&mut body).ok()?;
    Some(Request {
        line: lines.pop()?.trim_end_matches(" HTTP/1.1").to_owned(),
        headers,
        body: String::from_utf8(body).ok()?,
    })
}

fn serve(
    connection: TcpStream,
    reply: &dyn Fn(&Request, usize) -> Reply,
    received: &Mutex<Vec<Request>>,
) {
    let Ok(mut answers) = connection.try_clone() else {
        return;
    };
    let mut requests = BufReader::new(connection);
    while let Some(request) = read(&mut requests) {
        let before = {
            let mut received = lock(received);
            received.push(request.clone());
            received.len() - 1
        };
        let sent = match reply(&request, before) {
            Reply::Text(text) => answers.write_all(text.as_bytes()),
            Reply::Cut(text) => {
                let _ = answers.write_all(text.as_bytes());
                return;
            }
            Reply::Nothing => Ok(()),
        };
        if sent.is_err() {
            return;
        }
    }
}
