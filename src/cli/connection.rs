//! Connections from commands to their cluster, and error messages that name missing nodes.

pub mod etcd_api;
pub mod local_etcd;

use std::path::Path;
use std::time::Duration;

use super::etcd_cluster::{self, EtcdCluster, with_timeout};
use super::failure::{Exit, Failure};
use super::{Global, units};
use kvraft_client::{Client, ClientError, EndpointState, EndpointStatus, FailureDetails, Options};
use kvraft_config::{Address, ClusterDirectory, Endpoint, Home, NodeConfig, PeerEndpoint};
use kvraft_consensus::FaultModel;
use kvraft_control::{ClusterStatus, ControlError, NodeStatus, State, SupervisorClient};
use kvraft_evidence::keys::public_keys_file;
use kvraft_health::ProblemKind;
use kvraft_kv::Refusal;
use kvraft_net::tls::Credentials;
use kvraft_store_client::probe::{self, Connected};
use kvraft_store_client::{EtcdStore, StoreClient};
use kvraft_supervisor::engine::{self, Engine, Kvraft};
use kvraft_types::NodeId;

/// Options for reaching the nodes of a cluster.
#[derive(Clone, Debug, clap::Args)]
pub struct ConnectOptions {
    /// Time limit for the request. A write that times out reports whether its outcome is unknown.
    #[arg(
        long,
        default_value = "5s",
        value_name = "TIME",
        value_parser = units::parse_positive_duration
    )]
    pub timeout: Duration,
}

/// Options for reading from one node, or without contacting the leader.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct ReadOptions {
    /// Read the local state of a replica: fast and possible without a quorum, but possibly outdated
    #[arg(long)]
    pub stale: bool,
    /// Node to contact, instead of any node
    #[arg(long, value_name = "ID", value_parser = parse_node)]
    pub node: Option<NodeId>,
}

/// Variable with the name of the client to which `KVRAFT_ENDPOINTS` belongs.
pub const CLIENT_VARIABLE: &str = "KVRAFT_CLIENT";

pub fn is_named_client() -> bool {
    std::env::var_os(CLIENT_VARIABLE).is_some_and(|name| !name.is_empty())
}

/// Parses a node ID.
pub fn parse_node(text: &str) -> Result<NodeId, String> {
    match text.parse() {
        Ok(0) | Err(_) => Err("a node ID must be a number, 1 or greater".to_owned()),
        Ok(number) => Ok(NodeId(number)),
    }
}

impl ReadOptions {
    pub fn consistency(&self) -> kvraft_protocol::Consistency {
        match self.stale {
            true => kvraft_protocol::Consistency::Stale,
            false => kvraft_protocol::Consistency::Linearizable,
        }
    }
}

/// Returns the directory of the selected cluster.
pub fn directory(global: &Global) -> Result<ClusterDirectory, Failure> {
    match &global.remote.attachment {
        Some(attachment) => Ok(attachment.directory().clone()),
        None => Ok(Home::from_environment()?.cluster(&global.name)),
    }
}

/// Returns the engine of the selected cluster. A supervisor for other machines has only kvraft's.
pub fn engine(global: &Global) -> &'static dyn Engine {
    match directory(global) {
        Ok(directory) if !global.remote.replaces_local_cluster() => engine::of(directory.path()),
        _ => &Kvraft,
    }
}

/// Creates the failure for a cluster that does not exist.
pub fn no_cluster(global: &Global, directory: &ClusterDirectory) -> Failure {
    let looked = directory.path().display();
    Failure::failed(format!("there is no cluster `{}` (looked in {looked})", global.name))
        .next(format!("start one: kvctl{} cluster up -n 5", global.flag()))
        .next("or list the existing clusters: kvctl cluster list")
}

/// Creates the failure for a cluster that exists but is not running.
pub fn not_running(global: &Global) -> Failure {
    Failure::failed(format!("the cluster `{}` is not running", global.name))
        .next(format!("start it: kvctl{} cluster up", global.flag()))
}

