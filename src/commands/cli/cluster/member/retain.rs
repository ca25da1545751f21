//! `kvctl member retain`: shrinks a cluster on other machines to a list of hosts.

use std::time::Duration;

use serde_json::json;

use crate::Global;
use crate::common::supervisor_call::with_progress;
use crate::common::units::parse_positive_duration;
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format};
use kvraft_config::{HostPort, PEER_PORT};

/// Remove every member of a cluster on other machines that is not on one of these hosts
///
/// Run it before the other hosts stop, and then take them out of the peers. It changes nothing if
/// there are no other members, so a deployment can run it every time.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl member retain h1,h2,h3 --endpoints h1")]
pub struct Retain {
    /// Hosts to keep, as in the nodes' --peers
    #[arg(required = true, value_delimiter = ',', value_name = "HOST,…",
          value_parser = |text: &str| HostPort::parse(text, PEER_PORT))]
    pub hosts: Vec<HostPort>,
    /// Time limit for each removal
    #[arg(long, default_value = "60s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
}

pub async fn run(global: &Global, command: Retain) -> CommandResult {
    let members = global.cluster().members().hosts().await?;
    let mut leaving = members.clone();
    leaving.retain(|_, host| !command.hosts.contains(host));
    // A list that both adds and removes hosts probably has a misspelt name.
    let unknown = command.hosts.iter().find(|host| !members.values().any(|it| it == *host));
    if let Some(unknown) = unknown.filter(|_| !leaving.is_empty()) {
        return Err(Failure::usage(format!("{unknown} is not a member, so nothing was removed"))
            .suggest("check the hosts", global.command("member list")));
    }
    let supervisor = global.cluster().supervisor().await?;
    for (node, host) in leaving.iter().rev() {
        let call = supervisor.member_remove(*node, false, command.timeout);
        with_progress(&supervisor, &format!("removing node {node}"), call).await?;
        match global.output {
            Format::Json => {}
            Format::Name => output::verbatim(node.to_string())?,
            Format::Table => output::line(format!("node {node} on {host} removed"))?,
        }
    }
    match global.output {
        Format::Json => output::json(&json!({ "removed": Vec::from_iter(leaving.keys()) }))?,
        Format::Table if leaving.is_empty() => output::line("there are no other members")?,
        Format::Table | Format::Name => {}
    }
    Ok(0)
}
