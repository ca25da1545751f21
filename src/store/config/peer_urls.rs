//! Peer URLs of a member, as etcd clients write them. They may contain host names.
//!
//! The log stores one string per member ([`Configuration`](kvraft_core_api::Configuration)). If an
//! [`Address`] is equivalent to the URLs, the log stores the address: `tcp:10.0.0.1:2380` for
//! `http://10.0.0.1:2380`. Otherwise it stores `urls:`, followed by the URLs separated by spaces.
//! Version 0.1 can only read addresses, so the second form is accepted only from version 5 of the
//! state machine on.
//!
//! The setting `[tls]` decides whether peers use TLS, so `https` is treated like `http`.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::str::FromStr;

use super::{Address, AddressError};

const PREFIX: &str = "urls:";

/// Maximum length of a DNS host name.
const MAX_HOST_BYTES: usize = 253;

/// One or more URLs of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerUrls(pub(super) Vec<PeerUrl>);

/// One URL and the place it refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerUrl {
    /// The URL as the client wrote it.
    pub text: String,
    pub place: PeerEndpoint,
}

/// Place at which a node can be reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerEndpoint {
    /// Socket that needs no lookup.
    Address(Address),
    /// Host name, resolved again for each connection.
    Host {
        /// Name to look up.
        name: String,
        /// TCP port.
        port: u16,
    },
}

impl PeerUrls {
    /// Maximum length of a member's string in the log.
    pub const MAX_BYTES: usize = 1024;

    /// Parses the URLs of a client and keeps their order. Returns `None` if any of them cannot be
    /// used to reach a peer.
    pub fn from_urls(urls: &[String]) -> Option<PeerUrls> {
        let parsed: Option<Vec<PeerUrl>> = urls.iter().map(|url| PeerUrl::parse(url)).collect();
        let urls = PeerUrls(parsed.filter(|urls| !urls.is_empty())?);
        let text = urls.to_string();
        // A space in the path of a Unix socket would end its URL.
        let reads_back = text.parse().is_ok_and(|read: PeerUrls| read == urls);
        (reads_back && text.len() <= PeerUrls::MAX_BYTES).then_some(urls)
    }

    /// Appends the places of `other` that are new, unless they exceed the limit. The result is not
    /// for the log: its text does not read back if the path of a socket has a space.
    pub fn followed_by(&self, other: &PeerUrls) -> Option<PeerUrls> {
        let new = other.iter().filter(|url| self.iter().all(|own| own.place != url.place));
        let all = PeerUrls(self.iter().chain(new).cloned().collect());
        (all.to_string().len() <= PeerUrls::MAX_BYTES).then_some(all)
    }

    pub fn iter(&self) -> impl Iterator<Item = &PeerUrl> {
        self.0.iter()
    }

    /// Returns the equivalent address, if there is one, for programs that can only read addresses.
    pub fn as_address(&self) -> Option<Address> {
        match &self.0[..] {
            [PeerUrl { place: PeerEndpoint::Address(address), .. }] => Some(address.clone()),
            [PeerUrl { place: PeerEndpoint::Host { name, port }, .. }] if name == "localhost" => {
                Some(Address::Tcp(SocketAddr::new(Ipv4Addr::LOCALHOST.into(), *port)))
            }
            _ => None,
        }
    }

    /// True if `text` from the log contains URLs rather than an address.
    pub fn are_in(text: &str) -> bool {
        text.starts_with(PREFIX)
    }

    /// True if two members' strings from the log share a place.
    pub fn overlap(one: &str, other: &str) -> bool {
        match (one.parse::<PeerUrls>(), other.parse::<PeerUrls>()) {
            (Ok(one), Ok(other)) => one.iter().any(|a| other.iter().any(|b| a.place == b.place)),
            _ => one == other,
        }
    }
}

impl PeerUrl {
    fn parse(url: &str) -> Option<PeerUrl> {
        let text = url.trim();
        let place = match text.split_once(':')? {
            ("http" | "https", rest) => {
                let (host, port) = rest.strip_prefix("//")?.rsplit_once(':')?;
                let digits = port.bytes().all(|byte| byte.is_ascii_digit());
                let port = port.parse().ok().filter(|port| digits && *port != 0)?;
                match ip(host) {
                    Some(ip) => PeerEndpoint::Address(Address::Tcp(SocketAddr::new(ip, port))),
                    None if is_name(host) => PeerEndpoint::Host { name: host.to_owned(), port },
                    None => return None,
                }
            }
            ("unix" | "unixs", rest) => {
                let path = rest.strip_prefix("//").unwrap_or(rest);
                path.starts_with('/')
                    .then(|| PeerEndpoint::Address(Address::Unix(PathBuf::from(path))))?
            }
            _ => return None,
        };
        Some(PeerUrl { text: text.to_owned(), place })
    }
}

pub(super) fn ip(host: &str) -> Option<IpAddr> {
    match host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
        Some(host) => host.parse().ok().map(IpAddr::V6),
        None => host.parse().ok().map(IpAddr::V4),
    }
}

