//! Requests whose response waits for a checkpoint, which may take any time.

use super::{CallError, JobManagers, decode, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;
use std::{io, thread};
use ureq::Body;
use ureq::http::{Method, Response};

/// The time between two checks whether the JobManager is still there.
const CHECK_INTERVAL: Duration = Duration::from_millis(if cfg!(test) { 10 } else { 5_000 });

impl JobManagers {
    /// Sends a POST request like [`JobManagers::post`], but waits for as long as the JobManager answers other requests.
    pub fn post_and_wait<A: Serialize, R: DeserializeOwned>(
        &self,
        path: &str,
        message: &A,
    ) -> Result<R, CallError> {
        let body = encode(message)?;
        decode(&mut self.send(|url| self.post_to(url, path, body.clone()))?)
    }

    fn post_to(&self, url: &str, path: &str, body: Vec<u8>) -> Result<Response<Body>, ureq::Error> {
        let agent = self.new_agent(None)?;
        let request = self.request(Method::POST, url, path).body(body)?;
        let request = agent.configure_request(request).timeout_per_read(None).build();

        let (sender, answered) = channel();
        let waiting = agent.clone();
        thread::Builder::new().spawn(move || drop(sender.send(waiting.run(request))))?;

        loop {
            match answered.recv_timeout(CHECK_INTERVAL) {
                Ok(answer) => return answer,
                // The connection to a machine that was lost may stay open for ever.
                Err(RecvTimeoutError::Timeout) => {
                    agent.run(self.request(Method::GET, url, "/config").body(())?)?;
                }
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(io::Error::other("the request was given up").into());
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader, Write};
    use std::net::{TcpListener, TcpStream};

    /// Accepts requests until one has this method.
    fn accept(listener: &TcpListener, method: &str) -> TcpStream {
        loop {
            let (connection, _) = listener.accept().unwrap();
            let lines = BufReader::new(&connection).lines().map(Result::unwrap);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            if head[0].starts_with(method) {
                return connection;
            }
            answer(&connection);
        }
    }

    fn answer(mut connection: &TcpStream) {
        let response = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 1\r\n\r\n7";
        connection.write_all(response.as_bytes()).unwrap();
    }

    /// Sends a request to a server that keeps it open and answers twenty checks. Then `end` gets the server's ends.
    fn post(end: impl FnOnce(TcpListener, &TcpStream)) -> Result<u32, CallError> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let mut managers = JobManagers::new(vec![url], None).waiting_for(CHECK_INTERVAL);
        managers.patience = Duration::ZERO;
        let client = thread::spawn(move || managers.post_and_wait("/slow", &()));

        let waiting = accept(&listener, "POST");
        (0..20).for_each(|_| answer(&accept(&listener, "GET")));
        end(listener, &waiting);
        client.join().unwrap()
    }

    #[test]
    fn a_request_waits_as_long_as_its_jobmanager_answers_others() {
        let answered = post(|listener, waiting| {
            answer(waiting);
            // Further checks may come before the client has read that.
            thread::spawn(move || accept(&listener, "none"));
        });
        assert_eq!(answered.unwrap(), 7);

        let lost = post(|listener, _| drop(listener));
        assert!(matches!(lost, Err(CallError::Unreachable { .. })), "{lost:?}");
    }
}
