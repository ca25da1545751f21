//! Connections from a client to a node, by address or by host name.

use std::io;

use super::{Socket, connect};
use kvraft_config::{Address, PeerEndpoint};
use kvraft_net::resolver;
use kvraft_net::tls::Credentials;

/// Returns the current addresses of `place`; there is at least one.
pub async fn resolve(place: &PeerEndpoint) -> Result<Vec<Address>, String> {
    let (name, port) = match place {
        PeerEndpoint::Address(address) => return Ok(vec![address.clone()]),
        PeerEndpoint::Host { name, port } => (name.as_str(), *port),
    };
    let found = resolver::resolve(name, port).await;
    let found = found.map_err(|error| format!("cannot look up {name}: {error}"))?;
    let found: Vec<Address> = found.into_iter().map(Address::Tcp).collect();
    if found.is_empty() { Err(format!("{name} has no address")) } else { Ok(found) }
}

/// Connects to the first address of `place` that accepts, and tells `trying` each one that it
/// tries. Has no timeout of its own.
pub async fn dial(
    place: &PeerEndpoint,
    tls: Option<&Credentials>,
    mut trying: impl FnMut(&Address),
) -> io::Result<Socket> {
    let host = match place {
        PeerEndpoint::Host { name, .. } => Some(name.as_str()),
        PeerEndpoint::Address(_) => None,
    };
    let mut why = String::new();
    for address in resolve(place).await.map_err(io::Error::other)? {
        trying(&address);
        why = match connect(&address).await {
            Ok(stream) => return Socket::client(stream, tls, host).await,
            Err(error) if error.nobody_listens() => "no process is listening".to_owned(),
            Err(error) => error.source.to_string(),
        };
    }
    Err(io::Error::other(why))
}
