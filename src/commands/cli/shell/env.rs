//! `kvctl env`: environment variables through which other programs find the cluster.

use std::time::Duration;

use futures::future::join_all;
use serde::Serialize;

use crate::Global;
use crate::cluster::kubernetes;
use crate::common::connection::{CLIENT_VARIABLE, is_named_client};
use crate::common::job::{Job, Needs};
use crate::common::variables::{
    TLS_VARIABLES, Variable, client_variables, endpoints, urls, variables_for, voters,
};
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format};
use kvraft_chaos::client::check_client_name;
use kvraft_config::{ClusterDirectory, Region, Regions};
use kvraft_control::named_clients;
use kvraft_etcd_client::{Client, Options};
use kvraft_host::ca::CertificateName;
use kvraft_net::tls::{Credentials, TlsFiles};

/// Time limit for an endpoint to say whether it is a learner.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// Print the environment variables that point etcd's tools to this cluster
///
/// etcdctl and most clients read ETCDCTL_ENDPOINTS, the addresses at which the nodes serve etcd's
/// API. With TLS, they also get the authority, and the certificate and key of the client that
/// --user names, by default `root`. Learners are left out, because they refuse most requests. If
/// the cluster has an API server of Kubernetes, --client also prints the KUBECONFIG of that client.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  eval \"$(kvctl env)\"          then: etcdctl put a 1; etcdctl get a
  kvctl env --client worker    also for kvctl itself, until you apply a plain `kvctl env`
  kvctl env --user svc         with TLS, the certificate of `kvctl certs issue svc`
  kvctl env -o name            only the addresses, one per line
  kvctl env -o json")]
pub struct Env {
    /// Print endpoints that belong to this client, so that `kvctl chaos client` can single it out
    #[arg(long, value_name = "NAME", value_parser = check_client_name)]
    pub client: Option<String>,
    /// Move that client to a region: its connections get the delays and cuts of the region's nodes
    #[arg(long, value_name = "NAME", requires = "client")]
    pub region: Option<Region>,
}

#[derive(Serialize)]
struct EnvOutput {
    variables: Vec<Variable>,
}

pub fn job(command: Env) -> Job {
    Job::new(Needs::Anything, command, run)
}

async fn run(global: &Global, command: Env) -> CommandResult {
    let mut native = Vec::new();
    let (endpoints, tls) = if let Some(name) = &command.client {
        if global.remote.replaces_local_cluster() {
            return Err(Failure::usage(
                "--client needs a cluster on this machine: omit the endpoints",
            ));
        }
        let supervisor = global.cluster().supervisor().await?;
        if let Some(region) = command.region {
            let regions = supervisor.status().await?.network.regions;
            Regions::check(regions.as_ref(), region).map_err(Failure::usage)?;
            named_clients::place(&supervisor, name, region).await?;
        }
        let ports = named_clients::add_by_node(&supervisor, name).await?;
        let status = supervisor.status().await?;
        let ports: Vec<_> = voters(&status).filter_map(|it| ports.get(&it.node).copied()).collect();
        let directory = ClusterDirectory::at(&status.directory)?;
        let tls = credentials(global, Some(&directory))?.map(|it| it.files());
        native = client_variables(name, &ports, tls.as_ref());
        if let Some(cluster) = global.cluster().name_for_clients() {
            native.push(Variable { name: "KVRAFT_NAME", value: cluster.to_string() });
        }
        if let Some(path) = kubernetes::add_client(&supervisor, &directory, name).await? {
            native.push(Variable { name: "KUBECONFIG", value: path.display().to_string() });
        }
        (urls(ports.iter(), tls.is_some()), tls)
    } else if global.remote.replaces_local_cluster() {
        let tls = credentials(global, None)?;
        kvraft_handle::check_schemes(&global.remote.endpoints, tls.as_ref())?;
        let hosts = global.remote.endpoints.iter().filter_map(|endpoint| endpoint.host());
        let endpoints = without_learners(urls(hosts, tls.is_some()), tls.as_ref()).await;
        (endpoints, tls.map(|it| it.files()))
    } else {
        let status = global.cluster().status().await?;
        let directory = ClusterDirectory::at(&status.directory)?;
        let tls = credentials(global, Some(&directory))?.map(|it| it.files());
        (endpoints(&status, tls.is_some()), tls)
    };
    let mut variables = variables_for(&endpoints, tls.as_ref());
    variables.extend(native);
    if variables.is_empty() {
        return Err(global.cluster().selection().lacks_etcd_api());
    }
    if global.output == Format::Table && command.client.is_none() && is_named_client() {
        let tls = TLS_VARIABLES.join(" ");
        output::verbatim(format!("unset {CLIENT_VARIABLE} KVRAFT_ENDPOINTS {tls}"))?;
    }
    match global.output {
        Format::Json => output::json(&EnvOutput { variables })?,
        Format::Name => endpoints.iter().try_for_each(output::verbatim)?,
        Format::Table => variables.iter().try_for_each(|it| output::verbatim(export(it)))?,
    }
    Ok(0)
}

/// Returns the credentials to print. A certificate has the rights of its name, so a user gets only
/// its own.
fn credentials(
    global: &Global,
    directory: Option<&ClusterDirectory>,
) -> Result<Option<Credentials>, Failure> {
    let Some(default) = global.tls.credentials(directory)? else { return Ok(None) };
    let (Some(user), Some(certificate)) = (global.login.name(), default.certificate()) else {
        return Ok(Some(default));
    };
    if certificate.name == user {
        return Ok(Some(default));
    }
    let directory = directory.filter(|_| global.tls.cert.is_none());
    let (Some(directory), Ok(holder)) = (directory, user.parse::<CertificateName>()) else {
        let why = format!("the certificate is that of {}, not of the user", certificate.name);
        return Err(Failure::usage(why).next("name the user's own with --cert and --key"));
    };
    let own = directory.tls().join(holder.as_str());
    if !own.exists() {
        let issue = global.command("certs issue").arg(&user);
        return Err(
            Failure::failed(format!("{user} has no certificate")).suggest("issue one", issue)
        );
    }
    Ok(Some(Credentials::load(TlsFiles::in_directory(&own))?))
}

/// Removes the endpoints that say that they are learners, unless no other remains. An endpoint that
/// does not answer stays, because the variables may be meant for a cluster that is still starting.
async fn without_learners(endpoints: Vec<String>, tls: Option<&Credentials>) -> Vec<String> {
    let is_learner = async |endpoint: &String| {
        let options =
            Options::default().with_timeout(STATUS_TIMEOUT).with_attempt_timeout(STATUS_TIMEOUT);
        let Ok(client) = Client::with_tls([endpoint], options, tls) else { return false };
        client.status().await.is_ok_and(|status| status.is_learner)
    };
    let are_learners = join_all(endpoints.iter().map(is_learner)).await;
    if !endpoints.is_empty() && !are_learners.contains(&false) {
        output::warn("every endpoint is a learner, which refuses most requests: name a voter");
        return endpoints;
    }
    let endpoints = endpoints.into_iter().zip(are_learners);
    endpoints.filter_map(|(endpoint, is_learner)| (!is_learner).then_some(endpoint)).collect()
}

/// Returns the shell command that sets a variable. Only paths can contain special characters.
fn export(Variable { name, value }: &Variable) -> String {
    let quoted = shlex::try_quote(value).ok().filter(|_| value.starts_with('/'));
    format!("export {name}={}", quoted.as_deref().unwrap_or(value))
}
