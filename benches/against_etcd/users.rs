//! Authentication, which is the same in both systems: the load comes from a user without the role
//! root, so the rights of every request are checked.

use anyhow::{Error, Result};
use kvraft_etcd_client::{Client, Options};
use kvraft_net::login::Login;
use kvraft_schema::pb::authpb::{Permission, permission};

use crate::network;

pub const USER: &str = "bench";
const PASSWORD: &str = "bench-password";

/// Returns the user of the load, if this run has authentication.
pub fn login() -> Option<Login> {
    network::has_auth().then(|| Login::new(USER, PASSWORD))
}

fn client(address: &str) -> Result<Client> {
    let tls = network::credentials();
    Client::with_tls([address.to_owned()], Options::default(), tls.as_ref()).map_err(Error::msg)
}

/// Creates the users in a new cluster, and enables authentication.
pub async fn enable(address: &str) -> Result<()> {
    let client = client(address)?;
    for name in ["root", USER] {
        client.user_add(name, Some(PASSWORD)).await?;
        client.role_add(name).await?;
        client.user_grant_role(name, name).await?;
    }
    let perm_type = permission::Type::Readwrite.into();
    let printable = Permission { perm_type, key: " ".into(), range_end: "\x7f".into() };
    client.role_grant_permission(USER, printable).await?;
    Ok(client.auth_enable().await?)
}

/// Logs in, if this run has authentication.
pub async fn token(address: &str, user: &str) -> Result<Option<String>> {
    if !network::has_auth() {
        return Ok(None);
    }
    Ok(Some(client(address)?.authenticate(&Login::new(user, PASSWORD)).await?))
}
