//! Connections to a peer that may have several URLs.
//!
//! The connector keeps the URL that worked last. If that URL fails, or if the server there does not
//! answer as a peer, the connector moves on to the next one. It resolves a host name for each
//! connection, because the host may have moved, and tries the addresses in the order of the answer.
//!
//! The system's resolver blocks, and takes many seconds if the name server is silent. So it runs on
//! a thread of its own, at most one per URL. (The runtime would wait for its own threads when the
//! node stops.)
//!
//! Any client can add a member at any address, and the leader would send the store there.
//! So a node that only this machine can reach connects only to this machine. A remote
//! peer could not answer it anyway. And without TLS, a node of a local cluster connects only to
//! processes of the cluster's owner, because any user can take the port of a stopped node.

use std::net::SocketAddr;
use std::time::Duration;
use std::{io, thread};

use socket2::SockRef;
use tokio::sync::oneshot;
use tokio::time::timeout;

use kvraft_config::{Address, PeerEndpoint, PeerUrls};
use kvraft_net::local_users::LocalUsers;
use kvraft_net::tls::Credentials;
use kvraft_rpc::{Socket, Stream, connect};
use kvraft_types::ClusterId;

/// Time limit for resolving a name, and for connecting to each address.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Time limit for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// Time after which data that another machine has not acknowledged ends the connection. The peer
/// may have a new address, and only a new connection looks it up.
const ACK_TIMEOUT: Duration = Duration::from_secs(2);

/// The same for a connection that can fill its link, and then needs long to recover from losses.
const BULK_ACK_TIMEOUT: Duration = Duration::from_secs(30);

/// Servers to which a node connects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    Anywhere,
    ThisMachine,
    /// Processes of this user, or of root.
    Owner,
}

/// Connector for one peer.
#[derive(Debug)]
pub struct PeerConnector {
    routes: Vec<Route>,
    current: usize,
    /// Number of URLs that have failed since one worked, or since all had failed.
    failed: usize,
    reach: Reach,
    ack_timeout: Duration,
}

/// One URL of the peer.
#[derive(Debug)]
struct Route {
    endpoint: PeerEndpoint,
    /// Pending answer of the resolver.
    lookup: Option<oneshot::Receiver<io::Result<Vec<SocketAddr>>>>,
}

impl PeerConnector {
    pub fn new(urls: &PeerUrls, reach: Reach) -> PeerConnector {
        let route = |endpoint: &PeerEndpoint| Route { endpoint: endpoint.clone(), lookup: None };
        let routes = urls.iter().map(|url| route(&url.place)).collect();
        PeerConnector { routes, current: 0, failed: 0, reach, ack_timeout: ACK_TIMEOUT }
    }

    /// Connects to the current URL, or returns the reason for the failure. With TLS, the server
    /// must prove that it is the member of `cluster` at that URL.
    pub async fn connect_as_peer(
        &mut self,
        cluster: ClusterId,
        tls: Option<&Credentials>,
    ) -> Result<Socket, String> {
        let stream = self.connect().await?;
        let endpoint = &self.routes[self.current].endpoint;
        let (host, at) = match endpoint {
            PeerEndpoint::Host { name, port } => (Some(name.as_str()), format!("{name}:{port}")),
            PeerEndpoint::Address(address) => (None, address.to_string()),
        };
        let socket = timeout(HANDSHAKE_TIMEOUT, Socket::client(stream, tls, host))
            .await
            .map_err(|_| format!("{at}: no answer to the TLS handshake"))?
            .map_err(|error| format!("{at}: {error}"))?;
        if tls.is_some_and(Credentials::names_peers_by_host) {
            // The handshake has checked the host.
            return Ok(socket);
        }
        match socket.remote().as_deref().map(|remote| &remote.info) {
            Some(info) if !info.peer_names.iter().any(|it| it.matches(cluster, endpoint)) => {
                let names = info.describe_peer_names();
                Err(format!("the server at {at} has the certificate {info}, which is {names}"))
            }
            _ => Ok(socket),
        }
    }

    /// Opens the main connection, and one for urgent messages unless the URL is a Unix socket.
    pub async fn connect_both(
        &mut self,
        cluster: ClusterId,
        tls: Option<&Credentials>,
    ) -> Result<(Socket, Option<Socket>), String> {
        self.ack_timeout = BULK_ACK_TIMEOUT;
        let main = self.connect_as_peer(cluster, tls).await;
        self.ack_timeout = ACK_TIMEOUT;
        match self.routes[self.current].endpoint {
            PeerEndpoint::Address(Address::Unix(_)) => Ok((main?, None)),
            _ => Ok((main?, Some(self.connect_as_peer(cluster, tls).await?))),
        }
    }

