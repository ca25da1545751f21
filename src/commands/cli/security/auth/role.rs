//! `kvctl role`: roles and their permissions.

use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use serde_json::json;

use super::{parse_name, report_names};
use crate::Global;
use crate::common::etcd_connection::EtcdConnectOptions;
use crate::common::job::{Job, Needs};
use crate::failure::CommandResult;
use crate::keys::key_encoding::{Encoding, serialize_bytes_entry};
use crate::keys::key_range::KeyRangeArgs;
use crate::output::{self, Format, Table};
use kvraft_client::prefix_end;
use kvraft_etcd_client::{Permission, PermissionType};

/// Subcommands of `kvctl role`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl role add app
  kvctl role grant-permission app readwrite app/ --prefix
  kvctl role get app")]
pub enum Role {
    /// Add a role without permissions
    #[command(after_help = "\
Examples:
  kvctl role add app")]
    Add(RoleName),
    /// Delete a role, and take it from all users
    #[command(after_help = "\
Examples:
  kvctl role delete app")]
    Delete(RoleName),
    /// Show the permissions of a role
    #[command(after_help = "\
Examples:
  kvctl role get app")]
    Get {
        #[command(flatten)]
        role: RoleName,
        #[command(flatten)]
        encoding: Encoding,
    },
    /// List the roles
    #[command(after_help = "\
Examples:
  kvctl role list")]
    List(EtcdConnectOptions),
    /// Allow a role to read or write a key or a range
    ///
    /// Granting the same range again replaces its access.
    #[command(after_help = "\
Examples:
  kvctl role grant-permission app read config
  kvctl role grant-permission app readwrite app/ --prefix
  kvctl role grant-permission backup read a --from-key       all keys from a on")]
    GrantPermission {
        #[command(flatten)]
        role: RoleName,
        /// Kind of access to grant
        #[arg(value_enum)]
        access: Access,
        #[command(flatten)]
        keys: KeyRangeArgs,
        #[command(flatten)]
        encoding: Encoding,
    },
    /// Take a key or a range from a role, exactly as it was granted
    #[command(after_help = "\
Examples:
  kvctl role revoke-permission app app/ --prefix")]
    RevokePermission {
        #[command(flatten)]
        role: RoleName,
        #[command(flatten)]
        keys: KeyRangeArgs,
        #[command(flatten)]
        encoding: Encoding,
    },
}

#[derive(Debug, clap::Args)]
pub struct RoleName {
    /// Name of the role
    #[arg(value_parser = parse_name)]
    pub role: String,
    #[command(flatten)]
    pub reach: EtcdConnectOptions,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum Access {
    Read,
    Write,
    Readwrite,
}

pub fn job(command: Role) -> Job {
    Job::new(Needs::Nodes, command, run)
}

async fn run(global: &Global, command: Role) -> CommandResult {
    let RoleName { role, reach } = match &command {
        Role::List(reach) => {
            let etcd = global.cluster().api_client(reach.timeout)?;
            return report_names(global, "roles", &etcd.role_list().await?);
        }
        Role::Add(role)
        | Role::Delete(role)
        | Role::Get { role, .. }
        | Role::GrantPermission { role, .. }
        | Role::RevokePermission { role, .. } => role,
    };
    let etcd = global.cluster().api_client(reach.timeout)?;
    let text = match &command {
        Role::Add(_) => {
            etcd.role_add(role).await?;
            format!("added the role {role}")
        }
        Role::Delete(_) => {
            etcd.role_delete(role).await?;
            format!("deleted the role {role}")
        }
        Role::GrantPermission { access, keys, encoding, .. } => {
            let (key, range_end) = keys.keys(*encoding)?.to_etcd();
            let kind = match access {
                Access::Read => PermissionType::Read,
                Access::Write => PermissionType::Write,
                Access::Readwrite => PermissionType::Readwrite,
            };
            let granted = Permission { perm_type: kind.into(), key, range_end };
            let keys = describe_keys(&granted.key, &granted.range_end, *encoding);
            let text = format!("granted {} on {keys} to the role {role}", access_of(&granted));
            etcd.role_grant_permission(role, granted).await?;
            text
        }
        Role::RevokePermission { keys, encoding, .. } => {
            let (key, range_end) = keys.keys(*encoding)?.to_etcd();
            let keys = describe_keys(&key, &range_end, *encoding);
            etcd.role_revoke_permission(role, key, range_end).await?;
            format!("revoked the permission on {keys} from the role {role}")
        }
        Role::Get { encoding, .. } => {
            return show(global, role, &etcd.role_get(role).await?, *encoding);
        }
        Role::List(_) => unreachable!("it returns above"),
    };
    global.report(&json!({ "role": role }), role, text)
}

fn show(global: &Global, role: &str, all: &[Permission], encoding: Encoding) -> CommandResult {
    let keys = |it: &Permission| describe_keys(&it.key, &it.range_end, encoding);
    match global.output {
        Format::Json => {
            let permissions: Vec<_> = all.iter().map(JsonPermission).collect();
            output::json(&json!({ "role": role, "permissions": permissions }))?;
        }
        Format::Name => all.iter().try_for_each(|grant| encoding.print_name(&grant.key))?,
        Format::Table if all.is_empty() => output::note(format!("{role} has no permissions")),
        Format::Table => {
            let mut table = Table::new(&["access", "keys"]);
            table.add_rows(all.iter().map(|it| [access_of(it), keys(it)]));
            table.print()?;
        }
    }
    Ok(0)
}

fn access_of(permission: &Permission) -> String {
    permission.perm_type().as_str_name().to_lowercase()
}

fn describe_keys(key: &[u8], range_end: &[u8], encoding: Encoding) -> String {
    let first = encoding.show(key);
    match (key, range_end) {
        (_, []) => format!("the key {first}"),
        ([] | [0], [0]) => "all keys".to_owned(),
        (_, [0]) => format!("all keys from {first} on"),
        _ if prefix_end(key) == range_end => format!("the prefix {first}"),
        _ => format!("the keys from {first} to before {}", encoding.show(range_end)),
    }
}

struct JsonPermission<'a>(&'a Permission);

impl Serialize for JsonPermission<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("access", &access_of(self.0))?;
        serialize_bytes_entry(&mut map, "key", "key_b64", &self.0.key)?;
        serialize_bytes_entry(&mut map, "range_end", "range_end_b64", &self.0.range_end)?;
        map.end()
    }
}
