//! `kvctl env`: environment variables through which other programs find the cluster.

use std::net::SocketAddr;

use serde::Serialize;

use super::Global;
use super::connection::{CLIENT_VARIABLE, is_named_client};
use super::failure::{CommandResult, Exit, Failure};
use super::output::{self, Format};
use super::tls_options::{CA_VARIABLE, CERTIFICATE_VARIABLE, KEY_VARIABLE};
use kvraft_chaos::client::check_client_name;
use kvraft_config::{Address, ClusterDirectory};
use kvraft_control::{ClusterStatus, named_clients};
use kvraft_net::tls::{TlsFiles, cluster_credentials};

/// Print the environment variables that point etcd's tools to this cluster
///
/// etcdctl and most clients read ETCDCTL_ENDPOINTS, the addresses at which the nodes serve etcd's
/// API. With TLS, they also get the authority, and the certificate and key of the client `root`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  eval \"$(kvctl env)\"          then: etcdctl put a 1; etcdctl get a
  kvctl env --client worker-a  also for kvctl itself, until you apply a plain `kvctl env`
  kvctl env -o name            only the addresses, one per line
  kvctl env -o json

JSON fields: schema_version, variables: name, value")]
pub struct Env {
    /// Print endpoints that belong to this client, so that `kvctl chaos client` can single it out
    #[arg(long, value_name = "NAME", value_parser = check_client_name)]
    pub client: Option<String>,
}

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

pub async fn run(global: &Global, command: Env) -> CommandResult {
    let mut native = Vec::new();
    let (endpoints, tls) = if let Some(name) = &command.client {
        if global.remote.replaces_local_cluster() {
            return Err(Failure::usage(
                "--client needs a cluster on this machine: omit the endpoints",
            ));
        }
        let supervisor = super::cluster::supervisor(global).await?;
        let ports = named_clients::add(&supervisor, name).await?;
        let tls = tls_files(&supervisor.status().await?)?;
        native = client_variables(name, &ports, tls.as_ref());
        (urls(ports.iter(), tls.is_some()), tls)
    } else if global.remote.replaces_local_cluster() {
        let tls = global.tls.credentials(None)?;
        global.remote.check_schemes(tls.as_ref())?;
        let hosts = global.remote.endpoints.iter().filter_map(|endpoint| endpoint.host());
        (urls(hosts, tls.is_some()), tls.map(|it| it.files()))
    } else {
        let status = super::cluster::status(global).await?;
        let tls = tls_files(&status)?;
        (endpoints(&status, tls.is_some()), tls)
    };
    let mut variables = variables_for(&endpoints, tls.as_ref());
    variables.extend(native);
    if variables.is_empty() {
        let failure = Failure::new(Exit::Failed, "no node of this cluster serves etcd's API yet");
        let flag = global.flag();
        let next = format!("restart it: kvctl{flag} cluster down, kvctl{flag} cluster up");
        return Err(failure.next(next));
    }
    if global.output == Format::Table && command.client.is_none() && is_named_client() {
        let tls = TLS_VARIABLES.join(" ");
        output::line(format!("unset {CLIENT_VARIABLE} KVRAFT_ENDPOINTS {tls}"))?;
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

const TLS_VARIABLES: [&str; 3] = [CA_VARIABLE, CERTIFICATE_VARIABLE, KEY_VARIABLE];

/// Returns the variables with which a command finds a temporary cluster. `client` has the name and
/// the ports of a named client.
pub fn variables(
    status: &ClusterStatus,
    client: Option<(&str, &[SocketAddr])>,
) -> Result<Vec<(&'static str, String)>, Failure> {
    let tls = tls_files(status)?;
    let (tls, sockets) = (tls.as_ref(), status.nodes.iter().map(|node| node.client.clone()));
    let (urls, native) = match client {
        Some((name, ports)) => {
            (urls(ports.iter(), tls.is_some()), client_variables(name, ports, tls))
        }
        None => (endpoints(status, tls.is_some()), native_variables("", sockets, tls)),
    };
    let all = variables_for(&urls, tls).into_iter().chain(native).map(|it| (it.name, it.value));
    Ok(all.chain([("KVRAFT_NAME", status.name.clone())]).collect())
}

fn client_variables(name: &str, ports: &[SocketAddr], tls: Option<&TlsFiles>) -> Vec<Variable> {
    native_variables(name, ports.iter().copied().map(Address::Tcp), tls)
}

/// Returns the variables for kvctl and the native client.
fn native_variables(
    client: &str,
    addresses: impl Iterator<Item = Address>,
    tls: Option<&TlsFiles>,
) -> Vec<Variable> {
    let value = Vec::from_iter(addresses.map(|it| it.to_string())).join(",");
    let mut variables = file_variables(tls, TLS_VARIABLES);
    variables.push(Variable { name: "KVRAFT_ENDPOINTS", value });
    variables.push(Variable { name: CLIENT_VARIABLE, value: client.to_owned() });
    variables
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
