//! Endpoints with their connections, and the choice of the next endpoint.
//!
//! All calls use the same endpoint as long as it works, so a program reads from the server that got
//! its writes. If a single call fails there, all further calls use the next endpoint.

use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tonic::transport::{Channel, Endpoint};

use kvraft_net::resolver::resolve;
use kvraft_net::tls::{Credentials, MaybeTlsStream, Protocol};
use kvraft_types::ClusterId;

/// Time limit for connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Interval between pings on a connection with calls in flight. A paused member keeps its sockets
/// open, so without pings a watch there would be silent for ever. etcd disconnects clients that
/// send pings more often than every 5 s.
const PING_INTERVAL: Duration = Duration::from_secs(6);
/// Time limit for the answer to a ping.
const PING_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum number of endpoints of a client.
pub(super) const MAX_ENDPOINTS: usize = 64;

/// Endpoint with its connection.
#[derive(Debug)]
pub(super) struct EndpointChannel {
    /// Address as `host:port`.
    pub(super) name: String,
    /// Connects when it is first used, and again after the connection is lost.
    pub(super) channel: Channel,
    pub(super) tls: Option<Credentials>,
    /// Cluster that every call names.
    pub(super) expected_cluster: Cell<Option<ClusterId>>,
    /// Time of the last answer.
    answered_at: Cell<Option<Instant>>,
}

impl EndpointChannel {
    /// Parses `host:port`, with or without a scheme. Does not connect.
    pub(super) fn parse(text: &str, tls: Option<&Credentials>) -> Result<EndpointChannel, String> {
        EndpointChannel::new(text, tls, None)
    }

    /// Returns another connection to this endpoint, with a receive window of `bytes` per stream.
    pub(super) fn with_window(&self, bytes: u32) -> EndpointChannel {
        let other = EndpointChannel::new(&self.name, self.tls.as_ref(), Some(bytes));
        let expected_cluster = self.expected_cluster.clone();
        EndpointChannel { expected_cluster, ..other.expect("the name was parsed before") }
    }

    fn new(text: &str, tls: Option<&Credentials>, window: Option<u32>) -> Result<Self, String> {
        let name = match (text.split_once("://"), tls) {
            (Some(("http", name)), None) | (Some(("https", name)), Some(_)) => name,
            (Some(("https", _)), None) => {
                return Err(format!("`{text}` needs TLS: name the authority to trust (--cacert)"));
            }
            (Some(("http", _)), Some(_)) => {
                return Err(format!("`{text}` has no TLS: write https://, or omit --cacert"));
            }
            _ => text,
        };
        let name = name.trim_end_matches('/');
        let wrong = || format!("`{text}` is not a valid etcd endpoint: use `host:port`");
        let (host, port) = name.rsplit_once(':').ok_or_else(wrong)?;
        let port: u16 = port.parse().map_err(|_| wrong())?;
        if host.is_empty() || host.contains('/') {
            return Err(wrong());
        }
        let endpoint = Endpoint::from_shared(format!("http://{name}"))
            .map_err(|_| wrong())?
            .initial_stream_window_size(window)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT);
        let channel = match tls.cloned() {
            None => {
                let mut connector = HttpConnector::new_with_resolver(tower::service_fn(look_up));
                connector.set_nodelay(true);
                connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
                endpoint.connect_with_connector_lazy(connector)
            }
            Some(tls) => {
                let host = host.trim_matches(['[', ']']).to_owned();
                let connect = move |_| connect_with_tls(tls.clone(), host.clone(), port);
                endpoint.connect_with_connector_lazy(tower::service_fn(connect))
            }
        };
        Ok(EndpointChannel {
            name: name.to_owned(),
            channel,
            tls: tls.cloned(),
            expected_cluster: Cell::new(None),
            answered_at: Cell::new(None),
        })
    }

    /// Records that a server has just answered there.
    pub(super) fn record_answer(&self) {
        self.answered_at.set(Some(Instant::now()));
    }

    pub(super) fn has_answered_within(&self, time: Duration) -> bool {
        self.answered_at.get().is_some_and(|at| at.elapsed() <= time)
    }
}

/// Returns the addresses of a host. The connector sets their port.
async fn look_up(host: Name) -> io::Result<std::vec::IntoIter<SocketAddr>> {
    resolve(host.as_str(), 0).await.map(Vec::into_iter)
}

async fn connect_with_tls(
    tls: Credentials,
    host: String,
    port: u16,
) -> io::Result<TokioIo<MaybeTlsStream>> {
    let connect = async {
        let socket = TcpStream::connect(&resolve(&host, port).await?[..]).await?;
        socket.set_nodelay(true)?;
        let mut stream = tls.connect(socket, &host, Protocol::Grpc).await?;
        stream.confirm().await?;
        Ok(TokioIo::new(stream))
    };
    timeout(CONNECT_TIMEOUT, connect).await?
}

/// All endpoints of a client.
#[derive(Debug)]
pub(super) struct Pool {
    pub(super) endpoints: Vec<Rc<EndpointChannel>>,
    current: Cell<usize>,
}

impl Pool {
    /// Creates a pool of at least one endpoint.
    pub(super) fn new(endpoints: Vec<Rc<EndpointChannel>>) -> Pool {
        Pool { endpoints, current: Cell::new(0) }
    }

    /// Returns the endpoint for the next call.
    pub(super) fn pick(&self) -> &Rc<EndpointChannel> {
        &self.endpoints[self.current.get() % self.endpoints.len()]
    }

    /// Returns all endpoints, beginning with the one for the next call.
    pub(super) fn round_robin(&self) -> impl Iterator<Item = Rc<EndpointChannel>> {
        self.endpoints.iter().cycle().skip(self.current.get()).take(self.endpoints.len()).cloned()
    }

    /// Makes further calls use this endpoint, because it answers.
    pub(super) fn choose(&self, target: &Rc<EndpointChannel>) {
        if let Some(index) = self.endpoints.iter().position(|it| Rc::ptr_eq(it, target)) {
            self.current.set(index);
        }
    }

    /// Makes further calls use the next endpoint after a failure, unless they already use another
    /// one.
    pub(super) fn failed(&self, endpoint: &str) {
        if self.pick().name == endpoint {
            self.current.set((self.current.get() + 1) % self.endpoints.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn endpoints_are_parsed_with_or_without_a_scheme() {
        for (text, name) in [
            ("127.0.0.1:2379", "127.0.0.1:2379"),
            ("http://localhost:2379/", "localhost:2379"),
            ("[::1]:2379", "[::1]:2379"),
        ] {
            assert_eq!(EndpointChannel::parse(text, None).unwrap().name, name);
        }
        for wrong in
            ["", "localhost", "unix:/run/x", "https://a:1", "a:99999", "http://a:1/b", ":1"]
        {
            assert!(EndpointChannel::parse(wrong, None).is_err(), "{wrong}");
        }
    }

    #[tokio::test]
    async fn repeated_failures_of_one_endpoint_cause_one_failover() {
        let endpoints =
            ["a:1", "b:2", "c:3"].map(|text| Rc::new(EndpointChannel::parse(text, None).unwrap()));
        let pool = Pool::new(endpoints.to_vec());
        pool.failed("a:1");
        pool.failed("a:1");
        assert_eq!(pool.pick().name, "b:2");
        pool.failed("b:2");
        pool.failed("c:3");
        assert_eq!(pool.pick().name, "a:1");
    }
}