/// Reads the configuration files of all nodes, sorted by node.
pub fn configurations(
    global: &Global,
    directory: &ClusterDirectory,
) -> Result<Vec<NodeConfig>, Failure> {
    if !directory.cluster_toml().exists() {
        return Err(no_cluster(global, directory));
    }
    directory.check_owner()?;
    let mut found = Vec::new();
    for path in node_files(&directory.nodes()) {
        found.push(NodeConfig::read(&path)?);
    }
    if found.is_empty() {
        return Err(not_running(global));
    }
    found.sort_by_key(|config| config.node);
    Ok(found)
}

/// Returns the path of every existing `node.toml`.
fn node_files(nodes: &Path) -> Vec<std::path::PathBuf> {
    let entries = std::fs::read_dir(nodes).into_iter().flatten().flatten();
    entries.map(|entry| entry.path().join("node.toml")).filter(|path| path.exists()).collect()
}

/// Connection to a cluster, with the context needed to explain its failures.
pub struct ClusterConnection<'a> {
    pub client: StoreClient,
    /// Credentials for further connections.
    pub tls: Option<Credentials>,
    global: &'a Global,
    /// Directory of the cluster, if it belongs to this machine.
    directory: Option<ClusterDirectory>,
    /// The only node to contact, if one was named.
    node: Option<NodeId>,
}

/// Connects to the cluster, or only to `node` if it is given.
pub async fn connect<'a>(
    global: &'a Global,
    reach: &ConnectOptions,
    node: Option<NodeId>,
) -> Result<ClusterConnection<'a>, Failure> {
    let options = Options {
        timeout: reach.timeout,
        connect_timeout: reach.timeout.min(Options::default().connect_timeout),
        ..Options::default()
    };
    connect_with(global, reach, node, options).await
}

/// Connects like [`connect`], with other client options.
pub async fn connect_with<'a>(
    global: &'a Global,
    reach: &ConnectOptions,
    node: Option<NodeId>,
    mut options: Options,
) -> Result<ClusterConnection<'a>, Failure> {
    if local_etcd::is_selected(global) {
        let client = with_timeout(&local_etcd::client(global, node)?, reach.timeout);
        let client = StoreClient::Etcd(EtcdStore::new(client.with_login(global.login.get()?)));
        let directory = Some(directory(global)?);
        return Ok(ClusterConnection { client, tls: None, global, directory, node });
    }
    let given: Vec<_> = global.remote.endpoints.iter().map(Endpoint::place).collect();
    let (places, id, directory) = if given.is_empty() {
        let directory = directory(global)?;
        let configs = configurations(global, &directory)?;
        let id = configs.first().map(|config| config.cluster);
        let all: Vec<_> = configs.into_iter().map(|config| (config.node, config.client)).collect();
        let places = select_addresses(&all, node)?.into_iter().map(PeerEndpoint::Address);
        (places.collect(), id, Some(directory))
    } else {
        (given, None, None)
    };
    if let Some(directory) = &directory
        && !is_listening(&directory.supervisor_address()).await
    {
        // The cluster is probably down: fail fast.
        options.connect_timeout = options.connect_timeout.min(Duration::from_millis(300));
    }
    let tls = global.tls.credentials(directory.as_ref())?;
    let login = global.login.get()?;
    global.remote.check_schemes(tls.as_ref())?;
    let limit = options.connect_timeout;
    let native = Client::connect_to_cluster(id, &places, options, tls.clone());
    let connected = probe::connect(&global.remote.endpoints, tls.as_ref(), limit, native).await;
    let client = match connected {
        Ok(Connected::Kvraft(mut client)) => {
            if directory.as_ref().is_some_and(|it| public_keys_file(it.path()).exists()) {
                client.expect_liars();
            }
            if let Some(node) = node.filter(|_| directory.is_none()) {
                client = restrict_to_node(&client, node, reach, tls.clone()).await?;
            }
            client.set_login(login);
            StoreClient::Kvraft(client)
        }
        Ok(Connected::Etcd(mut client)) => {
            if let Some(node) = node {
                let survey = EtcdCluster::new(global, &client)?.survey().await?;
                client = etcd_cluster::contact(&survey, node)?.client.clone();
            }
            let client = with_timeout(&client, reach.timeout).with_login(login);
            StoreClient::Etcd(EtcdStore::new(client))
        }
        Err(error) => return Err(explain(global, directory.as_ref(), node, error).await),
    };
    Ok(ClusterConnection { client, tls, global, directory, node })
}

