//! Authenticates callers, and checks their permissions.
//!
//! | caller | may |
//! |---|---|
//! | all | load the dashboard, and use `/health` and `/ready` |
//! | the user who runs the JobManager, on loopback and without a token | read, and manage jobs: commands made for Flink send no token |
//! | a token with the role `read` | read |
//! | a token with the role `submit` | also manage jobs, and start programs that are stored |
//! | a token with the role `admin` | also store programs, start new SQL, and manage tokens and members |
//! | the cluster's own token | all of this, and report as a process of the cluster |
//!
//! A program is code, so starting one always needs a token. In a cluster with certificates, reports need the certificate of a
//! TaskManager or a JobManager, too.

use super::certificates::role_of;
use super::permission::{ANONYMOUS, Caller, Permission, Refusal, WRONG_TOKEN_INTERVAL};
use crate::jobmanager::settings::JobManagerSettings;
use crate::registry::Role;
use actix_web::dev::ServiceRequest;
use actix_web::http::{StatusCode, header};
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Instant;
use tidegate_actors::hex::hex;
use tidegate_actors::http::{ForeignPage, has_token, header_text};
use tidegate_actors::tls::CertificateRole;
use tidegate_engine::sync::Mutex;

/// The wrong tokens that an address may send per [`WRONG_TOKEN_INTERVAL`] before it gets status 429.
const MAX_WRONG_TOKENS: u32 = 20;

/// The addresses whose wrong tokens are counted at the same time.
const MAX_COUNTED_ADDRESSES: usize = 10_000;

/// The name of a caller with the cluster's own token.
const CLUSTER: &str = "cluster";

const ALLOWED_ORIGINS: &str = "rest.allowed-origins";

/// The checks of one JobManager.
pub(crate) struct Guard {
    address: SocketAddr,
    token: String,
    has_certificates: bool,
    /// The origins under which a proxy serves the pages of this JobManager.
    allowed_origins: Vec<String>,
    /// The first wrong token of each address in this interval, and their number.
    wrong: Mutex<HashMap<IpAddr, (Instant, u32)>>,
}

impl Guard {
    pub fn new(settings: &JobManagerSettings) -> Self {
        Guard {
            address: settings.listen,
            token: settings.token.clone(),
            has_certificates: settings.has_certificates(),
            allowed_origins: settings.allowed_origins.clone(),
            wrong: Mutex::default(),
        }
    }

    /// Returns the caller if it has a permission, and the refusal otherwise. `find` returns the name and the role of the token
    /// with a hash.
    pub fn admit(
        &self,
        request: &ServiceRequest,
        needs: Permission,
        find: impl Fn(&str) -> Option<(String, Role)>,
    ) -> Result<Caller, Refusal> {
        self.check_page(request, needs)?;
        if needs == Permission::Nothing {
            return Ok(Caller { name: String::new(), may: needs });
        }

        let peer = request.peer_addr();
        let (name, may) = match header_text(request, header::AUTHORIZATION) {
            Some(given) if has_token(given.as_bytes(), &self.token) => {
                (CLUSTER.to_owned(), self.may_with_cluster_token(request))
            }
            Some(given) => match find(&hash_of_token(&given)) {
                Some((name, role)) => (format!("token {name}"), role.into()),
                None => {
                    return Err(self.refuse_token(peer.map(|peer| peer.ip().to_canonical())));
                }
            },
            None => {
                let is_user = || peer.is_some_and(|peer| is_same_user(peer, self.address));
                // A proxy may run as this user, but it speaks for others.
                let is_direct = ForeignPage::of(request, self.address).is_none();
                if self.address.ip().is_loopback() && is_direct && is_user() {
                    ("user".to_owned(), Permission::Change)
                } else {
                    (ANONYMOUS.to_owned(), Permission::Nothing)
                }
            }
        };
        if may >= needs {
            return Ok(Caller { name, may });
        }

        let refused = match name.as_str() {
            CLUSTER if needs == Permission::JobManager => {
                "this needs the certificate of a JobManager".to_owned()
            }
            CLUSTER => "this needs the certificate of a TaskManager or a JobManager".to_owned(),
            token if token.starts_with("token") => {
                format!("{name} may not do this: it requires the {} role", needs.role())
            }
            _ => String::new(),
        };
        if !refused.is_empty() {
            return Err(Refusal {
                caller: Some(name),
                ..Refusal::new(StatusCode::FORBIDDEN, refused)
            });
        }

        let reason = "send a token: set TIDEGATE_TOKEN, or the header 'Authorization: Bearer TOKEN'; an admin makes one \
                      with `tidegate token create`";
        Err(Refusal::new(StatusCode::UNAUTHORIZED, reason))
    }

