//! Mends the valid answers of a store that the library would refuse, and with them an object or a whole page of a listing.

use async_trait::async_trait;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_LENGTH, RANGE};
use http::{HeaderMap, HeaderValue, Method};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use object_store::path::Path as Key;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use std::borrow::Cow;

/// The start of a key that is disguised. Unicode reserves this character for the inside of programs.
const DISGUISE: char = '\u{fdd0}';

/// Returns the key that the store has for a listed object.
pub fn listed_key(key: &Key) -> Cow<'_, str> {
    match key.as_ref().strip_prefix(DISGUISE) {
        Some(escaped) => percent_decode_str(escaped).decode_utf8_lossy(),
        None => key.as_ref().into(),
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Connector {
    Plain,
    Tolerant { is_google: bool },
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = ReqwestConnector::default().connect(options)?;
        Ok(match *self {
            Connector::Plain => client,
            Connector::Tolerant { is_google } => HttpClient::new(Tolerant { client, is_google }),
        })
    }
}

#[derive(Debug)]
struct Tolerant {
    client: HttpClient,
    is_google: bool,
}

#[async_trait]
impl HttpService for Tolerant {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let query = request.uri().query().unwrap_or_default();
        let has_parameter = |wanted| query.split('&').any(|parameter| parameter == wanted);

        if has_parameter("list-type=2") {
            self.list(request, "<Key>").await
        } else if has_parameter("comp=list") {
            self.list(request, "<Name>").await
        } else if request.method() == Method::HEAD || request.headers().contains_key(RANGE) {
            self.read(request).await
        } else {
            self.client.execute(request).await
        }
    }
}

impl Tolerant {
    /// Disguises the keys that the library would refuse or change, such as `a//b` and `folder/`.
    async fn list(&self, request: HttpRequest, tag: &str) -> Result<HttpResponse, HttpError> {
        let (head, body) = self.client.execute(request).await?.into_parts();
        let body = body.bytes().await?;
        let xml = String::from_utf8_lossy(&body);

        let mut pieces: Vec<Cow<'_, str>> = xml.split(tag).map(Into::into).collect();
        for piece in pieces.iter_mut().skip(1) {
            if let Some((escaped, rest)) = piece.split_once('<')
                && let Some(disguised) = disguise(escaped)
            {
                *piece = format!("{disguised}<{rest}").into();
            }
        }
        Ok(HttpResponse::from_parts(head, pieces.join(tag).into()))
    }

    /// Asks for the bytes that are stored. Google unpacks an object with `Content-Encoding: gzip` and ignores ranges, unless the
    /// client accepts gzip. Other stores aren't told so, because a proxy before them might compress the answer.
    async fn read(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut accepting = request.clone();
        accepting.headers_mut().insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip"));

        let first = if self.is_google { accepting.clone() } else { request };
        let mut answer = self.client.execute(first).await?;
        // Google speaks the protocol of S3, too.
        if !self.is_google && is_unpacked(answer.headers()) {
            answer = self.client.execute(accepting).await?;
        }

        let headers = answer.headers_mut();
        if let Some(length) = headers.get("x-goog-stored-content-length").cloned() {
            headers.entry(CONTENT_LENGTH).or_insert(length);
        }
        // These are texts of users, such as the name in `Content-Disposition`. No reader needs them.
        for value in headers.values_mut().filter(|value| value.to_str().is_err()) {
            *value = HeaderValue::from_static("");
        }
        Ok(answer)
    }
}

fn is_unpacked(headers: &HeaderMap) -> bool {
    headers.get("x-goog-stored-content-encoding").is_some_and(|encoding| encoding == "gzip")
        && !headers.contains_key(CONTENT_ENCODING)
}

/// Returns the text to put into the XML of a listing instead of an odd key.
fn disguise(escaped: &str) -> Option<String> {
    let key = quick_xml::escape::unescape(escaped).ok()?;
    let is_plain = Key::parse(&key).is_ok_and(|parsed| parsed.as_ref() == key)
        && !key.starts_with(DISGUISE)
        && key.trim() == key;
    (!is_plain).then(|| format!("{DISGUISE}{}", utf8_percent_encode(&key, NON_ALPHANUMERIC)))
}