/// Keeps only the endpoint of `node` among explicitly given endpoints.
async fn restrict_to_node(
    client: &Client,
    node: NodeId,
    reach: &ConnectOptions,
    tls: Option<Credentials>,
) -> Result<Client, Failure> {
    let Some(place) = client.place_of(node).await else {
        let mut text = format!("none of the endpoints is node {node}");
        for status in client.endpoints() {
            if let EndpointState::Down(why) = status.state {
                text += &format!("; one does not answer: {why}");
            }
        }
        return Err(Failure::usage(text));
    };
    let options = Options { timeout: reach.timeout, ..Options::default() };
    Ok(Client::connect_to(&[place], options, tls).await?)
}

fn select_addresses<A: Clone>(
    all: &[(NodeId, A)],
    node: Option<NodeId>,
) -> Result<Vec<A>, Failure> {
    let wanted = all.iter().filter(|(id, _)| node.is_none_or(|node| node == *id));
    let addresses: Vec<A> = wanted.map(|(_, address)| address.clone()).collect();
    match (addresses.is_empty(), node) {
        (true, Some(node)) => {
            let ids: Vec<String> = all.iter().map(|(id, _)| id.to_string()).collect();
            Err(Failure::usage(format!(
                "there is no node {node}; the nodes are {}",
                ids.join(", ")
            )))
        }
        _ => Ok(addresses),
    }
}

/// Returns true if `address` accepts connections.
pub async fn is_listening(address: &Address) -> bool {
    kvraft_rpc::connect(address).await.is_ok()
}

impl ClusterConnection<'_> {
    /// Returns a client with connections of its own.
    pub async fn connect_again(&self, options: &Options) -> Result<StoreClient, Failure> {
        let login = self.global.login.get()?;
        let StoreClient::Kvraft(first) = &self.client else {
            let client = etcd_api::client(self.global, options.timeout)?.0;
            return Ok(StoreClient::Etcd(EtcdStore::new(client)));
        };
        let cluster = first.expected_cluster();
        let tls = self.tls.clone();
        match Client::connect_to_cluster(cluster, &first.places(), options.clone(), tls).await {
            Ok(client) => {
                client.set_login(login);
                Ok(StoreClient::Kvraft(client))
            }
            Err(error) => Err(self.explain(error).await),
        }
    }

    /// Converts a client error into a failure that names missing nodes and suggests a remedy.
    pub async fn explain(&self, error: ClientError) -> Failure {
        let failure = explain(self.global, self.directory.as_ref(), self.node, error).await;
        let is_full = failure.message.contains(&Refusal::NoSpace.to_string());
        let failure = add_quota_hints(self.global, failure);
        let flag = self.global.flag();
        match self.client {
            StoreClient::Etcd(_) if is_full => {
                failure.next(format!("before that last step, etcd also needs: kvctl{flag} defrag"))
            }
            StoreClient::Etcd(_) if failure.exit == Exit::NoQuorum && self.directory.is_none() => {
                failure.next(format!("check the nodes: kvctl{flag} cluster status"))
            }
            _ => failure,
        }
    }

    /// Returns the supervisor's view of the cluster, if it runs on this machine and answers.
    pub async fn status(&self) -> Option<ClusterStatus> {
        fetch_status(self.directory.as_ref()?).await.ok()
    }
}

/// Requests the cluster status from the supervisor, if one runs.
async fn fetch_status(directory: &ClusterDirectory) -> Result<ClusterStatus, ControlError> {
    SupervisorClient::connect(&directory.supervisor_address()).await?.status().await
}