    /// Returns the permission of a caller with the cluster's own token.
    fn may_with_cluster_token(&self, request: &ServiceRequest) -> Permission {
        if !self.has_certificates {
            return Permission::JobManager;
        }
        match role_of(request.request()) {
            Some(CertificateRole::JobManager) => Permission::JobManager,
            Some(CertificateRole::TaskManager) => Permission::Internal,
            // People have this token, too.
            Some(CertificateRole::Client) | None => Permission::Manage,
        }
    }

    /// Rejects requests of web pages from other servers. Their links may lead to pages of the cluster, but must not change
    /// anything.
    fn check_page(&self, request: &ServiceRequest, needs: Permission) -> Result<(), Refusal> {
        let linked =
            || if needs >= Permission::Change { ForeignPage::with_link(request) } else { None };
        let foreign = match ForeignPage::of(request, self.address) {
            Some(page) if !self.allows(request, &page) => Some(page),
            _ => linked(),
        };
        let reason = match foreign {
            None => return Ok(()),
            Some(ForeignPage::Host(host)) => format!(
                "this JobManager answers requests to localhost only, not to '{host}'; behind a proxy, add the proxy's URL to the \
                 setting {ALLOWED_ORIGINS}"
            ),
            Some(ForeignPage::Origin(origin)) => format!(
                "pages of '{origin}' may not use this cluster; if that is your proxy, add it to the setting {ALLOWED_ORIGINS}"
            ),
        };
        Err(Refusal::new(StatusCode::FORBIDDEN, reason))
    }

    /// Returns `true` if a page has come through an allowed proxy, which may keep the header `Host` or rewrite it.
    fn allows(&self, request: &ServiceRequest, page: &ForeignPage) -> bool {
        let origin = header_text(request, header::ORIGIN);
        self.allowed_origins.iter().any(|allowed| {
            let is_its_page =
                origin.as_ref().is_none_or(|origin| origin.eq_ignore_ascii_case(allowed));
            let authority = allowed.split_once("://").map_or("", |(_, authority)| authority);
            match page {
                ForeignPage::Host(host) => is_its_page && host.eq_ignore_ascii_case(authority),
                ForeignPage::Origin(_) => is_its_page,
            }
        })
    }

    /// Returns the refusal of a wrong token. The limit doesn't apply to valid ones: a flood of wrong tokens must not lock their
    /// owners out, and 256 bits can't be guessed.
    fn refuse_token(&self, address: Option<IpAddr>) -> Refusal {
        let mut wrong = self.wrong.lock();
        wrong.retain(|_, (since, _)| since.elapsed() < WRONG_TOKEN_INTERVAL);

        // A flood from many addresses must not fill the memory.
        if let Some(address) = address
            && (wrong.len() < MAX_COUNTED_ADDRESSES || wrong.contains_key(&address))
        {
            let (_, count) = wrong.entry(address).or_insert((Instant::now(), 0));
            *count += 1;
            if *count > MAX_WRONG_TOKENS {
                return Refusal::new(StatusCode::TOO_MANY_REQUESTS, "too many wrong tokens");
            }
        }

        let reason = "this token is not known here, or was removed";
        Refusal::new(StatusCode::UNAUTHORIZED, reason)
    }
}

/// Returns the hash of the token in a header `Authorization`.
pub(crate) fn hash_of_token(header: &str) -> String {
    hash_of(header.split_once(' ').map_or("", |(_, token)| token.trim()))
}

/// Returns the hash of a token.
pub(crate) fn hash_of(token: &str) -> String {
    hex(&Sha256::digest(token.as_bytes()))
}

/// Returns `true` if the other end of a connection belongs to the user of this process. Linux lists the owners of all
/// sockets in `/proc/net/tcp`.
fn is_same_user(peer: SocketAddr, local: SocketAddr) -> bool {
    let user = rustix::process::geteuid().as_raw();
    let owns = |table: &str, peer: SocketAddr| {
        let sockets = std::fs::read_to_string(table).unwrap_or_default();
        owner_of(&sockets, peer, local.port()) == Some(user)
    };

    match peer.ip() {
        // Java opens sockets for both versions of IP. Linux lists them with those of version 6, even where they speak version 4.
        IpAddr::V4(ip) => {
            let mapped = SocketAddr::new(ip.to_ipv6_mapped().into(), peer.port());
            owns("/proc/net/tcp", peer) || owns("/proc/net/tcp6", mapped)
        }
        IpAddr::V6(_) => owns("/proc/net/tcp6", peer),
    }
}

