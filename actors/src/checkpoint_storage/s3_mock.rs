//! An S3 server for tests, on a loopback address. It keeps objects in memory, and delays or fails requests where a test
//! wants that. Google's XML API differs only in its conditions, so it stands in for that, too, and for the metadata
//! services of all three clouds.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The bucket that every mock has.
pub const BUCKET: &str = "mock";

/// The reaction to a request.
#[derive(Clone, Copy, Debug)]
pub enum Reaction {
    /// Executes the request after this time, even if the client has stopped waiting.
    Late(Duration),
    /// Answers with this status and error code, and changes nothing.
    Status(u16, &'static str),
    /// Pauses this long after each of ten equal pieces of the response.
    Slow(Duration),
    /// Closes the connection after half of the response.
    BreakOff,
    /// Ignores `If-None-Match`.
    Overwrite,
    /// Answers as if there were no objects.
    Empty,
}

struct Rule {
    method: &'static str,
    /// The end of the object's path.
    path: String,
    times: usize,
    reaction: Reaction,
}

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Vec<u8>>,
    /// The parts of each unfinished upload, by their numbers.
    uploads: BTreeMap<String, BTreeMap<usize, Vec<u8>>>,
    rules: Vec<Rule>,
    requests: Vec<String>,
    /// The bytes of each object that were sent to clients.
    sent: BTreeMap<String, usize>,
    authorization: String,
    /// The date of all objects in lists, if a test has set one.
    date: Option<String>,
    /// The bytes of all objects that were stored.
    received: usize,
    link: Option<Link>,
}

/// The way to the server, which all requests share.
struct Link {
    delay: Duration,
    bytes_per_second: f64,
    /// The time at which the earlier requests have passed.
    free_at: Instant,
}

impl Link {
    /// Returns the time that a request takes, with this many bytes in either direction.
    fn pass(&mut self, bytes: usize) -> Duration {
        let now = Instant::now();
        let transfer = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second);
        self.free_at = self.free_at.max(now) + transfer;
        self.free_at - now + self.delay
    }
}

/// A running server.
pub struct MockS3 {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

struct Request {
    method: String,
    /// The path of the object in the bucket. Other paths keep their first slash.
    path: String,
    query: String,
    /// With names in lower case.
    headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

impl Request {
    /// Returns a parameter of the query. One without a value is empty.
    fn parameter(&self, name: &str) -> Option<&str> {
        let mut pairs =
            self.query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        pairs.find(|(found, _)| *found == name).map(|(_, value)| value)
    }
}

struct Response {
    status: u16,
    headers: String,
    body: Vec<u8>,
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

fn wait(duration: Duration) {
    let began = Instant::now();
    while began.elapsed() < duration {
        std::thread::park_timeout(duration.saturating_sub(began.elapsed()));
    }
}

impl MockS3 {
    /// Starts a server. It ends with the process.
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let state: Arc<Mutex<State>> = Arc::default();

        let shared = state.clone();
        std::thread::spawn(move || {
            for connection in listener.incoming().flatten() {
                let state = shared.clone();
                // A client may disconnect before it has the answer.
                std::thread::spawn(move || drop(serve(connection, &state)));
            }
        });

        MockS3 { address, state }
    }

    /// Returns the environment of a client. It leads all clients to this server, and none to the developer's credentials.
    pub fn environment(&self) -> Vec<(String, String)> {
        let address = self.address.to_string();
        let endpoint = format!("http://{address}");
        let identity = format!("{endpoint}/identity/token");
        let variables = [
            ("HOME", "/nonexistent"),
            ("AWS_ENDPOINT", &endpoint),
            ("AWS_ENDPOINT_URL_STS", &endpoint),
            ("AWS_METADATA_ENDPOINT", &endpoint),
            ("AWS_ACCESS_KEY_ID", "test"),
            ("AWS_SECRET_ACCESS_KEY", "not a secret"),
            ("AWS_REGION", "us-east-1"),
            ("GOOGLE_BASE_URL", &endpoint),
            ("GCE_METADATA_HOST", &address),
            ("GCE_METADATA_IP", &address),
            ("AZURE_STORAGE_ENDPOINT", &endpoint),
            ("AZURE_AUTHORITY_HOST", &endpoint),
            ("AZURE_MSI_ENDPOINT", &identity),
        ];
        variables.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec()
    }

    /// Returns the header `Authorization` of the latest request.
    pub fn authorization(&self) -> String {
        lock(&self.state).authorization.clone()
    }

    /// Reacts in this way to the next requests of this method for objects whose path ends with `path`.
    pub fn react(&self, method: &'static str, path: &str, times: usize, reaction: Reaction) {
        lock(&self.state).rules.push(Rule { method, path: path.to_owned(), times, reaction });
    }

    /// Gives all objects this date in lists. By default it is in the far future, so that none is ever old enough to be deleted.
    pub fn set_date(&self, date: &str) {
        lock(&self.state).date = Some(date.to_owned());
    }

