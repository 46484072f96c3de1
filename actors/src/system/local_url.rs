//! URLs of this machine, which no proxy could reach.

use std::net::IpAddr;

/// Returns `true` if a URL leads to this machine.
pub(crate) fn is_local(url: &str) -> bool {
    let url = reqwest::Url::parse(url).ok();
    let host =
        url.as_ref().and_then(reqwest::Url::host_str).unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::is_local;

    #[test]
    fn only_urls_of_this_machine_are_local() {
        for url in [
            "http://localhost:4318",
            "http://LOCALHOST:4318/v1/traces",
            "https://127.0.0.1:4318",
            "http://127.1.2.3",
            "http://[::1]:4318",
        ] {
            assert!(is_local(url), "{url}");
        }
        for url in [
            "https://collector.example:4318",
            "http://localhost.example",
            "http://10.0.0.1:4318",
            "http://[fe80::1]:4318",
            "4318",
        ] {
            assert!(!is_local(url), "{url}");
        }
    }
}