/// Returns the user of the socket at `peer` that is connected to `port`.
fn owner_of(sockets: &str, peer: SocketAddr, port: u16) -> Option<u32> {
    // Linux prints each word of an address in the byte order of the machine.
    let words = match peer.ip() {
        IpAddr::V4(ip) => vec![u32::from_ne_bytes(ip.octets())],
        IpAddr::V6(ip) => {
            let octets = ip.octets();
            octets.as_chunks::<4>().0.iter().map(|word| u32::from_ne_bytes(*word)).collect()
        }
    };
    let address: String = words.iter().map(|word| format!("{word:08X}")).collect();
    let address = format!("{address}:{:04X}", peer.port());
    let port = format!(":{port:04X}");

    sockets.lines().skip(1).find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        // Linux lists a socket that its owner has closed as one of root's, without an inode.
        let is_match = fields.get(1) == Some(&address.as_str())
            && fields.get(2).is_some_and(|remote| remote.ends_with(&port))
            && fields.get(9).is_some_and(|inode| *inode != "0");
        if is_match { fields.get(7)?.parse().ok() } else { None }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobmanager::routes::{flink, ours};
    use actix_web::http::header::HeaderName;
    use actix_web::test::TestRequest;

    const SOCKETS: &str = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n\
        0: 0100007F:1F91 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 1 1\n\
        1: 0100007F:C350 0100007F:1F91 01 00000000:00000000 00:00000000 00000000  1000        0 2 1\n\
        2: 0100007F:C351 0100007F:1F91 04 00000000:00000000 00:00000000 00000000     0        0 0 1\n";

    #[test]
    fn a_closed_socket_has_no_owner() {
        let peer = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        assert_eq!(owner_of(SOCKETS, peer(0xC350), 0x1F91), Some(1000));
        assert_eq!(owner_of(SOCKETS, peer(0xC351), 0x1F91), None);
    }

    #[test]
    fn a_socket_for_both_versions_of_ip_belongs_to_its_user_too() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let local = server.local_addr().expect("it has an address");
        let address = std::net::Ipv4Addr::LOCALHOST.to_ipv6_mapped();
        // A machine may have no IP of version 6.
        let Ok(_client) = std::net::TcpStream::connect((address, local.port())) else {
            return;
        };
        let (_, peer) = server.accept().expect("somebody connects");
        assert!(peer.is_ipv4() && is_same_user(peer, local), "{peer}");
    }

    #[test]
    fn the_owner_of_a_connection_is_found() {
        let peer = |port| SocketAddr::from(([127, 0, 0, 1], port));
        assert_eq!(owner_of(SOCKETS, peer(50_000), 8081), Some(1000));
        assert_eq!(owner_of(SOCKETS, peer(50_000), 8082), None);
        assert_eq!(owner_of(SOCKETS, peer(50_001), 8081), None);
    }

    fn guard() -> Guard {
        Guard {
            address: ([127, 0, 0, 1], 8081).into(),
            token: "secret".to_owned(),
            has_certificates: false,
            allowed_origins: vec!["https://console.example".to_owned()],
            wrong: Mutex::default(),
        }
    }

    #[test]
    fn pages_of_a_proxy_need_the_setting_and_a_token() {
        let admit = |host: &str, origin: &str, token: &str| {
            let headers =
                [(header::HOST, host), (header::ORIGIN, origin), (header::AUTHORIZATION, token)];
            let given = headers.into_iter().filter(|(_, value)| !value.is_empty());
            let request =
                given.fold(TestRequest::post(), TestRequest::insert_header).to_srv_request();
            guard()
                .admit(&request, Permission::Change, |_| None)
                .map(drop)
                .map_err(|refusal| refusal.reason)
        };

        for host in ["127.0.0.1:8081", "console.example"] {
            assert_eq!(admit(host, "https://console.example", "Bearer secret"), Ok(()));
            assert!(
                admit(host, "https://console.example", "")
                    .is_err_and(|reason| reason.contains("send a token"))
            );
            for other in ["https://other.example", "http://console.example"] {
                assert!(
                    admit(host, other, "Bearer secret")
                        .is_err_and(|reason| reason.contains(ALLOWED_ORIGINS))
                );
            }
        }
        assert!(admit("other.example", "https://console.example", "Bearer secret").is_err());
    }

    fn request(token: Option<&str>) -> ServiceRequest {
        let request = TestRequest::get().insert_header((header::HOST, "localhost:8081"));
        let request = match token {
            Some(token) => {
                request.insert_header((header::AUTHORIZATION, format!("Bearer {token}")))
            }
            None => request,
        };
        request.to_srv_request()
    }

    /// Tokens that are named like their roles.
    fn find(hash: &str) -> Option<(String, Role)> {
        let roles = [("read", Role::Read), ("submit", Role::Submit), ("admin", Role::Admin)];
        let mut roles = roles.into_iter();
        let (name, role) = roles.find(|(name, _)| hash_of(name) == hash)?;
        Some((name.to_owned(), role))
    }

    #[test]
    fn each_identity_gets_the_answers_of_its_role_on_every_route() {
        let guard = guard();
        // These requests have no peer address, so none counts as sent by the user of this machine.
        let callers = [
            (None, Permission::Nothing),
            (Some("wrong"), Permission::Nothing),
            (Some("read"), Permission::Read),
            (Some("submit"), Permission::Start),
            (Some("admin"), Permission::Manage),
            (Some("secret"), Permission::JobManager),
        ];
        for entry in ours().chain(flink()) {
            for (caller, may) in callers {
                let admitted = guard.admit(&request(caller), entry.needs, find).is_ok();
                assert_eq!(admitted, may >= entry.needs, "{} {caller:?}", entry.path);
            }
        }
    }

    #[test]
    fn routes_that_change_something_need_more_than_read() {
        for entry in ours().chain(flink()) {
            let changes = (entry.method)() != actix_web::http::Method::GET;
            assert!(!changes || entry.needs > Permission::Read, "{}", entry.path);
            let is_internal = entry.path.contains("/internal/");
            assert_eq!(is_internal, entry.needs >= Permission::Internal, "{}", entry.path);
        }
        let needs = |path: &str| {
            let mut all = ours()
                .chain(flink())
                .filter(|entry| (entry.method)() != actix_web::http::Method::GET);
            all.find(|entry| entry.path == path).map(|entry| entry.needs)
        };
        for (path, expected) in [
            ("/jars/upload", Permission::Manage),
            ("/jars/{id}/run", Permission::Start),
            ("/jars/{id}/plan", Permission::Start),
            ("/tidegate/v1/jobs/{job}/submit", Permission::Start),
            ("/tidegate/v1/artifacts/{hash}", Permission::Manage),
        ] {
            assert_eq!(needs(path), Some(expected), "{path}");
        }
    }

    #[test]
    fn programs_are_stored_by_admins_and_started_by_those_who_may_submit() {
        let guard = guard();
        let status = |token: Option<&str>, needs| {
            let refusal = guard.admit(&request(token), needs, find).err();
            refusal.map(|response| response.status.as_u16())
        };
        assert_eq!(status(None, Permission::Read), Some(401));
        assert_eq!(status(Some("read"), Permission::Read), None);
        assert_eq!(status(Some("read"), Permission::Change), Some(403));
        assert_eq!(status(Some("submit"), Permission::Start), None);
        assert_eq!(status(Some("submit"), Permission::Manage), Some(403));
        assert_eq!(status(Some("admin"), Permission::Manage), None);
        assert_eq!(status(Some("admin"), Permission::Internal), Some(403));
    }

    #[test]
    fn many_wrong_tokens_from_one_address_get_status_429() {
        let guard = guard();
        let status = |token: &str| {
            let peer = SocketAddr::from(([192, 0, 2, 1], 9));
            let request = TestRequest::get().insert_header((header::HOST, "localhost"));
            let request = request.insert_header((header::AUTHORIZATION, format!("Bearer {token}")));
            let request = request.peer_addr(peer).to_srv_request();
            let refusal = guard.admit(&request, Permission::Read, find).err();
            refusal.map(|response| response.status.as_u16())
        };
        for _ in 0..MAX_WRONG_TOKENS {
            assert_eq!(status("wrong"), Some(401));
        }
        assert_eq!(status("wrong"), Some(429));
        assert_eq!(status("read"), None, "a right token is never refused");
    }

    #[test]
    fn pages_of_others_can_not_use_the_cluster() {
        let guard = guard();
        let status = |name: HeaderName, value: &str| {
            let request = TestRequest::get().insert_header((header::HOST, "localhost:8081"));
            let request = request.insert_header((header::AUTHORIZATION, "Bearer secret"));
            let request = request.insert_header((name, value)).to_srv_request();
            let refusal = guard.admit(&request, Permission::Read, find).err();
            refusal.map(|response| response.status.as_u16())
        };
        assert_eq!(status(header::ORIGIN, "http://localhost:8081"), None);
        assert_eq!(status(header::ORIGIN, "https://evil.example"), Some(403));
        assert_eq!(status(header::HOST, "evil.example:8081"), Some(403));
    }

    #[test]
    fn links_of_other_pages_change_nothing() {
        let guard = guard();
        let status = |site: &str, needs| {
            let request = TestRequest::get().insert_header((header::HOST, "localhost:8081"));
            let request = request.insert_header((header::AUTHORIZATION, "Bearer secret"));
            let request = request.insert_header(("sec-fetch-site", site));
            let refusal = guard.admit(&request.to_srv_request(), needs, find).err();
            refusal.map(|response| response.status.as_u16())
        };
        for site in ["cross-site", "same-site"] {
            assert_eq!(status(site, Permission::Change), Some(403), "{site}");
            assert_eq!(status(site, Permission::Read), None, "{site}");
        }
        // Flink's dashboard cancels jobs with such a GET, and users may type the address.
        for site in ["same-origin", "none"] {
            assert_eq!(status(site, Permission::Change), None, "{site}");
        }
    }
}
