//! The schema registry of these tests, and a way to it that can be closed.

use integration_tests::kafka::broker;
use integration_tests::processes::root;
use integration_tests::servers::schema_registry;
use integration_tests::until;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use std::{io, thread};
use tidegate::connectors::format::{Avro, Encoder, FormatContext, SchemaRegistry, Subject};

const PATH: &str = "/apis/ccompat/v6";

pub fn script() -> Command {
    Command::new(root().join(".ci/formats"))
}

/// Returns the addresses of the broker and the registry.
pub fn servers() -> Option<(&'static str, &'static str)> {
    Some((broker()?, registry()?))
}

/// Returns the URL of the registry, as soon as it answers; `None` if this machine has none.
pub fn registry() -> Option<&'static str> {
    static URL: OnceLock<Option<String>> = OnceLock::new();
    let start = || {
        let url = format!("http://{}{PATH}", schema_registry()?);
        until("the registry answers", || {
            thread::park_timeout(Duration::from_millis(200));
            // The first registration is slow, and may time out on a busy machine.
            Avro::<i64>::new(&SchemaRegistry::new(&url))
                .register(r#""long""#)
                .subject(Subject::Named("first".to_owned()))
                .begin(&FormatContext::default())
                .is_ok()
        });
        Some(url)
    };
    URL.get_or_init(start).as_deref()
}

/// A proxy in front of the registry.
pub struct Gate {
    pub url: String,
    /// The connections of clients; `None` while the gate is closed.
    connections: Arc<Mutex<Option<Vec<TcpStream>>>>,
}

impl Gate {
    pub fn to(url: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let connections = Arc::new(Mutex::new(Some(Vec::new())));
        let gate = Gate {
            url: format!("http://{}{PATH}", listener.local_addr().expect("it has one")),
            connections: connections.clone(),
        };
        thread::spawn(move || -> io::Result<()> {
            loop {
                let (client, _) = listener.accept()?;
                if let Some(open) = &mut *connections.lock().expect("no panic") {
                    let server = TcpStream::connect(
                        url.trim_start_matches("http://").trim_end_matches(PATH),
                    )?;
                    for (mut from, mut to) in
                        [(client.try_clone()?, server.try_clone()?), (server, client.try_clone()?)]
                    {
                        thread::spawn(move || io::copy(&mut from, &mut to));
                    }
                    open.push(client);
                }
            }
        });
        gate
    }

    pub fn set_open(&self, is_open: bool) {
        let before = std::mem::replace(
            &mut *self.connections.lock().expect("no panic"),
            is_open.then(Vec::new),
        );
        before.into_iter().flatten().for_each(|client| drop(client.shutdown(Shutdown::Both)));
    }
}
