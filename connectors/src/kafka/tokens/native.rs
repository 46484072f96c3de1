//! Hands tokens to librdkafka.
//!
//! rdkafka has a callback for that. But it runs only while a client is polled, so never under back pressure or for the admin
//! client, and it can't send extensions.

#![allow(unsafe_code)]

use super::Token;
use rdkafka::ClientContext;
use rdkafka::admin::AdminClient;
use rdkafka::bindings::rd_kafka_oauthbearer_set_token;
use rdkafka::client::NativeClient;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::error::IsError;
use rdkafka::producer::{BaseProducer, Producer, ProducerContext, ThreadedProducer};
use std::ffi::{CStr, CString};
use std::time::UNIX_EPOCH;

/// librdkafka turns the end of a token's life into microseconds, which must not overflow.
const LATEST_EXPIRY_MILLIS: u128 = 1 << 50;

/// Any client of librdkafka.
pub(crate) trait AnyClient: Send + Sync + 'static {
    fn native(&self) -> &NativeClient;
}

impl<C: ClientContext + 'static> AnyClient for AdminClient<C> {
    fn native(&self) -> &NativeClient {
        self.inner().native_client()
    }
}

impl<C: ConsumerContext + 'static> AnyClient for BaseConsumer<C> {
    fn native(&self) -> &NativeClient {
        self.client().native_client()
    }
}

impl<C: ProducerContext + 'static> AnyClient for BaseProducer<C> {
    fn native(&self) -> &NativeClient {
        self.client().native_client()
    }
}

impl<C: ProducerContext + 'static> AnyClient for ThreadedProducer<C> {
    fn native(&self) -> &NativeClient {
        self.client().native_client()
    }
}

/// Sets the token for the next logins of a client. Fails if it has invalid characters.
pub(super) fn set_token(client: &NativeClient, token: &Token) -> Result<(), String> {
    let text = |text: &String| CString::new(&**text).map_err(|_| "the token has a NUL character");
    let value = text(&token.value)?;
    let extensions = token.extensions.iter().flat_map(|(name, value)| [text(name), text(value)]);
    let extensions = extensions.collect::<Result<Vec<_>, _>>()?;
    let mut pointers: Vec<_> = extensions.iter().map(|text| text.as_ptr()).collect();

    let expires = token.expires.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    let mut reason = [0_u8; 256];
    // SAFETY: the client is borrowed, so it lives, and any thread may call it. All texts end with NUL and outlive the call, which
    // copies them. Both lengths are those of their buffers.
    let code = unsafe {
        rd_kafka_oauthbearer_set_token(
            client.ptr(),
            value.as_ptr(),
            expires.min(LATEST_EXPIRY_MILLIS) as i64,
            c"tidegate".as_ptr(),
            pointers.as_mut_ptr(),
            pointers.len(),
            reason.as_mut_ptr().cast(),
            reason.len(),
        )
    };
    if !code.is_error() {
        return Ok(());
    }

    // The rule comes before the colon, and the offending text after it. That may be the token.
    let reason = CStr::from_bytes_until_nul(&reason).unwrap_or_default().to_string_lossy();
    Err(reason.split(':').next().unwrap_or_default().to_owned())
}
