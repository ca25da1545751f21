//! The users of this machine who may use a local cluster.
//!
//! Every user can connect to a port on 127.0.0.1, and a connection without TLS does not say who has
//! opened it. But both of its sockets are on this machine, so the kernel knows their owners.
//!
//! # The rule
//!
//! A local cluster serves its owner, root, and the users in `clients.allowed_local_users`. It
//! refuses a connection whose owner the kernel cannot name, such as one from another network
//! namespace. Only the cluster's owner and root may act as its members.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};

use nix::unistd::{User, geteuid};
use tokio::net::TcpStream;

use crate::socket_owner;
use kvraft_config::clients::{Clients, EVERY_LOCAL_USER};

const ROOT: u32 = 0;

/// Addresses of the two sockets of a TCP connection.
#[derive(Clone, Copy, Debug)]
pub struct Ends {
    pub local: SocketAddr,
    pub remote: SocketAddr,
}

impl Ends {
    /// A connection that has been reset gets an address that no socket has, and is refused.
    pub fn of(socket: &TcpStream) -> Ends {
        let nowhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
        Ends {
            local: socket.local_addr().unwrap_or(nowhere),
            remote: socket.peer_addr().unwrap_or(nowhere),
        }
    }
}

/// Users whose connections are served.
#[derive(Clone, Debug)]
pub enum LocalUsers {
    Everyone,
    Only(Vec<u32>),
}

impl LocalUsers {
    /// Returns the user of this process, and root.
    pub fn owner() -> LocalUsers {
        LocalUsers::for_clients(&Clients::default())
    }

    /// Returns the owner, root, and the users that the settings admit.
    pub fn for_clients(settings: &Clients) -> LocalUsers {
        let mut ids = vec![geteuid().as_raw(), ROOT];
        for user in &settings.allowed_local_users {
            if user == EVERY_LOCAL_USER {
                return LocalUsers::Everyone;
            }
            let by_name = || Some(User::from_name(user).ok()??.uid.as_raw());
            match user.parse().ok().or_else(by_name) {
                Some(id) => ids.push(id),
                None => tracing::warn!("this machine has no user {user:?}"),
            }
        }
        LocalUsers::Only(ids)
    }

    /// Checks the user who has opened an accepted connection.
    pub fn check_client(&self, ends: Ends) -> Result<(), OtherUser> {
        self.check(|| socket_owner::of_connected(ends.remote, ends.local))
    }

    /// Checks the user who listens at `address`. Any user can take the port of a stopped node.
    pub fn check_server(&self, address: SocketAddr) -> Result<(), OtherUser> {
        self.check(|| socket_owner::of_listener(address))
    }

    fn check(&self, owner: impl FnOnce() -> Option<u32>) -> Result<(), OtherUser> {
        let LocalUsers::Only(ids) = self else { return Ok(()) };
        match owner() {
            Some(id) if ids.contains(&id) => Ok(()),
            id => Err(OtherUser { id }),
        }
    }
}

/// Owner of a refused connection. Its text is the reason for a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OtherUser {
    /// `None` if the kernel cannot name the owner.
    pub id: Option<u32>,
}

impl fmt::Display for OtherUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("this cluster serves only its owner, ")?;
        match self.id {
            Some(id) => write!(f, "not the local user {id}; the owner can add {id}")?,
            None => write!(
                f,
                "and cannot tell whose connection this is; to admit everyone, the owner can add \
                 {EVERY_LOCAL_USER}"
            )?,
        }
        f.write_str(" to the setting clients.allowed_local_users")
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    fn admitting(users: &[&str]) -> LocalUsers {
        let allowed_local_users = users.iter().map(|&user| user.into()).collect();
        LocalUsers::for_clients(&Clients { allowed_local_users, ..Clients::default() })
    }

    #[test]
    fn the_setting_takes_numbers_names_and_a_star() {
        let nobody = User::from_name("nobody").unwrap().unwrap().uid.as_raw();
        let listed = admitting(&["4711", "nobody", "no-such-user"]);
        for id in [geteuid().as_raw(), ROOT, 4711, nobody] {
            assert_eq!(listed.check(|| Some(id)), Ok(()));
        }
        for id in [Some(4712), None] {
            assert_eq!(listed.check(|| id), Err(OtherUser { id }));
            assert_eq!(admitting(&["4711", "*"]).check(|| id), Ok(()));
        }
    }

    #[tokio::test]
    async fn both_ends_of_a_connection_are_checked() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let _client = TcpStream::connect(address).await.unwrap();
        let ends = Ends::of(&listener.accept().await.unwrap().0);
        let check = |users: LocalUsers| [users.check_client(ends), users.check_server(address)];
        assert_eq!(check(LocalUsers::owner()), [Ok(()); 2]);
        let refusal = OtherUser { id: Some(geteuid().as_raw()) };
        assert_eq!(check(LocalUsers::Only(vec![4711])), [Err(refusal); 2]);
    }
}