async fn explain(
    global: &Global,
    directory: Option<&ClusterDirectory>,
    node: Option<NodeId>,
    error: ClientError,
) -> Failure {
    let none_reachable = error.details().is_some_and(|t| t.missing().count() == t.endpoints.len());
    let brief = error.brief();
    let details = error.details().cloned();
    let never_connected = none_reachable && error.is_without_effect();
    let failure = Failure::from(error);
    let is_about_certificates = |reasons: &str| never_connected && reasons.contains("certificate");
    let cannot_connect = |reasons| format!("cannot connect, so the request had no effect{reasons}");
    let Some(directory) = directory else {
        let reasons = details.map_or(String::new(), |it| refusals(&it, |at| Some(at.to_string())));
        return match is_about_certificates(&reasons) {
            true => Failure { message: cannot_connect(reasons), ..failure }
                .next("check the files of --cacert, --cert and --key"),
            // An etcd closes a connection without TLS, and gives no reason.
            false if never_connected && reasons.contains("the connection was lost") => {
                failure.next("if this is an etcd with TLS, name its authority with --cacert")
            }
            false => failure,
        };
    };
    match fetch_status(directory).await {
        Ok(status) => match node.and_then(|node| status.node(node)) {
            Some(target) if failure.exit == Exit::NoQuorum && target.state != State::Running => {
                node_unavailable(global, target, &status)
            }
            _ => {
                let running_node = |address: &Address| {
                    let node = status.nodes.iter().find(|node| node.client == *address)?;
                    (node.state == State::Running).then(|| format!("node {}", node.node))
                };
                let reasons = details.map_or(String::new(), |it| refusals(&it, running_node));
                if is_about_certificates(&reasons) {
                    let list = format!("check the certificates: kvctl{} certs list", global.flag());
                    return Failure { message: cannot_connect(reasons), ..failure }.next(list);
                }
                add_missing_nodes(global, Failure { message: brief + &reasons, ..failure }, &status)
            }
        },
        // An etcd gets requests only while it runs, and its errors list no endpoints.
        Err(_) if none_reachable && !local_etcd::is_selected(global) => not_running(global),
        Err(_) => failure,
    }
}

/// Returns one line with the reason for each endpoint that has a `name` and cannot be connected to.
fn refusals(details: &FailureDetails, name: impl Fn(&Address) -> Option<String>) -> String {
    let line = |endpoint: &EndpointStatus| match &endpoint.state {
        EndpointState::Down(why) if !why.is_empty() => {
            Some(format!("\n       {}: {why}", name(&endpoint.address)?))
        }
        _ => None,
    };
    details.endpoints.iter().filter_map(line).collect()
}

/// Adds the missing nodes to a failure they may explain. `none_reachable` is true if no node was
/// reachable.
pub async fn explain_missing_nodes(
    global: &Global,
    directory: &ClusterDirectory,
    failure: Failure,
    none_reachable: bool,
) -> Failure {
    match fetch_status(directory).await {
        Ok(status) => add_missing_nodes(global, failure, &status),
        Err(_) if none_reachable => not_running(global),
        Err(_) => failure,
    }
}

/// Suggests how to free space in a cluster whose quota is exhausted.
pub fn add_quota_hints(global: &Global, failure: Failure) -> Failure {
    if !failure.message.contains(&Refusal::NoSpace.to_string()) {
        return failure;
    }
    let flag = global.flag();
    // A native socket does not reveal the address of etcd's API, which clearing the alarm needs.
    let is_native = |it: &Endpoint| matches!(it, Endpoint::Native(_));
    let disarm = match global.remote.replaces_local_cluster()
        && global.remote.endpoints.iter().any(is_native)
    {
        true => "kvctl alarm disarm --endpoints HOST:PORT (of etcd's API)".to_owned(),
        false => format!("kvctl{flag} alarm disarm"),
    };
    failure
        .next(format!("first delete unneeded keys; see kvctl{flag} del --help"))
        .next(format!("then compact the history, which also uses space: kvctl{flag} compact"))
        .next(format!("then allow writes again: {disarm}"))
}

