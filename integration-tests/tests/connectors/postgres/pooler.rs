//! A pooler that gives each transaction any server connection, as PgBouncer does in transaction mode: here, all clients
//! share one.

use super::{COUNT, Schema, assert_each_once, numbers};
use postgres::Config;
use postgres::config::Host;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread;
use tidegate::connectors::PostgresSink;

/// A client's first message if it prefers TLS. This pooler declines.
const TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// The connection to the server, with its answer to the first client's greeting.
type Server = Mutex<Option<(TcpStream, Vec<u8>)>>;

struct Pooler {
    address: String,
    server: Server,
    /// `true` once a client has named a statement, which another connection would not know.
    has_named: AtomicBool,
}

/// Reads a message: its type, its length and its content. The first message of a client has no type.
fn read_message(from: &mut TcpStream, has_type: bool) -> io::Result<Vec<u8>> {
    let mut message = vec![0; 4 + usize::from(has_type)];
    from.read_exact(&mut message)?;
    let length = message[message.len() - 4..].try_into().expect("4 bytes");
    let rest = u32::from_be_bytes(length) as usize - 4;
    let begin = message.len();
    message.resize(begin + rest, 0);
    from.read_exact(&mut message[begin..])?;
    Ok(message)
}

/// Returns the messages of the server up to the one that says that it is ready. Its last byte tells if a transaction is
/// open.
fn answer(server: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut all = Vec::new();
    loop {
        let message = read_message(server, true)?;
        all.extend_from_slice(&message);
        if message[0] == b'Z' {
            return Ok(all);
        }
    }
}

impl Pooler {
    fn start(url: &str) -> (Arc<Self>, String) {
        let config: Config = url.parse().expect("a URL");
        let Some(Host::Tcp(host)) = config.get_hosts().first() else {
            panic!("{url} names no host");
        };
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let port = listener.local_addr().expect("it listens").port();
        let pooler = Arc::new(Pooler {
            address: format!("{host}:{}", config.get_ports().first().unwrap_or(&5432)),
            server: Mutex::default(),
            has_named: AtomicBool::new(false),
        });
        let (served, user) = (pooler.clone(), config.get_user().unwrap_or("postgres"));
        let database = config.get_dbname().unwrap_or(user);
        let pooled = format!("postgres://{user}@127.0.0.1:{port}/{database}");
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let served = served.clone();
                // A client that goes away ends its thread with an error.
                thread::spawn(move || served.serve(client));
            }
        });
        (pooler, pooled)
    }

    fn serve(&self, mut client: TcpStream) -> io::Result<()> {
        let mut greeting = read_message(&mut client, false)?;
        if greeting == TLS_REQUEST {
            client.write_all(b"N")?;
            greeting = read_message(&mut client, false)?;
        }
        {
            let mut server = self.server.lock().expect("no thread panics");
            if server.is_none() {
                let mut stream = TcpStream::connect(&self.address)?;
                stream.write_all(&greeting)?;
                let answer = answer(&mut stream)?;
                *server = Some((stream, answer));
            }
            client.write_all(&server.as_ref().expect("it is connected").1)?;
        }
        loop {
            let mut message = read_message(&mut client, true)?;
            if message[0] == b'X' {
                return Ok(());
            }
            let mut server = self.server.lock().expect("no thread panics");
            let server = &mut server.as_mut().expect("it is connected").0;
            // Until the end of its transaction, the client keeps the server.
            while !self.forward(&message, &mut client, server)? {
                message = match read_message(&mut client, true) {
                    Ok(message) if message[0] != b'X' => message,
                    _ => {
                        server.write_all(b"Q\0\0\0\x0dROLLBACK\0")?;
                        return answer(server).map(drop);
                    }
                };
            }
        }
    }

    /// Forwards a message, and the answer if there is one. Returns `true` if no transaction is open then.
    fn forward(
        &self,
        message: &[u8],
        client: &mut TcpStream,
        server: &mut TcpStream,
    ) -> io::Result<bool> {
        if message[0] == b'P' && message[5] != 0 {
            self.has_named.store(true, SeqCst);
        }
        server.write_all(message)?;
        if !matches!(message[0], b'Q' | b'S') {
            return Ok(false);
        }
        let answer = answer(server)?;
        client.write_all(&answer)?;
        Ok(answer.last() == Some(&b'I'))
    }
}

#[test]
fn subtasks_may_share_a_connection_to_the_server() {
    let Some(schema) = Schema::new("pooler") else {
        return;
    };
    let table = schema.table("numbers", "n bigint, text text");
    let (pooler, url) = Pooler::start(&schema.url);
    let sink = PostgresSink::table(&table).url(&url);
    let (env, _folder) = numbers(sink, COUNT as f64, 2);
    env.execute("pooler").expect("comes to a good end");
    assert_each_once(&schema, &table);
    assert!(!pooler.has_named.load(SeqCst), "a statement has a name");
    let mut client = postgres::Client::connect(&url, postgres::NoTls).expect("connects");
    let left = client.simple_query(
        "SELECT current_setting('lock_timeout') || ' ' || count(*) FROM pg_class WHERE relpersistence = 't'",
    );
    let left = format!("{:?}", left.expect("it is right"));
    assert!(left.contains("0 0"), "{left}");
}
