//! Logins with tokens, at a broker that ends each connection whose token has expired.

use crate::topics::{broker, committed_values};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use integration_tests::kafka::{Topic, control};
use integration_tests::until;
use integration_tests::victims::recovering;
use serde_json::json;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};
use tidegate::connectors::kafka::{Oidc, Sasl, Token, TokenProvider};
use tidegate::engine::checkpoint::RestartStrategy;
use tidegate::prelude::*;

const PORT: &str = "28092";
const SASL_ADDRESS: &str = "localhost:28094";
const TOKEN_SECONDS: f64 = 5.0;
const HOUR_SECONDS: f64 = 3600.0;

static ISSUED: AtomicU32 = AtomicU32::new(0);
/// The number of requests that the issuer will fail.
static FAILURES: AtomicU32 = AtomicU32::new(0);
/// The numbers of the tokens that it gets wrong: one that brokers reject, and one that ends long before `expires_in`.
static INVALID: AtomicU32 = AtomicU32::new(0);
static SHORT_LIVED: AtomicU32 = AtomicU32::new(0);
static IS_HELD: AtomicBool = AtomicBool::new(false);

/// A broker that takes tokens without a signature, with its address for clients that need none.
struct Broker(String);

impl Broker {
    fn start() -> Self {
        let mut words = vec!["start", "--port", PORT, "--secure"];
        for setting in [
            "connections.max.reauth.ms=60000",
            "listener.name.sasl_plaintext.sasl.enabled.mechanisms=OAUTHBEARER",
            "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=\
             org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
        ] {
            words.extend(["--set", setting]);
        }
        Broker(control(&words).expect("the broker starts"))
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        drop(control(&["remove", "--port", PORT]));
    }
}

/// Starts an issuer, and returns its URL.
fn start_issuer() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let url = format!("http://{}/token", listener.local_addr().expect("it is bound"));
    thread::spawn(move || listener.incoming().flatten().for_each(|socket| drop(issue(socket))));
    url
}

fn issue(mut socket: TcpStream) -> io::Result<()> {
    let mut request = String::new();
    while !request.ends_with("grant_type=client_credentials&scope=kafka%20all") {
        let mut byte = [0];
        socket.read_exact(&mut byte)?;
        request.push(byte[0].into());
    }

    let (status, answer) = if !request.contains(&BASE64_STANDARD.encode("job:tulip")) {
        (401, json!({ "error": "invalid_client" }))
    } else if FAILURES.try_update(SeqCst, SeqCst, |left| left.checked_sub(1)).is_ok() {
        (503, json!({}))
    } else {
        let number = ISSUED.fetch_add(1, SeqCst) + 1;
        let is_invalid = number == INVALID.load(SeqCst);
        let life = if is_invalid { HOUR_SECONDS } else { TOKEN_SECONDS };
        let promised = if number == SHORT_LIVED.load(SeqCst) { HOUR_SECONDS } else { life };

        let now = UNIX_EPOCH.elapsed().expect("it is later").as_secs_f64();
        let user = if is_invalid { "" } else { "job" };
        let parts = [json!({ "alg": "none" }), json!({ "sub": user, "exp": now + life })];
        let [head, claims] = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()));
        (200, json!({ "access_token": format!("{head}.{claims}."), "expires_in": promised }))
    };
    write!(socket, "HTTP/1.0 {status} X\r\n\r\n{answer}")
}

/// Starts an exactly-once copy that fails instead of restarting. Properties describe the login of both ends.
fn start_copy(
    issuer: &str,
    input: &Topic,
    output: &Topic,
    folder: &Path,
) -> Result<tidegate::RunningJob> {
    let mut source = KafkaSource::string().topic(&input.name);
    let mut sink = KafkaSink::string().topic(&output.name).exactly_once(&output.name);
    for (name, value) in [
        ("bootstrap.servers", SASL_ADDRESS),
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "OAUTHBEARER"),
        ("sasl.oauthbearer.method", "oidc"),
        ("sasl.oauthbearer.token.endpoint.url", issuer),
        ("sasl.oauthbearer.client.id", "job"),
        ("sasl.oauthbearer.client.secret", "tulip"),
        ("sasl.oauthbearer.scope", "kafka all"),
        ("sasl.oauthbearer.extensions", "logicalCluster=lkc-1,identityPoolId=pool-1"),
    ] {
        source = source.property(name, value);
        sink = sink.property(name, value);
    }

    let mut env = recovering(1, folder);
    env.run_settings_mut().checkpointing.as_mut().expect("it is set").restart =
        RestartStrategy::None;
    env.source("numbers", source.build()?)
        .inspect(|_| until("it may go on", || !IS_HELD.load(SeqCst)))
        .sink("copy", sink.build()?);
    env.start("copy")
}

