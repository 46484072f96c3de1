//! An HTTP proxy in front of a real server, which lets a test decide the fate of each request.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

pub enum Fate {
    Pass,
    /// The server doesn't see the request. The client gets this status and body.
    Answer(u16, String),
    /// The server does the work, and the client gets a server error.
    LoseAnswer,
    /// The JSON object of the answer gets these members, too.
    Extend(String),
    /// The client gets these bytes, with the status line and the headers.
    Raw(Vec<u8>),
}

/// Starts a proxy for a port, and returns its own. `decide` gets each request as text, and may block.
pub fn start(server: u16, decide: impl Fn(&str) -> Fate + Send + Sync + 'static) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let port = listener.local_addr().expect("it is bound").port();
    let decide = Arc::new(decide);

    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let decide = decide.clone();
            thread::spawn(move || serve(client, server, &*decide));
        }
    });
    port
}

fn serve(mut client: TcpStream, server: u16, decide: &dyn Fn(&str) -> Fate) -> io::Result<()> {
    let request = read_request(&client)?;
    let forward = || {
        let mut server = TcpStream::connect(("127.0.0.1", server))?;
        let mut answer = Vec::new();
        server.write_all(&request)?;
        server.read_to_end(&mut answer).map(|_| answer)
    };

    let (status, body) = match decide(&String::from_utf8_lossy(&request[..request.len().min(4096)]))
    {
        Fate::Pass => return client.write_all(&announce_close(forward()?)),
        Fate::Raw(answer) => return client.write_all(&announce_close(answer)),
        Fate::Answer(status, body) => (status, body),
        Fate::LoseAnswer => forward().map(|_| (504, String::new()))?,
        Fate::Extend(members) => {
            let answer = String::from_utf8_lossy(&forward()?).into_owned();
            let (head, rest) = answer.split_once('{').expect("an object");
            (head[9..12].parse().expect("a status"), format!("{{{members},{rest}"))
        }
    };
    write!(
        client,
        "HTTP/1.0 {status} Made up\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

/// Without this header, a client may send its next request on the connection before it sees that close.
fn announce_close(mut answer: Vec<u8>) -> Vec<u8> {
    if let Some(end) = answer.iter().position(|byte| *byte == b'\n') {
        answer.splice(end + 1..end + 1, *b"Connection: close\r\n");
    }
    answer
}

/// Returns a request in HTTP 1.0, whose answer ends with its connection.
fn read_request(client: &TcpStream) -> io::Result<Vec<u8>> {
    let mut input = BufReader::new(client);
    let mut head = String::new();
    while input.read_line(&mut head)? > 2 {}
    let length = head
        .to_lowercase()
        .lines()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());

    let mut request =
        head.replacen("HTTP/1.1", "HTTP/1.0", 1).replace("keep-alive", "close").into_bytes();
    input.take(length.unwrap_or(0)).read_to_end(&mut request)?;
    Ok(request)
}
