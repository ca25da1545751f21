//! Environment variables through which other programs find a cluster.

use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::LazyLock;

use serde::Serialize;

use crate::common::connection::CLIENT_VARIABLE;
use crate::common::tls_options::{CA_VARIABLE, CERTIFICATE_VARIABLE, KEY_VARIABLE};
use crate::failure::Failure;
use kvraft_config::{Address, ClusterDirectory};
use kvraft_control::{ClusterStatus, MembershipIntent, NodeState};
use kvraft_net::tls::{TlsFiles, cluster_credentials};

/// Environment variable of a process.
#[derive(Serialize)]
pub struct Variable {
    pub name: &'static str,
    pub value: String,
}

/// Returns the files with which clients connect, if they should use TLS.
pub fn tls_files(status: &ClusterStatus) -> Result<Option<TlsFiles>, Failure> {
    let credentials = cluster_credentials(&ClusterDirectory::at(&status.directory)?)?;
    Ok(credentials.map(|it| it.files()))
}

pub(crate) const TLS_VARIABLES: [&str; 3] = [CA_VARIABLE, CERTIFICATE_VARIABLE, KEY_VARIABLE];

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

pub(crate) fn client_variables(
    name: &str,
    ports: &[SocketAddr],
    tls: Option<&TlsFiles>,
) -> Vec<Variable> {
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

pub(crate) fn variables_for(endpoints: &[String], tls: Option<&TlsFiles>) -> Vec<Variable> {
    if endpoints.is_empty() {
        return Vec::new();
    }
    let value = endpoints.join(",");
    let mut variables = vec![Variable { name: "ETCDCTL_ENDPOINTS", value }];
    // Before 3.4, etcdctl uses another API by default.
    if !etcdctl_warns_of_api() {
        variables.push(Variable { name: "ETCDCTL_API", value: "3".to_owned() });
    }
    variables.extend(file_variables(tls, ["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"]));
    variables
}

/// True if the `etcdctl` on the `PATH` is 3.6 or later, which warns whenever `ETCDCTL_API` is set.
fn etcdctl_warns_of_api() -> bool {
    // That program may be a wrapper that runs `kvctl env` itself.
    const IS_NESTED: &str = "KVRAFT_ASKS_ETCDCTL";
    static WARNS: LazyLock<bool> = LazyLock::new(|| {
        if std::env::var_os(IS_NESTED).is_some() {
            return false;
        }
        let mut command = Command::new("etcdctl");
        command.arg("version").env("ETCDCTL_API", "3").env(IS_NESTED, "1").stdin(Stdio::null());
        let Ok(output) = command.output() else { return false };
        let printed = String::from_utf8_lossy(&output.stdout);
        let mut numbers = printed.split([' ', '.']).filter_map(|word| word.parse::<u32>().ok());
        numbers.next().zip(numbers.next()) >= Some((3, 6))
    });
    *WARNS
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

pub fn endpoints(status: &ClusterStatus, has_tls: bool) -> Vec<String> {
    urls(voters(status).filter_map(|node| node.grpc), has_tls)
}

/// Returns the nodes that clients should use. A learner refuses most calls of etcd's API, and not
/// every client then tries another endpoint.
pub(crate) fn voters(status: &ClusterStatus) -> impl Iterator<Item = &NodeState> {
    let members = status.configuration();
    let is_known = status.nodes.iter().any(|node| node.report.is_some());
    status.nodes.iter().filter(move |node| {
        let has_vote = members.voters.contains(&node.node) || members.outgoing.contains(&node.node);
        has_vote && (is_known || node.intent != MembershipIntent::Joining)
    })
}

pub fn urls(addresses: impl Iterator<Item = impl std::fmt::Display>, has_tls: bool) -> Vec<String> {
    let scheme = if has_tls { "https://" } else { "" };
    addresses.map(|address| format!("{scheme}{address}")).collect()
}