/// Asserts that neither a source nor a sink starts with this login.
fn assert_refused(login: Sasl, topic: &Topic, words: &str) {
    let source = KafkaSource::string()
        .bootstrap_servers(SASL_ADDRESS)
        .topic(&topic.name)
        .sasl(login.clone());
    let reading = StreamEnv::with_parallelism(1);
    reading.source("in", source.build().expect("it is sound")).sink("out", BlackHole);

    let sink = KafkaSink::string().bootstrap_servers(SASL_ADDRESS).topic(&topic.name).sasl(login);
    let writing = StreamEnv::with_parallelism(1);
    writing
        .source("in", Values::new([String::new()]))
        .sink("out", sink.build().expect("it is sound"));

    for env in [reading, writing] {
        let error = env.execute("refused").expect_err(words).to_string();
        assert!(error.contains(words) && !error.contains("guessed"), "{error}");
    }
}

#[test]
fn an_exactly_once_job_outlives_ten_tokens_and_wrong_logins_say_why() {
    let Some(broker) = broker().map(|_| Broker::start()) else { return };
    let issuer = start_issuer();
    let [input, output] = ["in", "out"].map(|name| Topic::new(&broker.0, name, 1));
    let folder = tempfile::tempdir().unwrap();
    INVALID.store(2, SeqCst);
    SHORT_LIVED.store(5, SeqCst);
    let job = start_copy(&issuer, &input, &output, folder.path()).unwrap();

    let numbers: Vec<_> = (0..12).map(|number: u32| number.to_string().into_bytes()).collect();
    for (round, number) in (0..).zip(&numbers) {
        // For longer than a token lives, the job polls none of its clients.
        IS_HELD.store((3..6).contains(&round), SeqCst);
        if round == 8 {
            // The token expires meanwhile, and a commit has to wait for the next one.
            FAILURES.store(12, SeqCst);
            until("the issuer has been down for a while", || FAILURES.load(SeqCst) < 5);
        }
        input.append(0, None, Some(number), 1);
        input.flush();
        until("another token is issued", || ISSUED.load(SeqCst) > round);
    }
    until("all is copied", || committed_values(&broker.0, &output.name).len() >= numbers.len());
    assert_eq!(committed_values(&broker.0, &output.name), numbers);
    job.cancel();
    drop(job.wait());

    let later = SystemTime::now() + Duration::from_secs(3600);
    thread::scope(|scope| {
        for (login, words) in [
            (Sasl::oidc(Oidc::new(&issuer, "job", "guessed").scope("kafka all")), "invalid_client"),
            (Sasl::token(move || Ok(Token::new("guessed", later))), "invalid_token"),
            (Sasl::token(move || Ok(Token::new("guessed\u{1}", later))), "must only consist of"),
            (Sasl::token(|| Ok(Token::new("guessed", UNIX_EPOCH))), "has expired already"),
        ] {
            let input = &input;
            scope.spawn(move || assert_refused(login, input, words));
        }
    });
}

#[test]
fn an_issuer_that_asks_for_a_pause_gets_no_request() {
    let in_a_minute = jiff::Timestamp::now() + Duration::from_secs(60);
    for pause in ["60".to_owned(), in_a_minute.strftime("%a, %d %b %Y %H:%M:%S GMT").to_string()] {
        // The listener ends with its first answer, so a second request would fail in another way.
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let issuer =
            Oidc::new(format!("http://{}", listener.local_addr().unwrap()), "job", "tulip");
        thread::spawn(move || {
            let (mut socket, _) = listener.accept()?;
            socket.read_exact(&mut [0])?;
            write!(socket, "HTTP/1.0 429 X\r\nContent-Length: 0\r\nRetry-After: {pause}\r\n\r\n")?;
            io::copy(&mut socket, &mut io::sink())
        });

        for words in ["429", "wants no request"] {
            let error = issuer.token().unwrap_err().to_string();
            assert!(error.contains(words), "{error}");
        }
    }
}
