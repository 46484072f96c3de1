//! Requests whose response waits for a checkpoint, which may take any time.

use super::{CallError, JobManagers, decode, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};
use std::{io, thread};
use ureq::Body;
use ureq::http::{Method, Response, StatusCode};

/// The time between two checks whether the JobManager is still there.
const CHECK_INTERVAL: Duration = Duration::from_millis(if cfg!(test) { 10 } else { 5_000 });

/// The longest wait for a JobManager that knows no leader. If it is cut off from the others, it never sees the checkpoint.
const MAX_LEADERLESS_TIME: Duration = CHECK_INTERVAL.saturating_mul(12);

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

        let mut led = Instant::now();
        loop {
            match answered.recv_timeout(CHECK_INTERVAL) {
                Ok(answer) => return answer,
                // The connection to a machine that was lost may stay open for ever.
                Err(RecvTimeoutError::Timeout) => {
                    let check = agent.run(self.request(Method::GET, url, "/config").body(())?)?;
                    if check.status() != StatusCode::SERVICE_UNAVAILABLE {
                        led = Instant::now();
                    } else if led.elapsed() > MAX_LEADERLESS_TIME {
                        return Ok(check);
                    }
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

    /// Accepts a request, and returns it with its method.
    fn accept(listener: &TcpListener) -> (TcpStream, String) {
        let (connection, _) = listener.accept().unwrap();
        let lines = BufReader::new(&connection).lines().map(Result::unwrap);
        let head: String = lines.take_while(|line| !line.is_empty()).collect();
        (connection, head.split(' ').next().unwrap().to_owned())
    }

    /// Answers all further requests with this status.
    fn answer_checks(listener: TcpListener, status: u16) {
        thread::spawn(move || {
            loop {
                answer(&accept(&listener).0, status);
            }
        });
    }

    fn answer(mut connection: &TcpStream, status: u16) {
        let response =
            format!("HTTP/1.1 {status} Answer\r\nConnection: close\r\nContent-Length: 1\r\n\r\n7");
        connection.write_all(response.as_bytes()).unwrap();
    }

    /// Sends a request to a server that keeps it open and answers twenty checks. Then `end` gets the server's ends.
    fn post(end: impl FnOnce(TcpListener, &TcpStream)) -> Result<u32, CallError> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let mut managers = JobManagers::new(vec![url], None).waiting_for(CHECK_INTERVAL);
        managers.patience = Duration::ZERO;
        let client = thread::spawn(move || managers.post_and_wait("/slow", &()));

        // On a busy machine, a check may overtake the request.
        let waiting = loop {
            let (connection, method) = accept(&listener);
            if method == "POST" {
                break connection;
            }
            answer(&connection, 200);
        };
        (0..20).for_each(|_| answer(&accept(&listener).0, 200));
        end(listener, &waiting);
        client.join().unwrap()
    }

    #[test]
    fn a_request_waits_as_long_as_its_jobmanager_answers_others() {
        let answered = post(|listener, waiting| {
            answer(waiting, 200);
            answer_checks(listener, 200);
        });
        assert_eq!(answered.unwrap(), 7);

        let cut_off = post(|listener, _| answer_checks(listener, 503));
        assert!(matches!(cut_off, Err(CallError::NoLeader { .. })), "{cut_off:?}");

        let lost = post(|listener, _| drop(listener));
        assert!(matches!(lost, Err(CallError::Unreachable { .. })), "{lost:?}");
    }
}