    /// Delays each request, and limits the rate of all together.
    pub fn set_link(&self, delay: Duration, bytes_per_second: f64) {
        lock(&self.state).link = Some(Link { delay, bytes_per_second, free_at: Instant::now() });
    }

    /// Returns the bytes of all objects that clients have stored so far.
    pub fn received_bytes(&self) -> usize {
        lock(&self.state).received
    }

    /// Returns an object.
    pub fn object(&self, path: &str) -> Option<Vec<u8>> {
        lock(&self.state).objects.get(path).cloned()
    }

    /// Returns the paths of all objects.
    pub fn paths(&self) -> Vec<String> {
        lock(&self.state).objects.keys().cloned().collect()
    }

    /// Returns the bytes of an object that clients have received so far.
    pub fn sent_bytes(&self, path: &str) -> usize {
        lock(&self.state).sent.get(path).copied().unwrap_or(0)
    }

    /// Returns the number of requests of this method for objects whose path ends with `path`.
    pub fn count(&self, method: &str, path: &str) -> usize {
        let state = lock(&self.state);
        state
            .requests
            .iter()
            .filter(|request| request.starts_with(method) && request.ends_with(path))
            .count()
    }
}

fn serve(mut connection: TcpStream, state: &Mutex<State>) -> std::io::Result<()> {
    let Some(request) = receive(&connection)? else {
        return Ok(());
    };

    let reaction = {
        let mut state = lock(state);
        let line = format!("{} {}", request.method, request.path);
        state.requests.push(line);
        state.authorization = request.headers.get("authorization").cloned().unwrap_or_default();
        let rule = state.rules.iter_mut().find(|rule| {
            rule.times > 0 && rule.method == request.method && request.path.ends_with(&rule.path)
        });
        rule.map(|rule| {
            rule.times -= 1;
            rule.reaction
        })
    };
    if let Some(Reaction::Late(delay)) = reaction {
        wait(delay);
    }

    let response = match reaction {
        Some(Reaction::Status(status, code)) => Response {
            status,
            headers: String::new(),
            body: format!("<Error><Code>{code}</Code></Error>").into_bytes(),
        },
        Some(Reaction::Empty) => execute(&request, &mut State::default(), false),
        _ => execute(&request, &mut lock(state), matches!(reaction, Some(Reaction::Overwrite))),
    };

    let bytes = request.body.len() + response.body.len();
    let transfer = lock(state).link.as_mut().map(|link| link.pass(bytes));
    wait(transfer.unwrap_or_default());

    let status = response.status;
    let length = response.body.len();
    let head = format!(
        "HTTP/1.1 {status} Answer\r\nConnection: close\r\nContent-Length: {length}\r\n{}\r\n",
        response.headers
    );
    connection.write_all(head.as_bytes())?;

    let body = match request.method.as_str() {
        "HEAD" => &[],
        _ => response.body.as_slice(),
    };
    *lock(state).sent.entry(request.path).or_default() += body.len();

    match reaction {
        Some(Reaction::BreakOff) => connection.write_all(&body[..length / 2]),
        Some(Reaction::Slow(pause)) => {
            body.chunks(length.div_ceil(10).max(1)).try_for_each(|piece| {
                connection.write_all(piece)?;
                wait(pause);
                Ok(())
            })
        }
        _ => connection.write_all(body),
    }
}

fn receive(connection: &TcpStream) -> std::io::Result<Option<Request>> {
    let mut reader = BufReader::new(connection);
    let mut line = String::new();
    reader.read_line(&mut line)?;
    let mut words = line.split(' ');
    let (Some(method), Some(target)) = (words.next(), words.next()) else {
        return Ok(None);
    };
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let path = decode(path);
    let in_bucket = path.trim_start_matches('/').strip_prefix(BUCKET);

    let mut headers = BTreeMap::new();
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        let Some((name, value)) = line.trim_end().split_once(':') else {
            break;
        };
        headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
    }

    let length = headers.get("content-length").and_then(|length| length.parse().ok()).unwrap_or(0);
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;

