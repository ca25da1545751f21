//! The users of a trial, from their creation to their removal.
//!
//! A killed trial leaves authentication enabled. So the administrator's password is on disk before
//! it takes effect, and the next trial with users removes what this one has left.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::USERS;
use crate::credentials::ClientCredentials;
use crate::node_endpoints::NodeEndpoints;
use kvraft_config::replace_file;
use kvraft_etcd_client::{Client, Error, Kind, Options, Reason};
use kvraft_kv::auth::{AuthError, ROOT};
use kvraft_net::login::Login;
use kvraft_supervisor::failure::Failure;

/// Name of the administrator, and prefix of the names of all other users and of all roles.
pub const NAME: &str = "kvctl-verify";

const TIMEOUT: Duration = Duration::from_secs(5);

pub struct Accounts {
    pub admin: Login,
    pub admin_client: Client,
    pub users: Vec<Login>,
    record: Record,
    recovery: PathBuf,
}

/// Content of the file for recovery.
#[derive(Serialize, Deserialize)]
struct Record {
    user: String,
    password: String,
    /// True if the trial enabled authentication, created the user root, or gave it its role.
    enabled: bool,
    added_root: bool,
    granted_root: bool,
}

impl Accounts {
    pub async fn create(
        operator: &ClientCredentials,
        nodes: &[NodeEndpoints],
        recovery: &Path,
    ) -> Result<Accounts, Failure> {
        let endpoints = nodes.iter().filter_map(|node| Some(node.grpc?.to_string()));
        let client = operator.etcd_client(endpoints, Options::default().with_timeout(TIMEOUT));
        let client = client.map_err(Failure::failed)?;
        let failed = |why| Failure::failed(format!("cannot set up users: {why}"));
        let denied = |error: Error| {
            Failure::failed(format!("cannot set up users: {error}")).denied_by(error.auth_error())
        };
        let leftover = std::fs::read(recovery).ok().and_then(|it| serde_json::from_slice(&it).ok());
        if let Some(record) = leftover {
            // If the operator has cleaned up, the login fails and there is nothing to do.
            let _ = Accounts::of(&client, record, recovery).remove().await;
        }
        let record = Record::of(&client).await.map_err(denied)?;
        let text = serde_json::to_string_pretty(&record).unwrap_or_default();
        replace_file(recovery, text.as_bytes()).map_err(|error| failed(error.to_string()))?;
        let accounts = Accounts::of(&client, record, recovery);
        if let Err(error) = accounts.add_all(&client).await {
            let _ = accounts.remove().await;
            return Err(denied(error));
        }
        Ok(accounts)
    }

    fn of(client: &Client, record: Record, recovery: &Path) -> Accounts {
        let admin = Login::new(&record.user, &record.password);
        let user = |number| Login::new(format!("{NAME}-{number}"), &record.password);
        Accounts {
            admin_client: client.with_login(Some(admin.clone())),
            admin,
            users: (0..USERS).map(user).collect(),
            record,
            recovery: recovery.to_owned(),
        }
    }

    async fn add_all(&self, operator: &Client) -> Result<(), Error> {
        for login in self.users.iter().chain([&self.admin]) {
            let name = login.user();
            let password = &self.record.password;
            ensure(AuthError::UserNotFound, async || operator.user_delete(name).await).await?;
            ensure(AuthError::UserExists, async || operator.user_add(name, Some(password)).await)
                .await?;
        }
        // Granting a role twice changes nothing.
        repeat_if_unknown(async || operator.user_grant_role(NAME, ROOT).await).await?;
        if self.record.added_root {
            ensure(AuthError::UserExists, async || operator.user_add(ROOT, None).await).await?;
        }
        if self.record.granted_root {
            repeat_if_unknown(async || operator.user_grant_role(ROOT, ROOT).await).await?;
        }
        if self.record.enabled {
            operator.auth_enable().await?;
        }
        Ok(())
    }

    /// Restores the users, roles and settings from before the trial.
    pub async fn remove(&self) -> Result<String, String> {
        self.try_remove().await.map_err(|error| {
            let file = self.recovery.display();
            format!("{error}; run `kvctl verify --users` again, or use the login in {file}")
        })?;
        let _ = std::fs::remove_file(&self.recovery);
        let state = if self.record.enabled { "is disabled again" } else { "stays enabled" };
        Ok(format!("the trial's users and roles are deleted, and authentication {state}"))
    }

    async fn try_remove(&self) -> Result<(), Error> {
        let admin = &self.admin_client;
        let own = format!("{NAME}-");
        // The request of an aborted task may add a role after the first listing.
        for _ in 0..2 {
            for role in admin.role_list().await?.iter().filter(|name| name.starts_with(&own)) {
                ensure(AuthError::RoleNotFound, async || admin.role_delete(role).await).await?;
            }
        }
        if self.record.enabled {
            ensure(AuthError::NotEnabled, async || admin.auth_disable().await).await?;
        }
        let root = self.record.added_root.then_some(ROOT);
        if self.record.granted_root && root.is_none() {
            ensure(AuthError::RoleNotGranted, async || admin.user_revoke_role(ROOT, ROOT).await)
                .await?;
        }
        for name in self.users.iter().map(Login::user).chain(root).chain([NAME]) {
            ensure(AuthError::UserNotFound, async || admin.user_delete(name).await).await?;
        }
        Ok(())
    }
}

impl Record {
    /// Plans the changes that the cluster needs.
    async fn of(client: &Client) -> Result<Record, Error> {
        let enabled = !client.auth_status().await?.enabled;
        let roles = match client.user_get(ROOT).await {
            Err(error) if is(&error, AuthError::UserNotFound) => None,
            roles => Some(roles?),
        };
        Ok(Record {
            user: NAME.to_owned(),
            password: format!("{:032x}", rand::random::<u128>()),
            enabled,
            added_root: roles.is_none(),
            granted_root: roles.is_none_or(|roles| !roles.iter().any(|role| role == ROOT)),
        })
    }
}

pub fn is(error: &Error, reason: AuthError) -> bool {
    Reason::Auth(reason).caused(error)
}

/// Makes a change, and repeats it once if its outcome is unknown. The error `done` means that the
/// change was made before.
pub async fn ensure(
    done: AuthError,
    change: impl AsyncFn() -> Result<(), Error>,
) -> Result<(), Error> {
    let result = repeat_if_unknown(change).await;
    result.or_else(|error| if is(&error, done) { Ok(()) } else { Err(error) })
}

async fn repeat_if_unknown(change: impl AsyncFn() -> Result<(), Error>) -> Result<(), Error> {
    match change().await {
        Err(error) if error.kind == Kind::Unknown => change().await,
        result => result,
    }
}
