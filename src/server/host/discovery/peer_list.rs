//! The list of hosts, and this host's entry in it.

use std::net::UdpSocket;
use std::path::{Path, PathBuf};

use kvraft_config::{HostPort, MAX_NODES, PEER_PORT};
use kvraft_replica::hosts::join;
use kvraft_text::limited;

/// Maximum size of a file with hosts.
const MAX_FILE_BYTES: u64 = 64 << 10;

/// Source of the list of hosts.
#[derive(Clone, Debug)]
pub enum PeerSource {
    /// Hosts separated by commas.
    List(String),
    /// File with hosts, which is read again while the node runs.
    File(PathBuf),
}

/// Returns the hosts in sorted order.
pub fn read(source: &PeerSource) -> Result<Vec<HostPort>, String> {
    match source {
        PeerSource::List(text) => parse(text).map_err(|why| format!("--peers: {why}")),
        PeerSource::File(path) => {
            let hosts = read_text(path).and_then(|text| parse(&text));
            hosts.map_err(|why| format!("{}: {why}", path.display()))
        }
    }
}

fn read_text(path: &Path) -> Result<String, String> {
    let bytes = limited::read_file(path, MAX_FILE_BYTES)
        .map_err(|error| format!("cannot read the hosts: {error}"))?;
    kvraft_text::decode(&bytes).map_err(|why| why.to_string())
}

/// Hosts are separated by commas, spaces or lines, and `#` begins a comment.
fn parse(text: &str) -> Result<Vec<HostPort>, String> {
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default());
    let words = lines.flat_map(|line| line.split(|c: char| c == ',' || c.is_whitespace()));
    let hosts = words.filter(|word| !word.is_empty()).map(|it| HostPort::parse(it, PEER_PORT));
    let mut hosts = hosts.collect::<Result<Vec<_>, _>>()?;
    hosts.sort();
    if let Some(pair) = hosts.windows(2).find(|pair| pair[0] == pair[1]) {
        return Err(format!("{} is listed twice", pair[0]));
    }
    match hosts.len() {
        0 => Err("no host is listed: list every host of the cluster, including this one".into()),
        count if count > MAX_NODES as usize => {
            Err(format!("{count} hosts are listed, but the limit is {MAX_NODES}"))
        }
        _ => Ok(hosts),
    }
}

/// Returns this host's entry: the one that `--host` names, or else the one with this machine's
/// name, or else the one with one of its addresses.
pub fn find_own(hosts: &[HostPort], given: Option<&str>) -> Result<HostPort, String> {
    let select = |is_own: &dyn Fn(&HostPort) -> bool| -> Vec<HostPort> {
        hosts.iter().filter(|host| is_own(host)).cloned().collect()
    };
    let system = rustix::system::uname();
    let name = given.map_or_else(|| system.nodename().to_string_lossy(), Into::into);
    let mut found = select(&|host| is_named(host, &name));
    if found.is_empty() && given.is_none() {
        found = select(&is_local);
    }
    match &found[..] {
        [own] => Ok(own.clone()),
        [] => Err(format!(
            "this host, {name}, is not among the peers ({}): add it, or name its entry with --host",
            join(hosts)
        )),
        _ => Err(format!(
            "{} all refer to this host: list it once, or name this node's entry with --host",
            join(&found)
        )),
    }
}

/// True if `name` is the host, with or without its port. One of the two may lack the domain.
fn is_named(host: &HostPort, name: &str) -> bool {
    let Ok(named) = HostPort::parse(name, host.port()) else { return false };
    named.port() == host.port()
        && (named == *host
            || named.host() == host.short_name()
            || named.short_name() == host.host())
}

/// True if the host resolves to an address of this machine. Only such an address can be bound.
fn is_local(host: &HostPort) -> bool {
    let mut addresses =
        kvraft_net::resolver::resolve_blocking(host.host(), 0).into_iter().flatten();
    addresses.any(|address| UdpSocket::bind(address).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_editors_save_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "\u{feff}# our hosts\r\nH2, h1:7 # first\r\n\r\n\thttps://h3\r\n";
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &utf16] {
            std::fs::write(file.path(), bytes).unwrap();
            let hosts = read(&PeerSource::File(file.path().to_owned())).unwrap();
            assert_eq!(join(&hosts), "h1:7, h2:2380, h3:2380");
        }
    }

    #[test]
    fn a_wrong_list_is_refused_with_the_cause() {
        let many: Vec<String> = (0..32).map(|number| format!("h{number}")).collect();
        for (text, why) in [
            ("h1,h2,H1:2380", "h1:2380 is listed twice"),
            (" , # h1", "no host is listed"),
            ("h1;h2", "`h1;h2` is not a valid address"),
            (&many.join(","), "the limit is 31"),
        ] {
            assert!(parse(text).unwrap_err().contains(why), "{text}");
        }
    }

    #[test]
    fn a_host_finds_its_entry_with_or_without_domain_and_port() {
        let own = |list, name| find_own(&parse(list).unwrap(), name).map(|it| it.to_string());
        assert_eq!(own("a.kv,b.kv", Some("b")).unwrap(), "b.kv:2380");
        assert_eq!(own("a,b:7", Some("B.example")).unwrap(), "b:7");
        assert_eq!(own("a:1,a:2", Some("a:2")).unwrap(), "a:2");
        assert_eq!(own("127.0.0.1", None).unwrap(), "127.0.0.1:2380");
        assert!(own("a.east,b.east", Some("a.west")).unwrap_err().contains("not among the peers"));
        assert!(own("a:1,a:2", Some("a")).unwrap_err().contains("all refer to this host"));
    }
}
