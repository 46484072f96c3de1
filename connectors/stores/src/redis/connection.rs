//! Sends pipelines to one server, or to the nodes of a cluster.
//!
//! The library's pipelines follow no redirection, and wait for a silent server once for each command.

use super::Redis;
use super::errors::failure;
use super::socket::Socket;
use super::sweep::Scan;
use redis::cluster_routing::Slot;
use redis::{
    Cmd, ConnectionAddr, ConnectionInfo, IntoConnectionInfo, RedisResult, ToRedisArgs, Value,
};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::atomic::Ordering::Relaxed;
use tidegate_engine::error::{Error, Result};

/// A key that is being moved takes three. More mean that the nodes disagree.
const MAX_ROUNDS: usize = 5;

/// A command, and the slot of its key in a cluster.
pub(super) struct Request {
    slot: Slot,
    packed: Vec<u8>,
}

impl Request {
    pub fn new(key: impl AsRef<[u8]>, command: &Cmd) -> Self {
        Request { slot: Slot::for_key(key), packed: command.get_packed_command() }
    }

    /// Creates a command that has only a key.
    pub fn about(name: &str, key: impl AsRef<str>) -> Self {
        Request::new(key.as_ref(), redis::cmd(name).arg(key.as_ref()))
    }

    /// Creates a command with a key and one more argument.
    pub fn of(name: &str, key: impl AsRef<str>, argument: impl ToRedisArgs) -> Self {
        Request::new(key.as_ref(), redis::cmd(name).arg(key.as_ref()).arg(argument))
    }
}

/// The address of a node as a redirection names it; `None` for the node of the URL.
pub(super) type Node = Option<String>;

/// The next try of a request.
struct Route {
    request: usize,
    /// `true` if the node is still importing the slot, and serves it only after `ASKING`.
    is_asking: bool,
}

/// The connections of one subtask.
pub struct Connection {
    first: ConnectionInfo,
    nodes: HashMap<Node, Socket>,
    /// The slots that the first node has redirected.
    owners: HashMap<Slot, String>,
    /// The sweep that is under way. Another server would not know its cursor, so it ends with the connection.
    pub(super) scan: Option<Scan>,
}

impl Connection {
    /// Returns the answer to each request. The server's errors are answers, too.
    pub(super) fn send(&mut self, redis: &Redis, requests: &[Request]) -> Result<Vec<Value>> {
        let mut answers = vec![Value::Nil; requests.len()];
        let mut open: HashMap<Node, Vec<Route>> = HashMap::new();
        for (request, Request { slot, .. }) in requests.iter().enumerate() {
            open.entry(self.owners.get(slot).cloned())
                .or_default()
                .push(Route { request, is_asking: false });
        }

        for _ in 0..MAX_ROUNDS {
            for (node, routes) in std::mem::take(&mut open) {
                let answered = exchange(self.node(redis, node.clone())?, requests, &routes)
                    .map_err(|error| failure(&self.address_of(&node), &error))?;

                for (Route { request, .. }, answer) in routes.into_iter().zip(answered) {
                    let Some((target, is_asking)) =
                        redirection(&answer).filter(|_| redis.is_cluster)
                    else {
                        answers[request] = answer;
                        continue;
                    };
                    if !is_asking {
                        self.owners.insert(requests[request].slot, target.clone());
                    }
                    open.entry(Some(target)).or_default().push(Route { request, is_asking });
                }
            }
        }

        if !open.is_empty() {
            return Err(redis.outage("its nodes redirect a key in a cycle"));
        }
        Ok(answers)
    }

    /// Returns the answer to each request, unless one is an error.
    pub(super) fn send_all(&mut self, redis: &Redis, requests: &[Request]) -> Result<Vec<Value>> {
        self.send(redis, requests)?.into_iter().map(|answer| redis.accept(answer)).collect()
    }

    /// Returns the answer to one request, unless that is an error.
    pub(super) fn send_one(&mut self, redis: &Redis, request: Request) -> Result<Value> {
        redis.accept(self.send(redis, &[request])?.remove(0))
    }

    /// Returns the answer of one node to a command without a key, unless that is an error.
    pub(super) fn ask_node(&mut self, redis: &Redis, node: Node, command: &Cmd) -> Result<Value> {
        let answer = self.node(redis, node.clone())?.ask(command);
        redis.accept(answer.map_err(|error| failure(&self.address_of(&node), &error))?)
    }

