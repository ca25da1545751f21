//! `kvctl auth`, `user` and `role`. They use etcd's API, so they work against etcd too.

pub mod role;
pub mod user;

use serde::Serialize;

use crate::Global;
use crate::common::confirmation::Confirmation;
use crate::common::etcd_connection::EtcdConnectOptions;
use crate::common::job::{Job, Needs};
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format};
use kvraft_etcd_client::Client;
use kvraft_etcd_client::{Error, Reason};
use kvraft_kv::auth::{AuthError, ROOT, validate_name};

pub use role::Role;
pub use user::User;

/// Subcommands of `kvctl auth`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl user add root                       asks for a password
  kvctl auth enable
  kvctl auth status")]
pub enum Auth {
    /// Require a user for every request
    ///
    /// The user root must exist. It gets the role root, which may do everything.
    #[command(after_help = "\
Examples:
  kvctl user add root
  kvctl auth enable")]
    Enable(Switch),
    /// Allow every request again, and invalidate all tokens
    #[command(after_help = "\
Examples:
  kvctl auth disable --user root")]
    Disable(Switch),
    /// Show if authentication is enabled
    #[command(after_help = "\
Examples:
  kvctl auth status
  kvctl auth status --user root -o json")]
    Status(EtcdConnectOptions),
    /// Log in and print a token, for curl and other programs
    #[command(after_help = "\
Examples:
  kvctl auth token --user alice             send it in the header `Authorization`")]
    Token(EtcdConnectOptions),
}

#[derive(Debug, clap::Args)]
pub struct Switch {
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    reach: EtcdConnectOptions,
}

#[derive(Serialize)]
struct StatusOutput {
    enabled: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<u64>,
}

pub fn job(command: Auth) -> Job {
    Job::new(Needs::Nodes, command, run)
}

async fn run(global: &Global, command: Auth) -> CommandResult {
    let reach = match &command {
        Auth::Enable(switch) | Auth::Disable(switch) => &switch.reach,
        Auth::Status(reach) | Auth::Token(reach) => reach,
    };
    let etcd = global.cluster().api_client(reach.timeout)?;
    let (enabled, revision) = match command {
        Auth::Enable(Switch { confirmation, .. }) => {
            confirmation.ask(global, "Clients without a user will be refused.").await?;
            enable(global, &etcd).await?;
            (true, None)
        }
        Auth::Disable(Switch { confirmation, .. }) => {
            confirmation.ask(global, "Every client will be able to change every key.").await?;
            etcd.auth_disable().await?;
            (false, None)
        }
        Auth::Status(_) => match etcd.auth_status().await {
            Ok(status) => (status.enabled, Some(status.auth_revision)),
            // Only root may ask, but the refusal is an answer too.
            Err(error)
                if is(&error, AuthError::NoUser) || is(&error, AuthError::PermissionDenied) =>
            {
                (true, None)
            }
            Err(error) => return Err(error.into()),
        },
        Auth::Token(_) => {
            let login = global.login.get()?;
            let login = login.ok_or_else(|| Failure::usage("name the user with --user"))?;
            let token = etcd.authenticate(&login).await?;
            return global.report(&serde_json::json!({ "token": token }), &token, &token);
        }
    };
    let state = if enabled { "enabled" } else { "disabled" };
    global.report(&StatusOutput { enabled, revision }, state, format!("authentication is {state}"))
}

/// Enables authentication. Like etcdctl, first gives root its role if necessary.
async fn enable(global: &Global, etcd: &Client) -> Result<(), Failure> {
    match etcd.auth_enable().await {
        Err(error) if is(&error, AuthError::NoRootRole) => {
            match etcd.role_add(ROOT).await {
                Err(error) if !is(&error, AuthError::RoleExists) => {
                    return Err(error.into());
                }
                _ => etcd.user_grant_role(ROOT, ROOT).await?,
            }
            Ok(etcd.auth_enable().await?)
        }
        Err(error) if is(&error, AuthError::NoRootUser) => {
            Err(Failure::from(error).suggest("add it", global.command("user add root")))
        }
        enabled => Ok(enabled?),
    }
}

fn is(error: &Error, reason: AuthError) -> bool {
    Reason::Auth(reason).caused(error)
}

/// Parses the name of a user or role.
fn parse_name(text: &str) -> Result<String, String> {
    match text.is_empty() {
        true => Err("a name must not be empty".to_owned()),
        false => validate_name(text).map(|()| text.to_owned()).map_err(|error| error.to_string()),
    }
}

/// Prints names, which JSON has in the field `field`.
fn report_names(global: &Global, field: &str, names: &[String]) -> CommandResult {
    match global.output {
        Format::Json => output::json(&serde_json::json!({ field: names }))?,
        Format::Table if names.is_empty() => output::note(format!("no {field}")),
        // An etcd server allows any names.
        _ => names.iter().try_for_each(|name| {
            output::verbatim(crate::keys::key_encoding::printable(name.as_bytes()))
        })?,
    }
    Ok(0)
}