    async fn connect(&mut self) -> Result<Stream, String> {
        let mut last_error = String::new();
        for address in self.routes[self.current].addresses().await? {
            if self.reach != Reach::Anywhere && !is_local(&address) {
                last_error = format!(
                    "will not connect to {address}: this node accepts peers only from its own \
                     machine; give the member a loopback address, or remove it"
                );
                continue;
            }
            match timeout(TIMEOUT, connect(&address)).await {
                Ok(Ok(_)) if self.reach == Reach::Owner && !is_owners(&address) => {
                    last_error = format!("will not use {address}: another user listens there");
                }
                Ok(Ok(stream)) => {
                    if let (Stream::Tcp(socket), false) = (&stream, is_local(&address)) {
                        // Without it, the sender's own timeout still ends the connection.
                        let _ = SockRef::from(socket).set_tcp_user_timeout(Some(self.ack_timeout));
                    }
                    return Ok(stream);
                }
                Ok(Err(error)) => last_error = error.to_string(),
                Err(_) => last_error = format!("cannot connect to {address}: no answer"),
            }
        }
        Err(last_error)
    }

    /// Records that the peer answers at the current URL.
    pub fn works(&mut self) {
        self.failed = 0;
    }

    /// Moves on to the next URL, because the peer does not answer at the current one. Returns true
    /// if all URLs have failed.
    pub fn fails(&mut self) -> bool {
        self.current = (self.current + 1) % self.routes.len();
        self.failed = (self.failed + 1) % self.routes.len();
        self.failed == 0
    }
}

impl Route {
    async fn addresses(&mut self) -> Result<Vec<Address>, String> {
        let (name, port) = match &self.endpoint {
            PeerEndpoint::Address(address) => return Ok(vec![address.clone()]),
            PeerEndpoint::Host { name, port } => (name.clone(), *port),
        };
        let failed = |why: &dyn std::fmt::Display| format!("cannot look up {name}: {why}");
        let answer = match &mut self.lookup {
            // The last attempt timed out before the resolver answered.
            Some(answer) => answer,
            none => none.insert(resolve(name.clone(), port).map_err(|error| failed(&error))?),
        };
        let found = timeout(TIMEOUT, answer).await.map_err(|_| failed(&"no answer"))?;
        self.lookup = None;
        match found {
            Ok(Ok(found)) if !found.is_empty() => Ok(found.into_iter().map(Address::Tcp).collect()),
            Ok(Err(error)) => Err(failed(&error)),
            Ok(Ok(_)) | Err(_) => Err(failed(&"it has no address")),
        }
    }
}

/// True if only programs on this machine can use `address`.
pub fn is_local(address: &Address) -> bool {
    match address {
        Address::Unix(_) => true,
        Address::Tcp(at) => at.ip().to_canonical().is_loopback(),
    }
}

/// The permissions of its directory protect a Unix socket.
fn is_owners(address: &Address) -> bool {
    match address {
        Address::Unix(_) => true,
        Address::Tcp(at) => LocalUsers::owner().check_server(*at).is_ok(),
    }
}

fn resolve(name: String, port: u16) -> io::Result<oneshot::Receiver<io::Result<Vec<SocketAddr>>>> {
    let (answer, receiver) = oneshot::channel();
    thread::Builder::new().name("look-up".into()).spawn(move || {
        let found = kvraft_net::resolver::resolve_blocking(&name, port);
        // The receiver is gone if the member has left.
        let _ = answer.send(found);
    })?;
    Ok(receiver)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_local_node_connects_only_to_loopback_addresses() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let connect = async |ip: &str, reach| {
            let address = Address::Tcp(SocketAddr::new(ip.parse().unwrap(), port));
            PeerConnector::new(&address.into(), reach).connect().await
        };
        connect("127.0.0.1", Reach::Owner).await.unwrap();
        // This is not a loopback address, but Linux routes it to 127.0.0.1.
        connect("0.0.0.0", Reach::Anywhere).await.unwrap();
        let refusal = connect("0.0.0.0", Reach::ThisMachine).await.unwrap_err();
        assert!(refusal.starts_with("will not connect to tcp:0.0.0.0:"), "{refusal}");
    }
}
