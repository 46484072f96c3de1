//! Rejects requests without permission.
//!
//! On loopback, no token is needed, but any web page in a browser on this machine can send requests there. So the page
//! must come from this server: requests with another `Origin` are rejected. So are requests with another `Host`, with
//! which a page reaches loopback under the page's own name ("DNS rebinding").

use super::HttpSettings;
use super::{dead_letters, export, page};
use crate::tls::is_same_secret;
use actix_web::HttpResponse;
use actix_web::dev::ServiceRequest;
use actix_web::http::header::{self, HeaderName};
use actix_web::http::{Method, Uri};
use std::net::{IpAddr, SocketAddr};

/// The rules of one server.
#[derive(Clone, Debug)]
pub(super) struct Guard {
    address: SocketAddr,
    token: Option<String>,
}

impl Guard {
    pub fn new(address: SocketAddr, settings: &HttpSettings) -> Self {
        Guard { address, token: settings.token.clone() }
    }

    /// Returns the error response for a request without permission; `None` if the request is permitted.
    pub fn reject(&self, request: &ServiceRequest) -> Option<HttpResponse> {
        if let Some(foreign) = ForeignPage::of(request, self.address) {
            let reason = match foreign {
                ForeignPage::Host(host) => {
                    format!("this server answers requests to localhost only, not to '{host}'\n")
                }
                ForeignPage::Origin(origin) => {
                    format!("pages of '{origin}' may not read this job's metrics\n")
                }
            };
            return Some(HttpResponse::Forbidden().body(reason));
        }

        let reads = [Method::GET, Method::HEAD].contains(request.method());
        let retries = request.path().ends_with(dead_letters::RETRY);
        if !reads && !retries && !request.path().starts_with(export::PREFIX) {
            return Some(HttpResponse::MethodNotAllowed().finish());
        }

        // The page itself contains no data, and prompts for the token.
        if page::is_page(request.path()) {
            return None;
        }

        let given = header_text(request, header::AUTHORIZATION).unwrap_or_default();
        let token = self.token.as_deref()?;
        (!has_token(given.as_bytes(), token)).then(|| {
            HttpResponse::Unauthorized()
                .insert_header((header::WWW_AUTHENTICATE, "Bearer"))
                .body("send the token: Authorization: Bearer TOKEN\n")
        })
    }
}

/// Returns a header of a request as text.
pub fn header_text(request: &ServiceRequest, name: HeaderName) -> Option<String> {
    let value = request.headers().get(name)?;
    Some(String::from_utf8_lossy(value.as_bytes()).into_owned())
}

/// A web page of another server that sends requests to this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ForeignPage {
    /// It has reached loopback under this host name.
    Host(String),
    /// It comes from this address.
    Origin(String),
}

impl ForeignPage {
    /// Returns the page that sends a request to the server at `address`; `None` if it comes from this server or no page.
    pub fn of(request: &ServiceRequest, address: SocketAddr) -> Option<Self> {
        let host = header_text(request, header::HOST).unwrap_or_default();
        if address.ip().is_loopback() && !is_loopback(&host) {
            return Some(ForeignPage::Host(host));
        }

        let origin = header_text(request, header::ORIGIN)?;
        let is_own_page = origin.split_once("://").map(|(_, from)| from) == Some(host.as_str());
        (!is_own_page).then_some(ForeignPage::Origin(origin))
    }

    /// Returns the page of another server whose link or image sends a request. Browsers give no `Origin` for these, but
    /// `Sec-Fetch-Site`.
    pub fn with_link(request: &ServiceRequest) -> Option<Self> {
        let site = header_text(request, HeaderName::from_static("sec-fetch-site"))?;
        let is_foreign = ["cross-site", "same-site"].contains(&site.as_str());
        is_foreign.then(|| {
            let page = header_text(request, header::REFERER);
            ForeignPage::Origin(page.unwrap_or_else(|| "another site".to_owned()))
        })
    }
}

/// Returns `true` if a `Host` header names this machine's loopback.
fn is_loopback(host: &str) -> bool {
    let Ok(uri) = host.parse::<Uri>() else {
        return false;
    };
    let name = uri.host().unwrap_or_default();
    let address = name.trim_matches(['[', ']']).parse::<IpAddr>();
    name == "localhost" || address.is_ok_and(|address| address.is_loopback())
}

/// Returns `true` if an `Authorization` header contains the token. All wrong tokens of one length take the same time.
pub fn has_token(header: &[u8], token: &str) -> bool {
    const SCHEME: &[u8] = b"bearer ";
    let scheme = header.get(..SCHEME.len());
    if !scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case(SCHEME)) {
        return false;
    }

    is_same_secret(&header[SCHEME.len()..], token)
}

#[cfg(test)]
mod tests {
    use super::*;
    use actix_web::test::TestRequest;

    fn rejected(token: Option<&str>, request: TestRequest) -> Option<u16> {
        let settings = HttpSettings { token: token.map(str::to_owned), ..HttpSettings::default() };
        let guard = Guard::new(([127, 0, 0, 1], 8081).into(), &settings);
        let rejection = guard.reject(&request.to_srv_request());
        rejection.map(|response| response.status().as_u16())
    }

    fn get(host: &str) -> TestRequest {
        TestRequest::with_uri("/metrics").insert_header((header::HOST, host))
    }

    #[test]
    fn only_requests_to_this_machine_from_its_own_pages_are_answered() {
        for host in ["localhost:8081", "127.0.0.1:8081", "[::1]:8081", "localhost"] {
            assert_eq!(rejected(None, get(host)), None, "{host}");
        }
        for host in ["evil.example:8081", "192.168.1.7:8081", "", "localhost.evil.example"] {
            assert_eq!(rejected(None, get(host)), Some(403), "{host}");
        }
        let from = |origin: &str| get("localhost:8081").insert_header((header::ORIGIN, origin));
        assert_eq!(rejected(None, from("http://localhost:8081")), None);
        for origin in ["http://localhost:3000", "https://evil.example", "null"] {
            assert_eq!(rejected(None, from(origin)), Some(403), "{origin}");
        }
        assert_eq!(rejected(None, get("localhost").method(Method::POST)), Some(405));
    }

    #[test]
    fn data_needs_the_token_but_the_page_does_not() {
        let with = |value: &str| get("localhost").insert_header((header::AUTHORIZATION, value));
        assert_eq!(rejected(Some("secret"), get("localhost")), Some(401));
        assert_eq!(rejected(Some("secret"), with("Bearer secret")), None);
        let page = TestRequest::with_uri("/").insert_header((header::HOST, "localhost"));
        assert_eq!(rejected(Some("secret"), page), None);
    }

    #[test]
    fn only_the_exact_token_is_accepted() {
        for (header, accepted) in [
            ("Bearer secret", true),
            ("bearer secret", true),
            ("Bearer secret2", false),
            ("Bearer secre", false),
            ("Bearer ", false),
            ("secret", false),
            ("", false),
        ] {
            assert_eq!(has_token(header.as_bytes(), "secret"), accepted, "{header}");
        }
    }
}
