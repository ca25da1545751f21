//! `kvctl env`: environment variables through which other programs find the cluster.

use serde::Serialize;

use super::Global;
use super::failure::{CommandResult, Exit, Failure};
use super::output::{self, Format};
use kvraft_config::ClusterDirectory;
use kvraft_control::ClusterStatus;
use kvraft_net::tls::{TlsFiles, cluster_credentials};

/// Print the environment variables that point etcd's tools to this cluster
///
/// etcdctl and most clients read ETCDCTL_ENDPOINTS, the addresses at which the nodes serve etcd's
/// API. With TLS, they also get the authority, and the certificate and key of the client `root`.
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
    let (endpoints, tls) = if global.remote.replaces_local_cluster() {
        let tls = global.tls.credentials(None)?;
        global.remote.check_schemes(tls.as_ref())?;
        let hosts = global.remote.endpoints.iter().filter_map(|endpoint| endpoint.host());
        (urls(hosts, tls.is_some()), tls.map(|it| it.files()))
    } else {
        let status = super::cluster::status(global).await?;
        let tls = tls_files(&status)?;
        (endpoints(&status, tls.is_some()), tls)
    };
    let variables = variables_for(&endpoints, tls.as_ref());
    if variables.is_empty() {
        let failure = Failure::new(Exit::Failed, "no node of this cluster serves etcd's API yet");
        let flag = global.flag();
        let next = format!("restart it: kvctl{flag} cluster down, kvctl{flag} cluster up");
        return Err(failure.next(next));
    }
    match global.output {
        Format::Json => output::json(&EnvOutput { variables })?,
        Format::Name => endpoints.iter().try_for_each(output::line)?,
        Format::Table => variables.iter().try_for_each(|it| output::line(export(it)))?,
    }
    Ok(0)
}

/// Returns the shell command that sets a variable. Only paths can contain special characters.
fn export(Variable { name, value }: &Variable) -> String {
    let quoted = shlex::try_quote(value).ok().filter(|_| value.starts_with('/'));
    format!("export {name}={}", quoted.as_deref().unwrap_or(value))
}

/// Returns the files with which clients connect, if they should use TLS.
pub fn tls_files(status: &ClusterStatus) -> Result<Option<TlsFiles>, Failure> {
    let credentials = cluster_credentials(&ClusterDirectory::at(&status.directory)?)?;
    Ok(credentials.map(|it| it.files()))
}

/// Returns the variables read by etcd's tools, or nothing if no node serves etcd's API.
pub fn variables(status: &ClusterStatus, tls: Option<&TlsFiles>) -> Vec<Variable> {
    variables_for(&endpoints(status, tls.is_some()), tls)
}

fn variables_for(endpoints: &[String], tls: Option<&TlsFiles>) -> Vec<Variable> {
    if endpoints.is_empty() {
        return Vec::new();
    }
    let value = endpoints.join(",");
    // Older versions of etcdctl use another API by default.
    let version = Variable { name: "ETCDCTL_API", value: "3".to_owned() };
    let mut variables = vec![Variable { name: "ETCDCTL_ENDPOINTS", value }, version];
    variables.extend(file_variables(tls, ["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"]));
    variables
}

/// Returns variables with these names for the authority, the certificate and the key.
pub fn file_variables(tls: Option<&TlsFiles>, names: [&'static str; 3]) -> Vec<Variable> {
    let Some(TlsFiles { ca, identity }) = tls else { return Vec::new() };
    let identity = identity.iter().flat_map(|(certificate, key)| [certificate, key]);
    let paths = [ca]
        .into_iter()
        .chain(identity)
        .map(|it| std::path::absolute(it).unwrap_or_else(|_| it.clone()).display().to_string());
    names.into_iter().zip(paths).map(|(name, value)| Variable { name, value }).collect()
}

fn endpoints(status: &ClusterStatus, has_tls: bool) -> Vec<String> {
    urls(status.nodes.iter().filter_map(|node| node.grpc), has_tls)
}

fn urls(addresses: impl Iterator<Item = impl std::fmt::Display>, has_tls: bool) -> Vec<String> {
    let scheme = if has_tls { "https://" } else { "" };
    addresses.map(|address| format!("{scheme}{address}")).collect()
}
