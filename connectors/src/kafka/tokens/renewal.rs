//! One thread renews the token of all clients with the same login, for as long as there are any.

use super::native::{AnyClient, set_token};
use super::{Token, TokenProvider};
use crate::kit::client::retry_delay;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant, SystemTime};
use std::{fmt, io, thread};
use tidegate_engine::error::{Error, Result, catch};
use tidegate_engine::sync::Mutex;

/// Tokens expire by the wall clock, which may jump, so the thread looks at that often. No provider is asked more often.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// The least time between a request and the one that replaces its rejected token. It doubles while brokers keep rejecting.
const FIRST_REPLACEMENT_DELAY: Duration = Duration::from_secs(1);
const MAX_REPLACEMENT_DELAY: Duration = Duration::from_secs(30);

/// The tokens of one provider. Clones share them.
#[derive(Clone)]
pub(crate) struct Tokens(Arc<AssertUnwindSafe<Shared>>);

struct Shared {
    provider: Box<dyn TokenProvider>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    clients: Vec<Weak<dyn AnyClient>>,
    token: Option<Token>,
    /// The time at which the provider is asked again.
    due: Option<SystemTime>,
    /// The error of the last try.
    failure: Option<Error>,
    /// The time at which the token has arrived.
    received: Option<Instant>,
    /// `true` once a login has failed since then.
    is_rejected: bool,
    /// The number of tokens in a row that were replaced for that reason.
    replacements: u32,
    has_thread: bool,
}

impl State {
    fn valid_token(&self) -> Option<&Token> {
        self.token.as_ref().filter(|token| token.expires > SystemTime::now())
    }

    fn is_due(&self) -> bool {
        let delay = FIRST_REPLACEMENT_DELAY.saturating_mul(2_u32.saturating_pow(self.replacements));
        let has_waited =
            self.received.is_some_and(|at| at.elapsed() >= delay.min(MAX_REPLACEMENT_DELAY));

        // After a failure, its own delay counts.
        let needs_replacement = self.is_rejected && has_waited && self.failure.is_none();
        needs_replacement || self.due.is_none_or(|due| due <= SystemTime::now())
    }

    fn receive(&mut self, token: Token) {
        // A token that has served for long was not wrong from its start.
        let has_served = self.received.is_some_and(|at| at.elapsed() > 2 * MAX_REPLACEMENT_DELAY);
        let is_replacement = std::mem::take(&mut self.is_rejected) && !has_served;
        self.replacements = if is_replacement { self.replacements.saturating_add(1) } else { 0 };

        self.received = Some(Instant::now());
        self.token = Some(token);
    }
}

impl PartialEq for Tokens {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Tokens {}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tokens")
    }
}

impl Tokens {
    pub fn new(provider: impl TokenProvider) -> Self {
        let shared = Shared { provider: Box::new(provider), state: Mutex::default() };
        Tokens(Arc::new(AssertUnwindSafe(shared)))
    }

    /// Gives a client tokens until it is dropped. It doesn't wait for the first one: the client connects once it has that.
    pub fn supply(&self, client: Arc<dyn AnyClient>) -> io::Result<()> {
        let mut state = self.0.state.lock();
        state.clients.push(Arc::downgrade(&client));
        if let Some(token) = state.valid_token() {
            // Others have accepted it, so this fails only if it has just expired.
            drop(set_token(client.native(), token));
        }

        if !state.has_thread {
            let tokens = self.clone();
            thread::Builder::new().name("tidegate-tokens".into()).spawn(move || tokens.run())?;
            state.has_thread = true;
        }
        Ok(())
    }

    /// Returns the valid token. It is renewed only while a client of librdkafka has this login.
    pub fn current(&self) -> Option<Token> {
        self.0.state.lock().valid_token().cloned()
    }

    /// Asks for another token, because a login has failed. The present one stays until then: a broker that starts may refuse any.
    pub fn reject(&self) {
        self.0.state.lock().is_rejected = true;
    }

    /// Returns the reason why there is no valid token, once that is known.
    pub fn failure(&self) -> Option<Error> {
        let state = self.0.state.lock();
        state.failure.clone().filter(|_| state.valid_token().is_none())
    }

    fn run(&self) {
        let mut retries = 0;
        while self.wait_until_due() {
            let renewed = self.renew();
            let mut state = self.0.state.lock();

            let delay = match &renewed {
                // A connection logs in again shortly before its token expires, and the next one must be there by then.
                Ok(life) => *life / 2,
                Err(_) => retry_delay(retries),
            };
            if let (Err(error), None, Some(_)) = (&renewed, &state.failure, &state.token) {
                tracing::warn!("could not renew the token for Kafka, retrying: {error}");
            }

            retries = if renewed.is_ok() { 0 } else { retries + 1 };
            state.due = Some(SystemTime::now() + delay.max(LOOK_INTERVAL));
            state.failure = renewed.err();
        }
    }

    /// Returns `false` if the last client has ended before.
    fn wait_until_due(&self) -> bool {
        loop {
            let mut state = self.0.state.lock();
            state.clients.retain(|client| client.strong_count() > 0);
            state.has_thread = !state.clients.is_empty();
            if !state.has_thread || state.is_due() {
                return state.has_thread;
            }

            drop(state);
            thread::park_timeout(LOOK_INTERVAL);
        }
    }

    /// Gives all clients a new token, and returns the rest of its life.
    fn renew(&self) -> Result<Duration> {
        let token = catch(|| self.0.provider.token())?;
        let life = token.expires.duration_since(SystemTime::now()).map_err(|_| {
            Error::external("the new token has expired already; check the clock of this machine")
        })?;

        // Dropping the last reference to a client may block, so that happens after the lock is released.
        let mut state = self.0.state.lock();
        let clients: Vec<_> = state.clients.iter().filter_map(Weak::upgrade).collect();
        let handed = clients.iter().try_for_each(|client| set_token(client.native(), &token));
        if handed.is_ok() {
            state.receive(token);
        }
        drop(state);

        handed.map(|()| life).map_err(Error::user)
    }
}
