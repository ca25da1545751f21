//! Name of a node in its certificate: the URI `kvraft://CLUSTER/HOST[:PORT]`.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use kvraft_config::{Address, PeerEndpoint, PeerUrls};
use kvraft_types::ClusterId;

/// Cluster and peer address of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerName {
    pub cluster: ClusterId,
    /// Host name or IP address, without brackets.
    pub host: String,
    /// `None` stands for every port. Nodes on one host need the port to be told apart.
    pub port: Option<u16>,
}

impl PeerName {
    /// Parses `HOST` or `HOST:PORT`.
    pub fn parse(cluster: ClusterId, address: &str) -> Option<PeerName> {
        let endpoint = |address: String| {
            let urls = PeerUrls::from_urls(&[format!("http://{address}")])?;
            PeerName::of(cluster, &urls.iter().next()?.place)
        };
        let any_port = || Some(PeerName { port: None, ..endpoint(format!("{address}:1"))? });
        endpoint(address.to_owned()).or_else(any_port)
    }

    pub(super) fn from_uri(uri: &str) -> Option<PeerName> {
        let (cluster, address) = uri.strip_prefix("kvraft://")?.split_once('/')?;
        PeerName::parse(ClusterId(cluster.parse().ok()?), address)
    }

    /// Returns the name of the node at `endpoint`, or `None` for a Unix socket.
    pub fn of(cluster: ClusterId, endpoint: &PeerEndpoint) -> Option<PeerName> {
        let (host, port) = match endpoint {
            PeerEndpoint::Address(Address::Unix(_)) => return None,
            PeerEndpoint::Address(Address::Tcp(at)) => (at.ip().to_string(), at.port()),
            PeerEndpoint::Host { name, port } => (name.clone(), *port),
        };
        Some(PeerName { cluster, host, port: Some(port) })
    }

    /// True if this names the member of `cluster` at `endpoint`.
    pub fn matches(&self, cluster: ClusterId, endpoint: &PeerEndpoint) -> bool {
        let (is_host, port) = match endpoint {
            PeerEndpoint::Address(Address::Unix(_)) => return false,
            PeerEndpoint::Address(Address::Tcp(at)) => {
                (self.host.parse::<IpAddr>() == Ok(at.ip()), at.port())
            }
            PeerEndpoint::Host { name, port } => {
                let name = name.trim_end_matches('.');
                (name.eq_ignore_ascii_case(self.host.trim_end_matches('.')), *port)
            }
        };
        self.cluster == cluster && is_host && self.port.is_none_or(|own| own == port)
    }
}

/// Writes the URI.
impl fmt::Display for PeerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "kvraft://{}/", self.cluster.0)?;
        match self.host.contains(':') {
            true => write!(f, "[{}]", self.host)?,
            false => f.write_str(&self.host)?,
        }
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(uri: &str, url: &str) -> bool {
        let name = PeerName::from_uri(uri).unwrap();
        assert_eq!(name.to_string(), uri);
        let urls = PeerUrls::from_urls(&[url.to_owned()]).unwrap();
        urls.iter().any(|url| name.matches(ClusterId(7), &url.place))
    }

    #[test]
    fn cluster_host_and_port_must_all_match() {
        assert!(matches("kvraft://7/127.0.0.1:1", "http://127.0.0.1:1"));
        assert!(matches("kvraft://7/[::1]", "https://[0::1]:9"));
        assert!(matches("kvraft://7/a.example", "http://A.example.:9"));
        assert!(!matches("kvraft://8/127.0.0.1:1", "http://127.0.0.1:1"));
        assert!(!matches("kvraft://7/127.0.0.1:1", "http://127.0.0.1:10"));
        assert!(!matches("kvraft://7/127.0.0.1", "http://127.0.0.10:1"));
        assert!(!matches("kvraft://7/a.example", "http://b.a.example:1"));
        assert!(!matches("kvraft://7/localhost", "unix:///peer.sock"));
    }

    #[test]
    fn other_uris_name_no_node() {
        for uri in ["spiffe://7/a", "kvraft://7", "kvraft://7/", "kvraft://x/a", "kvraft://7/a:0"] {
            assert_eq!(PeerName::from_uri(uri), None, "{uri}");
        }
    }
}
