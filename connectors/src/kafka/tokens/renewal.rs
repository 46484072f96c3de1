//! One thread renews the token of all clients with the same login, for as long as there are any.

use super::native::{AnyClient, set_failure, set_token};
use super::{Token, TokenProvider};
use crate::kit::client::retry_delay;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};
use std::{io, thread};
use tidegate_engine::error::{Error, Result, catch};
use tidegate_engine::sync::Mutex;

/// Tokens expire by the wall clock, which may jump, so the thread looks at that often. No provider is asked more often.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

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
    has_thread: bool,
}

impl State {
    fn valid_token(&self) -> Option<&Token> {
        self.token.as_ref().filter(|token| token.expires > SystemTime::now())
    }
}

impl PartialEq for Tokens {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Tokens {}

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
            hand_over(&*client, token);
        }

        if !state.has_thread {
            let tokens = self.clone();
            thread::Builder::new().name("tidegate-tokens".into()).spawn(move || tokens.renew())?;
            state.has_thread = true;
        }
        Ok(())
    }

    fn renew(&self) {
        let mut retries = 0;
        while self.wait_until_due() {
            match self.fetch() {
                Ok((token, life)) => {
                    retries = 0;
                    // A connection logs in again shortly before its token expires, and the next one must be there by then.
                    for client in self.schedule(Some(&token), life / 2) {
                        hand_over(&*client, &token);
                    }
                }
                Err(error) => {
                    self.report(&error, retries);
                    retries += 1;
                }
            }
        }
    }

    /// Returns `false` if the last client has ended before.
    fn wait_until_due(&self) -> bool {
        loop {
            let mut state = self.0.state.lock();
            state.clients.retain(|client| client.strong_count() > 0);
            state.has_thread = !state.clients.is_empty();
            if !state.has_thread || state.due.is_none_or(|due| due <= SystemTime::now()) {
                return state.has_thread;
            }

            drop(state);
            thread::park_timeout(LOOK_INTERVAL);
        }
    }

    /// Returns a new token, and the rest of its life.
    fn fetch(&self) -> Result<(Token, Duration)> {
        let token = catch(|| self.0.provider.token())?;
        let life = token.expires.duration_since(SystemTime::now()).map_err(|_| {
            Error::external("the new token has expired already; check the clock of this machine")
        })?;
        Ok((token, life))
    }

    /// Stores the result of a try, and returns the clients that don't know it. Dropping one may block, so it needs no lock.
    fn schedule(&self, token: Option<&Token>, delay: Duration) -> Vec<Arc<dyn AnyClient>> {
        let mut state = self.0.state.lock();
        state.token = token.cloned().or(state.token.take());
        state.due = Some(SystemTime::now() + delay.max(LOOK_INTERVAL));
        state.clients.iter().filter_map(Weak::upgrade).collect()
    }

    /// Tells the clients of a failure only once they have no valid token.
    fn report(&self, error: &Error, retries: u32) {
        let clients = self.schedule(None, retry_delay(retries));
        let has_token = self.0.state.lock().valid_token().is_some();

        if !has_token {
            clients.iter().for_each(|client| set_failure(client.native(), error.message()));
        } else if retries == 0 {
            tracing::warn!("could not renew the token for Kafka, retrying: {error}");
        }
    }
}

fn hand_over(client: &dyn AnyClient, token: &Token) {
    if let Err(reason) = set_token(client.native(), token) {
        set_failure(client.native(), &reason);
    }
}