/// Adds the nodes that the supervisor reports as missing, and the commands that bring them back.
fn add_missing_nodes(global: &Global, mut failure: Failure, status: &ClusterStatus) -> Failure {
    if failure.exit != Exit::NoQuorum {
        return failure;
    }
    let flag = global.flag();
    let missing: Vec<_> = status.nodes.iter().filter(|n| n.state != State::Running).collect();
    if !missing.is_empty() {
        let list: Vec<String> =
            missing.iter().map(|n| format!("node {} is {}", n.node, n.state)).collect();
        let rule = quorum_rule_of(status);
        failure.message.push_str(&format!("\n       missing: {}; {rule}", list.join(", ")));
    }
    failure.hints.extend(missing.into_iter().filter_map(|node| recovery_command(global, node)));
    if failure.hints.is_empty() {
        failure.hints.push(format!("check the nodes: kvctl{flag} cluster status"));
    }
    failure
}

/// Returns the report of the leader or, without one, that of the most advanced node.
pub fn best_view(status: &ClusterStatus) -> Option<&NodeStatus> {
    let reports = || status.nodes.iter().filter_map(|node| node.report.as_ref());
    let leader = reports().find(|report| Some(report.node) == status.leader);
    leader.or_else(|| reports().max_by_key(|report| (report.term, report.commit_index)))
}

fn quorum_rule_of(status: &ClusterStatus) -> String {
    let states: Vec<_> = status.nodes.iter().map(|n| (n.node, n.state)).collect();
    let voters = best_view(status).map_or(&[][..], |view| &view.voters);
    quorum_rule(&states, voters, status.fault_model())
}

/// Compares the running voters with a quorum. If no voters are known, all nodes count.
fn quorum_rule(nodes: &[(NodeId, State)], voters: &[NodeId], model: FaultModel) -> String {
    let votes = |id: &NodeId| voters.is_empty() || voters.contains(id);
    let all = if voters.is_empty() { nodes.len() } else { voters.len() };
    let need = model.quorum(all);
    let running = nodes.iter().filter(|(id, state)| votes(id) && *state == State::Running).count();
    // Enough may be running if the contacted node is itself among the missing ones.
    match (running >= need, nodes.iter().all(|(id, _)| votes(id))) {
        (true, true) => format!("{running} of {all} are running, which is enough"),
        (true, false) => format!("{running} of {all} voters are running, which is enough"),
        (false, true) => format!("{need} of {all} nodes must be running"),
        (false, false) => format!("{need} of {all} voters must be running"),
    }
}

/// Explains a failure when the only node contacted is not running. The rest of the cluster may be
/// healthy.
fn node_unavailable(
    global: &Global,
    target: &kvraft_control::NodeState,
    status: &ClusterStatus,
) -> Failure {
    let health = kvraft_control::health::judge(status, &Default::default());
    let quorum = if health.has_quorum() {
        "has a quorum".to_owned()
    } else if health.has(ProblemKind::NoLeader) {
        // If this node was the leader, the others are still electing the next one.
        format!("has no leader ({})", quorum_rule_of(status))
    } else {
        "has no quorum".to_owned()
    };
    let node = target.node;
    let state = target.state;
    let what = format!("node {node} is {state} and did not answer; the cluster {quorum}");
    let failure = Failure::new(Exit::NoQuorum, what);
    let failure = match recovery_command(global, target) {
        Some(command) => failure.next(command),
        None => failure,
    };
    failure.next("or ask the other nodes: leave out --node")
}

/// Returns the command that brings a node back.
fn recovery_command(global: &Global, node: &kvraft_control::NodeState) -> Option<String> {
    let flag = global.flag();
    let id = node.node;
    match node.state {
        State::Stopped | State::CrashLooping => Some(format!("kvctl{flag} node start {id}")),
        State::Paused => Some(format!("kvctl{flag} node resume {id}")),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
