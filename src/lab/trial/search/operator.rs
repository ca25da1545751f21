//! Creation of the [operator](kvraft_config::operator), as whom a run watches and disturbs its
//! cluster.

use std::fmt::Display;

use crate::credentials::ClientCredentials;
use kvraft_config::operator::{self, OPERATOR};
use kvraft_config::{ClusterDirectory, ROOT_USER};
use kvraft_control::{ClusterStatus, ControlError, SupervisorClient};
use kvraft_etcd_client::{AuthError, Client, Error, Kind, Options, Reason};
use kvraft_net::login::Login;

/// Number of attempts at a change whose outcome stays unknown, as during an election.
const ATTEMPTS: usize = 3;

/// Adds the operator to a new, temporary cluster.
pub async fn add(supervisor: &SupervisorClient) -> Result<(), ControlError> {
    let status = supervisor.status().await?;
    let directory = ClusterDirectory::at(&status.directory).map_err(cannot_add)?;
    let store = client(&status)?;
    let password = operator::new_password();
    match change(async || store.user_add(OPERATOR, Some(&password)).await).await {
        // Nodes without users refuse nothing to kvctl.
        Err(error) if Reason::NotCapable.caused(&error) => return Ok(()),
        // An attempt with an unknown outcome has succeeded.
        Err(error) if Reason::Auth(AuthError::UserExists).caused(&error) => {}
        added => added.map_err(cannot_add)?,
    }
    // The role root has the name of its user, and can be granted before it exists.
    change(async || store.user_grant_role(OPERATOR, ROOT_USER).await).await.map_err(cannot_add)?;
    operator::save_password(&directory, &password).map_err(cannot_add)
}

/// Returns `None` if the cluster has no operator. A client with this login also works while
/// authentication is disabled.
pub fn login(directory: &ClusterDirectory) -> Option<Login> {
    operator::password(directory).map(|password| Login::new(OPERATOR, password))
}

fn client(status: &ClusterStatus) -> Result<Client, ControlError> {
    let credentials = ClientCredentials::of(status, None).map_err(cannot_add)?;
    let endpoints = status.nodes.iter().filter_map(|node| Some(node.grpc?.to_string()));
    Client::with_tls(endpoints, Options::default(), credentials.tls.as_ref()).map_err(cannot_add)
}

async fn change(attempt: impl AsyncFn() -> Result<(), Error>) -> Result<(), Error> {
    for _ in 1..ATTEMPTS {
        match attempt().await {
            Err(error) if error.kind == Kind::Unknown => {}
            result => return result,
        }
    }
    attempt().await
}

fn cannot_add(why: impl Display) -> ControlError {
    ControlError::Refused(format!("cannot add kvctl's user `{OPERATOR}`: {why}").into())
}