    Ok(Some(Request {
        method: method.to_owned(),
        path: in_bucket.map_or(&*path, |path| path.trim_start_matches('/')).to_owned(),
        query: query.to_owned(),
        headers,
        body,
    }))
}

fn decode(text: &str) -> String {
    let mut pieces = text.split('%');
    let mut bytes = pieces.next().unwrap_or_default().as_bytes().to_vec();
    for piece in pieces {
        let (code, rest) = piece.split_at(2);
        bytes.push(u8::from_str_radix(code, 16).expect("two digits"));
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

fn execute(request: &Request, state: &mut State, overwrites: bool) -> Response {
    if request.parameter("uploads").or(request.parameter("uploadId")).is_some() {
        return upload_in_parts(request, state);
    }

    let State { objects, date, received, .. } = state;
    let answer = |status, headers: String, body: Vec<u8>| Response { status, headers, body };
    let found = objects.get(&request.path);
    let must_be_new = request.headers.contains_key("if-none-match")
        || request.headers.get("x-goog-if-generation-match").is_some_and(|wanted| wanted == "0");

    match request.method.as_str() {
        _ if request.path.starts_with('/') => {
            answer(200, String::new(), metadata(&request.path).into())
        }
        "DELETE" => {
            objects.remove(&request.path);
            answer(204, String::new(), Vec::new())
        }
        "GET" if request.path.is_empty() => {
            answer(200, String::new(), list(request, objects, date.as_deref()))
        }
        "GET" | "HEAD" => {
            let Some(object) = found else {
                return answer(404, String::new(), b"<Error/>".to_vec());
            };

            let length = object.len();
            let range = request.headers.get("range").and_then(|range| {
                let (start, end) = range.strip_prefix("bytes=")?.split_once('-')?;
                let end: usize = end.parse().ok()?;
                Some((start.parse().ok()?, end.min(length.saturating_sub(1))))
            });

            let etag = "ETag: \"same\"\r\nLast-Modified: Fri, 01 Jan 2100 00:00:00 GMT\r\n";
            match range {
                None => answer(200, etag.to_owned(), object.clone()),
                Some((start, _)) if start >= length => {
                    answer(416, String::new(), b"<Error><Code>InvalidRange</Code></Error>".to_vec())
                }
                Some((start, end)) => answer(
                    206,
                    format!("{etag}Content-Range: bytes {start}-{end}/{length}\r\n"),
                    object[start..=end].to_vec(),
                ),
            }
        }
        "PUT" if !overwrites && found.is_some() && must_be_new => {
            answer(412, String::new(), b"<Error/>".to_vec())
        }
        "PUT" => {
            *received += request.body.len();
            objects.insert(request.path.clone(), request.body.clone());
            answer(200, "ETag: \"same\"\r\n".to_owned(), Vec::new())
        }
        // Deletes several objects.
        "POST" => {
            let body = String::from_utf8_lossy(&request.body).into_owned();
            let mut deleted = "<DeleteResult>".to_owned();
            for key in body.split("<Key>").skip(1) {
                let key = key.split('<').next().unwrap_or_default();
                objects.remove(key);
                deleted += &format!("<Deleted><Key>{key}</Key></Deleted>");
            }
            deleted += "</DeleteResult>";
            answer(200, String::new(), deleted.into_bytes())
        }
        _ => answer(405, String::new(), b"<Error/>".to_vec()),
    }
}

/// Begins, continues, completes or aborts a multipart upload. An object has one at a time.
fn upload_in_parts(request: &Request, state: &mut State) -> Response {
    let mut parts = state.uploads.remove(&request.path).unwrap_or_default();
    let number = request.parameter("partNumber").and_then(|number| number.parse().ok());

    let body = match (request.method.as_str(), number) {
        ("POST", _) if request.parameter("uploads").is_some() => {
            "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>"
        }
        ("PUT", Some(number)) => {
            state.received += request.body.len();
            parts.insert(number, request.body.clone());
            state.uploads.insert(request.path.clone(), parts);
            ""
        }
        ("POST", _) => {
            let parts: Vec<_> = parts.into_values().collect();
            state.objects.insert(request.path.clone(), parts.concat());
            "<CompleteMultipartUploadResult><ETag>same</ETag></CompleteMultipartUploadResult>"
        }
        _ => "",
    };
    Response { status: 200, headers: "ETag: \"same\"\r\n".to_owned(), body: body.into() }
}

/// Returns the answer of a metadata service, whose credentials are all called `machine`.
fn metadata(path: &str) -> &'static str {
    if path.ends_with("/token") {
        r#"{"access_token":"machine","expires_in":3600,"expires_on":"4102444800"}"#
    } else if path.ends_with("/security-credentials/") {
        "role"
    } else {
        r#"{"AccessKeyId":"machine","SecretAccessKey":"s","Token":"t","Expiration":"2100-01-01T00:00:00Z"}"#
    }
}

fn list(request: &Request, objects: &BTreeMap<String, Vec<u8>>, date: Option<&str>) -> Vec<u8> {
    let date = date.unwrap_or("2100-01-01T00:00:00Z");
    let prefix = decode(request.parameter("prefix").unwrap_or_default());

    let mut text = "<ListBucketResult>".to_owned();
    for (path, object) in objects.iter().filter(|(path, _)| path.starts_with(&prefix)) {
        let length = object.len();
        write!(
            text,
            "<Contents><Key>{path}</Key><Size>{length}</Size><LastModified>{date}</LastModified></Contents>"
        )
        .expect("text can grow");
    }
    text += "</ListBucketResult>";
    text.into_bytes()
}
