//! Hosts and endpoints, as users write them.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::peer_urls::{PeerUrl, ip, is_name};
use super::{Address, PeerEndpoint, PeerUrls};

/// Default port for clients, the same as etcd's.
pub const CLIENT_PORT: u16 = 2379;

/// Default port for peers, the same as etcd's.
pub const PEER_PORT: u16 = 2380;

/// Host name or IP address with a port. Two spellings of the same text are equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct HostPort {
    /// In lower case, and without brackets.
    host: String,
    port: u16,
}

impl HostPort {
    /// Parses `HOST[:PORT]`. A URL's `http://` or `https://` is accepted too.
    pub fn parse(text: &str, default_port: u16) -> Result<HostPort, String> {
        let wrong = || format!("`{text}` is not a valid address: write HOST or HOST:PORT");
        let bare = text.trim();
        let url = bare.strip_prefix("http://").or_else(|| bare.strip_prefix("https://"));
        let bare = url.map_or(bare, |rest| rest.trim_end_matches('/'));
        let address = |host: &str| ip(host).or_else(|| host.parse::<IpAddr>().ok());
        let (host, port) = match bare.rsplit_once(':') {
            Some((host, port)) if address(bare).is_none() => {
                (host, port.parse().ok().filter(|port| *port != 0).ok_or_else(wrong)?)
            }
            _ => (bare, default_port),
        };
        let host = match address(host) {
            Some(address) => address.to_string(),
            // Programs such as ssh would take a leading hyphen for an option.
            None if is_name(host) && !host.starts_with('-') => host.to_ascii_lowercase(),
            None => return Err(wrong()),
        };
        Ok(HostPort { host, port })
    }

    /// Returns the host and port of `place`, or `None` for a Unix socket.
    pub fn of(place: &PeerEndpoint) -> Option<HostPort> {
        let (host, port) = match place {
            PeerEndpoint::Address(Address::Unix(_)) => return None,
            PeerEndpoint::Address(Address::Tcp(at)) => (at.ip().to_string(), at.port()),
            PeerEndpoint::Host { name, port } => (name.to_ascii_lowercase(), *port),
        };
        Some(HostPort { host, port })
    }

    /// Returns the first host in a member's string from the log.
    pub fn of_member(text: &str) -> Option<HostPort> {
        text.parse::<PeerUrls>().ok()?.iter().find_map(|url| HostPort::of(&url.place))
    }

    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the host without its domain.
    pub fn short_name(&self) -> &str {
        match self.ip() {
            Some(_) => &self.host,
            None => self.host.split('.').next().unwrap_or_default(),
        }
    }

    pub fn ip(&self) -> Option<IpAddr> {
        self.host.parse().ok()
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    pub fn with_port(&self, port: u16) -> HostPort {
        HostPort { host: self.host.clone(), port }
    }

    pub fn place(&self) -> PeerEndpoint {
        match self.ip() {
            Some(ip) => PeerEndpoint::Address(Address::Tcp(SocketAddr::new(ip, self.port))),
            None => PeerEndpoint::Host { name: self.host.clone(), port: self.port },
        }
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

impl TryFrom<String> for HostPort {
    type Error = String;
    fn try_from(text: String) -> Result<HostPort, String> {
        HostPort::parse(&text, PEER_PORT)
    }
}

impl From<HostPort> for String {
    fn from(host: HostPort) -> String {
        host.to_string()
    }
}

/// Address at which a client reaches a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Endpoint {
    /// `[http[s]://]HOST[:PORT]`: a port that serves etcd's API and the native one. `has_tls` is
    /// set if there was a scheme.
    Host { at: HostPort, has_tls: Option<bool> },
    /// `unix:/PATH` or `tcp:IP:PORT`: a socket that may serve only the native API.
    Native(Address),
}

impl Endpoint {
    pub fn place(&self) -> PeerEndpoint {
        match self {
            Endpoint::Host { at, .. } => at.place(),
            Endpoint::Native(address) => PeerEndpoint::Address(address.clone()),
        }
    }

    /// Returns the host and port, or `None` for a Unix socket.
    pub fn host(&self) -> Option<HostPort> {
        HostPort::of(&self.place())
    }
}

impl From<HostPort> for Endpoint {
    fn from(at: HostPort) -> Endpoint {
        Endpoint::Host { at, has_tls: None }
    }
}

impl FromStr for Endpoint {
    type Err = String;

    fn from_str(text: &str) -> Result<Endpoint, String> {
        let has_tls = match text.trim().split_once(':') {
            Some(("unix" | "tcp", _)) => {
                return text.parse().map(Endpoint::Native).map_err(|error| error.to_string());
            }
            Some((scheme, rest)) if rest.starts_with("//") => Some(scheme == "https"),
            _ => None,
        };
        Ok(Endpoint::Host { at: HostPort::parse(text, CLIENT_PORT)?, has_tls })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Endpoint::Host { at, has_tls: None } => at.fmt(f),
            Endpoint::Host { at, has_tls: Some(false) } => write!(f, "http://{at}"),
            Endpoint::Host { at, has_tls: Some(true) } => write!(f, "https://{at}"),
            Endpoint::Native(address) => address.fmt(f),
        }
    }
}

impl From<&HostPort> for PeerUrls {
    fn from(host: &HostPort) -> PeerUrls {
        PeerUrls(vec![PeerUrl { text: format!("http://{host}"), place: host.place() }])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_read_in_every_usual_spelling() {
        for (text, canonical) in [
            ("H1.Example", "h1.example:2379"),
            (" h1:7 ", "h1:7"),
            ("https://h1:7/", "https://h1:7"),
            ("http://192.0.2.1", "http://192.0.2.1:2379"),
            ("0::1", "[::1]:2379"),
            ("[::1]", "[::1]:2379"),
            ("[::1]:7", "[::1]:7"),
            ("tcp:127.0.0.1:7", "tcp:127.0.0.1:7"),
            ("unix:/a b", "unix:/a b"),
        ] {
            let endpoint: Endpoint = text.parse().unwrap();
            assert_eq!(endpoint.to_string(), canonical);
            assert_eq!(canonical.parse(), Ok(endpoint));
        }
        for text in ["", "h:", "h:0", "h:x", "-oProxy", "a b", "ftp://h:1", "h:1/p", "300.0.0.1"] {
            assert!(text.parse::<Endpoint>().unwrap_err().contains("not a valid"), "{text}");
        }
    }

    #[test]
    fn a_host_survives_the_log() {
        for text in ["h1.example:2380", "192.0.2.1:1", "[::1]:1", "localhost:1"] {
            let host = HostPort::parse(text, PEER_PORT).unwrap();
            assert_eq!(HostPort::of_member(&PeerUrls::from(&host).to_string()), Some(host));
        }
    }
}
