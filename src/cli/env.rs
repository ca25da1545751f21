//! `kvctl env`: environment variables through which other programs find the cluster.

use serde::Serialize;

use super::Global;
use super::failure::{CommandResult, Exit, Failure};
use super::output::{self, Format};
use kvraft_api::control::ClusterStatus;

/// Print the environment variables that point etcd's tools to this cluster
///
/// etcdctl and most clients read ETCDCTL_ENDPOINTS, the addresses at which the nodes serve etcd's
/// API.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  eval \"$(kvctl env)\"          then: etcdctl put a 1; etcdctl get a
  kvctl env -o name            only the addresses, one per line
  kvctl env -o json

JSON fields: schema_version, variables: name, value")]
pub struct Env {}

#[derive(Serialize)]
struct EnvOutput {
    variables: Vec<Variable>,
}

/// Environment variable of a process.
#[derive(Serialize)]
pub struct Variable {
    pub name: &'static str,
    pub value: String,
}

pub async fn run(global: &Global, _: Env) -> CommandResult {
    let status = super::cluster::status(global).await?;
    let variables = variables(&status);
    if variables.is_empty() {
        let failure = Failure::new(Exit::Failed, "no node of this cluster serves etcd's API yet");
        let flag = global.flag();
        let next = format!("restart it: kvctl{flag} cluster down, kvctl{flag} cluster up");
        return Err(failure.next(next));
    }
    match global.output {
        Format::Json => output::json(&EnvOutput { variables })?,
        Format::Name => endpoints(&status).iter().try_for_each(output::line)?,
        Format::Table => variables
            .iter()
            .try_for_each(|it| output::line(format!("export {}={}", it.name, it.value)))?,
    }
    Ok(0)
}

/// Returns the variables read by etcd's tools, or nothing if no node serves etcd's API.
pub fn variables(status: &ClusterStatus) -> Vec<Variable> {
    let endpoints = endpoints(status);
    if endpoints.is_empty() {
        return Vec::new();
    }
    let value = endpoints.join(",");
    // Older versions of etcdctl use another API by default.
    let version = Variable { name: "ETCDCTL_API", value: "3".to_owned() };
    vec![Variable { name: "ETCDCTL_ENDPOINTS", value }, version]
}

fn endpoints(status: &ClusterStatus) -> Vec<String> {
    status.nodes.iter().filter_map(|node| Some(node.grpc?.to_string())).collect()
}