    /// Returns the nodes that it has asked so far.
    pub(super) fn known_nodes(&self) -> Vec<Node> {
        self.nodes.keys().cloned().collect()
    }

    fn node(&mut self, redis: &Redis, node: Node) -> Result<&mut Socket> {
        let address = self.address_of(&node);
        Ok(match self.nodes.entry(node) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => unknown.insert(Socket::open(redis, &self.first, &address)?),
        })
    }

    fn address_of(&self, node: &Node) -> ConnectionAddr {
        let mut address = self.first.addr().clone();
        if let Some((new_host, new_port)) = node.as_ref().and_then(|node| node.rsplit_once(':'))
            && let ConnectionAddr::Tcp(host, port) | ConnectionAddr::TcpTls { host, port, .. } =
                &mut address
        {
            // A cluster behind one name leaves the host out.
            if !new_host.is_empty() {
                new_host.clone_into(host);
            }
            *port = new_port.parse().unwrap_or(*port);
        }
        address
    }
}

/// Returns the node that has a key, and `true` if that holds only for the next request.
fn redirection(answer: &Value) -> Option<(String, bool)> {
    let Value::ServerError(error) = answer else { return None };
    let (_slot, node) = error.details()?.split_once(' ')?;
    matches!(error.code(), "ASK" | "MOVED").then(|| (node.to_owned(), error.code() == "ASK"))
}

fn exchange(
    socket: &mut Socket,
    requests: &[Request],
    routes: &[Route],
) -> RedisResult<Vec<Value>> {
    let mut pipeline = Vec::new();
    for route in routes {
        if route.is_asking {
            pipeline.extend(redis::cmd("ASKING").get_packed_command());
        }
        pipeline.extend_from_slice(&requests[route.request].packed);
    }
    socket.send(&pipeline)?;

    let mut answers = Vec::new();
    for route in routes {
        if route.is_asking {
            socket.receive()?;
        }
        answers.push(socket.receive()?);
    }
    Ok(answers)
}

impl Redis {
    pub(super) fn address(&self) -> String {
        let addresses: Vec<_> = self
            .urls
            .iter()
            .flat_map(|url| self.parse(url))
            .map(|url| url.addr().to_string())
            .collect();
        addresses.join(", ")
    }

    /// Connects to the first server that passes `probe`. Names are resolved anew, so that a failover is followed.
    pub(super) fn connect(&self, probe: impl Fn(&mut Connection) -> Result) -> Result<Connection> {
        let servers: Vec<_> = self.urls.iter().map(|url| self.parse(url)).collect::<Result<_>>()?;
        let in_turn = servers.iter().enumerate().cycle().skip(self.last_good.load(Relaxed));

        let mut last_error =
            Error::user("could not use Redis: its cluster has no URL; name at least one");
        for (index, first) in in_turn.take(servers.len()) {
            let mut connection = Connection {
                first: first.clone(),
                nodes: HashMap::new(),
                owners: HashMap::new(),
                scan: None,
            };
            match probe(&mut connection) {
                Ok(()) => {
                    self.last_good.store(index, Relaxed);
                    return Ok(connection);
                }
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    fn parse(&self, url: &str) -> Result<ConnectionInfo> {
        // The URL may have a password, so the error doesn't show it.
        let server = url.into_connection_info().map_err(|_| {
            Error::user(
                "invalid URL of Redis: expected redis://host:6379/0, or rediss://.. for TLS",
            )
        })?;

        let mut login = server.redis_settings().clone();
        if let Some(name) = &self.username {
            login = login.set_username(name);
        }
        if let Some(password) = &self.password {
            login = login.set_password(password);
        }
        // Without any password, the connection would silently be that of the default user.
        if login.username().is_some() && login.password().is_none() {
            login = login.set_password("");
        }
        Ok(server.set_redis_settings(login))
    }

    /// Returns the table without its server, which may move.
    pub(super) fn target(&self) -> String {
        format!("'{}' as {:?} in the database {}", self.prefix, self.format, self.database())
    }

    pub(super) fn key_space(&self) -> String {
        format!("{}/{}/{}/{}", self.address(), self.database(), self.key_type(), self.prefix)
    }

    fn database(&self) -> i64 {
        let first = self.urls.first().and_then(|url| self.parse(url).ok());
        first.map_or(0, |url| url.redis_settings().db())
    }
}