/// True if `host` is a valid host name. If its last label is a number, it is a misspelt IP address.
pub(super) fn is_name(host: &str) -> bool {
    let labels: Vec<&str> = host.strip_suffix('.').unwrap_or(host).split('.').collect();
    let is_label = |label: &&str| {
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
        (1..=63).contains(&label.len()) && label.bytes().all(allowed)
    };
    let is_number = |label: &&str| label.bytes().all(|byte| byte.is_ascii_digit());
    host.len() <= MAX_HOST_BYTES
        && labels.iter().all(is_label)
        && labels.last().is_some_and(|last| !is_number(last))
}

/// Returns the address as etcd writes it.
fn url_of(address: &Address) -> String {
    match address {
        Address::Tcp(address) => format!("http://{address}"),
        Address::Unix(path) => format!("unix://{}", path.display()),
    }
}

impl From<Address> for PeerUrls {
    fn from(address: Address) -> PeerUrls {
        PeerUrls(vec![PeerUrl { text: url_of(&address), place: PeerEndpoint::Address(address) }])
    }
}

/// Writes the string that the log stores.
impl fmt::Display for PeerUrls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [PeerUrl { text, place: PeerEndpoint::Address(address) }] = &self.0[..]
            && *text == url_of(address)
        {
            return write!(f, "{address}");
        }
        let urls: Vec<&str> = self.iter().map(|url| url.text.as_str()).collect();
        write!(f, "{PREFIX}{}", urls.join(" "))
    }
}

impl FromStr for PeerUrls {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<PeerUrls, AddressError> {
        let Some(urls) = text.strip_prefix(PREFIX) else {
            return text.parse().map(|address: Address| address.into());
        };
        let urls: Option<Vec<PeerUrl>> = urls.split(' ').map(PeerUrl::parse).collect();
        urls.map(PeerUrls).ok_or_else(|| AddressError(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(urls: &[&str]) -> Option<PeerUrls> {
        PeerUrls::from_urls(&urls.iter().map(|url| (*url).to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn urls_round_trip_and_a_plain_address_stays_an_address() {
        for (given, text, address) in [
            (&["http://127.0.0.1:2380"][..], "tcp:127.0.0.1:2380", Some("tcp:127.0.0.1:2380")),
            (&["http://[::1]:2380"], "tcp:[::1]:2380", Some("tcp:[::1]:2380")),
            (&["unix:///a b/peer.sock"], "unix:/a b/peer.sock", Some("unix:/a b/peer.sock")),
            (&["https://127.0.0.1:1"], "urls:https://127.0.0.1:1", Some("tcp:127.0.0.1:1")),
            (&["http://localhost:1"], "urls:http://localhost:1", Some("tcp:127.0.0.1:1")),
            (&["unixs:/p"], "urls:unixs:/p", Some("unix:/p")),
            (&["http://etcd-1.example:2380"], "urls:http://etcd-1.example:2380", None),
            (
                &["http://b.example.:2", "http://127.0.0.1:1"],
                "urls:http://b.example.:2 http://127.0.0.1:1",
                None,
            ),
        ] {
            let parsed = urls(given).unwrap();
            assert_eq!(parsed.to_string(), text);
            assert_eq!(text.parse(), Ok(parsed.clone()));
            assert!(parsed.iter().map(|url| url.text.as_str()).eq(given.iter().copied()));
            assert_eq!(parsed.as_address().map(|it| it.to_string()).as_deref(), address);
            assert_eq!(PeerUrls::are_in(text), text.parse::<Address>().is_err());
        }
    }

    #[test]
    fn unusable_urls_are_refused() {
        for url in [
            "",
            "127.0.0.1:2380",
            "http://127.0.0.1",
            "http://127.0.0.1:",
            "http://127.0.0.1:0",
            "http://127.0.0.1:+1",
            "http://127.0.0.1:99999",
            "http://127.0.0.1:2380/path",
            "http://127.0.0.1:2380/",
            "http://300.0.0.1:2380",
            "http://:2380",
            "http://a..example:2380",
            "http://user@a.example:2380",
            "http://two words:2380",
            "http:127.0.0.1:2380",
            "ftp://127.0.0.1:2380",
            "unix://relative",
            &format!("http://{}:1", ["long"; 60].join(".")),
        ] {
            assert_eq!(urls(&[url]), None, "{url}");
            assert_eq!(urls(&["http://127.0.0.1:1", url]), None, "{url}");
        }
        assert_eq!(urls(&[]), None);
        assert_eq!(urls(&["unix:///a b", "http://a:1"]), None, "it could not be read back");
        assert_eq!(urls(&["http://a.example:1"; 100]), None, "too long");
    }

    #[test]
    fn two_members_overlap_if_they_share_an_endpoint() {
        let both = "urls:http://a.example:1 https://127.0.0.1:2";
        assert!(PeerUrls::overlap(both, "tcp:127.0.0.1:2"));
        assert!(PeerUrls::overlap("urls:https://a.example:1", both));
        assert!(!PeerUrls::overlap(both, "urls:http://a.example:2"));
        assert!(!PeerUrls::overlap("unix:/1", "unix:/2"));
    }
}
