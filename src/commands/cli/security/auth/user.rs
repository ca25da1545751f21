//! `kvctl user`: users and their roles.

use serde_json::json;

use super::{parse_name, report_names};
use crate::Global;
use crate::common::etcd_connection::EtcdConnectOptions;
use crate::common::job::{Job, Needs};
use crate::common::login_options::new_password;
use crate::failure::{CommandResult, Failure};
use crate::keys::key_encoding;

/// Subcommands of `kvctl user`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl user add alice
  kvctl user grant-role alice app
  kvctl user get alice")]
pub enum User {
    /// Add a user
    ///
    /// The command asks for the password, or reads the first line of standard input.
    #[command(after_help = "\
Examples:
  kvctl user add alice
  kvctl user add alice < password.txt
  kvctl user add backup --no-password       then: kvctl certs issue backup")]
    Add {
        #[command(flatten)]
        user: UserName,
        /// Identify the user only by a certificate with this common name
        #[arg(long)]
        no_password: bool,
    },
    /// Delete a user, which invalidates its tokens and ends its watches
    #[command(after_help = "\
Examples:
  kvctl user delete alice")]
    Delete(UserName),
    /// Show the roles of a user
    #[command(after_help = "\
Examples:
  kvctl user get alice")]
    Get(UserName),
    /// List the users
    #[command(after_help = "\
Examples:
  kvctl user list")]
    List(EtcdConnectOptions),
    /// Change a user's password, which invalidates its tokens and ends its watches
    ///
    /// The command asks for the password, or reads the first line of standard input. A user that
    /// was added with --no-password does not get one.
    #[command(after_help = "\
Examples:
  kvctl user passwd alice --user root")]
    Passwd(UserName),
    /// Give a role to a user
    #[command(after_help = "\
Examples:
  kvctl user grant-role alice app")]
    GrantRole(UserAndRole),
    /// Take a role from a user, which ends the watches that need it
    #[command(after_help = "\
Examples:
  kvctl user revoke-role alice app")]
    RevokeRole(UserAndRole),
}

#[derive(Debug, clap::Args)]
pub struct UserName {
    /// Name of the user
    #[arg(value_parser = parse_name)]
    pub user: String,
    #[command(flatten)]
    pub reach: EtcdConnectOptions,
}

#[derive(Debug, clap::Args)]
pub struct UserAndRole {
    #[command(flatten)]
    pub user: UserName,
    /// Name of the role
    #[arg(value_parser = parse_name)]
    pub role: String,
}

pub fn job(command: User) -> Job {
    Job::new(Needs::Nodes, command, run)
}

async fn run(global: &Global, command: User) -> CommandResult {
    let UserName { user, reach } = match &command {
        User::List(reach) => {
            let etcd = global.cluster().api_client(reach.timeout)?;
            return report_names(global, "users", &etcd.user_list().await?);
        }
        User::Add { user, .. } | User::Delete(user) | User::Get(user) | User::Passwd(user) => user,
        User::GrantRole(both) | User::RevokeRole(both) => &both.user,
    };
    // etcdctl reads NAME:PASSWORD here. As a name, the password would show in every list of users.
    if matches!(command, User::Add { no_password: false, .. }) && user.contains(':') {
        return Err(Failure::usage("the name of a user with a password cannot contain `:`")
            .next("give only the name, and the password at the prompt or on standard input"));
    }
    let etcd = global.cluster().api_client(reach.timeout)?;
    let mut fields = json!({ "user": user });
    let text = match &command {
        User::Add { no_password, .. } => {
            let password = (!no_password).then(|| new_password(user)).transpose()?;
            etcd.user_add(user, password.as_deref()).await?;
            format!("added the user {user}")
        }
        User::Delete(_) => {
            etcd.user_delete(user).await?;
            format!("deleted the user {user}")
        }
        User::Passwd(_) => {
            etcd.user_change_password(user, &new_password(user)?).await?;
            format!("changed the password of {user}")
        }
        User::GrantRole(UserAndRole { role, .. }) => {
            etcd.user_grant_role(user, role).await?;
            fields["role"] = json!(role);
            format!("granted the role {role} to {user}")
        }
        User::RevokeRole(UserAndRole { role, .. }) => {
            etcd.user_revoke_role(user, role).await?;
            fields["role"] = json!(role);
            format!("revoked the role {role} from {user}")
        }
        User::Get(_) | User::List(_) => {
            let roles = etcd.user_get(user).await?;
            let shown: Vec<_> =
                roles.iter().map(|it| key_encoding::printable(it.as_bytes())).collect();
            let text = match shown.is_empty() {
                true => format!("{user} has no roles"),
                false => format!("{user} has the roles: {}", shown.join(", ")),
            };
            let fields = json!({ "user": user, "roles": roles });
            return global.report(&fields, shown.join("\n"), text);
        }
    };
    global.report(&fields, user, text)
}
