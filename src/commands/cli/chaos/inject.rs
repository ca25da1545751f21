//! Injection of faults.

use std::io::IsTerminal;
use std::time::Duration;

use rustix::fs::FileType;

use super::fault_args::{FaultArgs, FaultOptions};
use crate::Global;
use crate::common::follower;
use crate::common::job::{Job, Needs};
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Progress, WAITING_FOR_LEADER};
use kvraft_chaos::InvalidFault;
use kvraft_chaos::catalog::ParsedFault;
use kvraft_chaos::client::{ClientFaultKind, ClientInjection};
use kvraft_chaos::follower::SelectsNodes;
use kvraft_chaos::{FaultId, FaultSpec, Injection, NodeSelector};
use kvraft_config::Regions;
use kvraft_control::named_clients::{self, check_known};
use kvraft_control::{ClusterStatus, ControlError, InjectionResult, State, SupervisorClient};
use kvraft_supervisor::launch::with_leader;
use kvraft_types::NodeId;

const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);

pub fn job(command: FaultArgs) -> Job {
    let may_last = command.options.yes;
    Job::new(Needs::SUPERVISOR, command, run).destructive(may_last)
}

async fn run(global: &Global, command: FaultArgs) -> CommandResult {
    let supervisor = global.cluster().supervisor().await?;
    let status = supervisor.status().await?;
    let command = resolve_names(&supervisor, &status, command).await?;
    let FaultArgs { spec, options, mentions, .. } = command;
    if let Some((node, excerpt)) = mentions.iter().find(|(node, _)| status.node(*node).is_none()) {
        let known = status.nodes.iter().map(|member| member.node).collect();
        let why = InvalidFault::NoSuchNode { node: *node, known };
        return Err(Failure::usage(format!("{why}\n{excerpt}")));
    }
    let FaultOptions { lasts, flap, by, yes } = options;
    let duration_millis = lasts.map(|lasts| (lasts.as_millis() as u64).max(1));
    let by = by.unwrap_or_else(current_user);
    let needs_leader = spec.needs_leader();
    let injected = match spec {
        ParsedFault::Nodes(spec) => {
            let mut injection = Injection::new(spec, by);
            injection.flap = flap;
            injection.duration_millis = duration_millis;
            inject_into_nodes(global, &supervisor, &injection, yes).await
        }
        ParsedFault::Clients(parts) => {
            let injection = ClientInjection { flap, duration_millis, by, ..parts };
            inject_into_clients(global, &supervisor, &injection, yes).await
        }
    };
    injected.map_err(|failure| if needs_leader { failure } else { failure.unrelated_to_quorum() })
}

/// Runs `inject` with a progress line, and again after an election if the supervisor refuses it.
async fn with_progress<T, F: Future<Output = Result<T, ControlError>>>(
    supervisor: &SupervisorClient,
    inject: impl Fn() -> F,
) -> Result<T, ControlError> {
    let progress = Progress::spinner("injecting the fault");
    let attempt = || async { inject().await.inspect_err(|_| progress.message(WAITING_FOR_LEADER)) };
    with_leader(supervisor, attempt).await
}

/// Tells the cluster's clients from its regions and roles, and chooses the `follower`.
async fn resolve_names(
    supervisor: &SupervisorClient,
    status: &ClusterStatus,
    mut command: FaultArgs,
) -> Result<FaultArgs, Failure> {
    let follower_is_client = command.spec.selects_follower()
        && (named_clients::status(supervisor).await)
            .is_ok_and(|known| known.clients.contains_key(&NodeSelector::Follower.to_string()));
    let regions = status.network.regions.iter().flat_map(Regions::names).collect();
    if let Ok(for_cluster) = command.for_cluster(regions, follower_is_client) {
        command = for_cluster;
    }
    if command.spec.selects_follower() {
        let node = follower::pick(supervisor, State::Running).await?;
        command.spec.replace_follower(node).map_err(|why| Failure::usage(why.to_string()))?;
    }
    Ok(command)
}

async fn inject_into_nodes(
    global: &Global,
    supervisor: &SupervisorClient,
    injection: &Injection,
    yes: bool,
) -> CommandResult {
    let inject = || supervisor.inject(injection, yes);
    report(global, &with_progress(supervisor, inject).await?)
}

async fn inject_into_clients(
    global: &Global,
    supervisor: &SupervisorClient,
    injection: &ClientInjection,
    yes: bool,
) -> CommandResult {
    let known = named_clients::status(supervisor).await?.clients;
    check_known(injection.clients.iter().map(|spec| &spec.client), &known).map_err(|why| {
        let mut failure = match global.cluster().hosts() {
            Some(_) => Failure::usage("only a cluster on this machine has named clients"),
            None => Failure::usage(why),
        };
        let roles =
            "select a node by number, or as leader, follower, followers, majority, minority or all";
        failure.hints.extend((!injection.partition.is_empty()).then(|| roles.into()));
        failure
    })?;
    let mut token = None;
    if injection.clients.iter().any(|spec| spec.kind == ClientFaultKind::CompactWatch)
        && let Some(login) = global.login.get()?
    {
        // The login must not suffer the faults of the client that the environment names.
        let direct = global.without_endpoints();
        let etcd = direct.cluster().api_client(LOGIN_TIMEOUT)?;
        token = Some(etcd.authenticate(&login).await?);
    }
    let inject = || named_clients::inject(supervisor, injection, yes, token.clone());
    let injected = with_progress(supervisor, inject).await?;
    warn(&injected.warning, &injected.unheard);
    let span = match injection.duration_millis {
        None if injection.clients.iter().all(|it| it.count.is_some()) => {
            "until it has fired".to_owned()
        }
        millis => describe_span(millis),
    };
    let summary = format!("fault {}: {}, {span}", injected.id, injected.describe());
    if injection.partition.len() == 1 {
        report_single_group(global, &summary, injected.id);
    }
    global.report(&injected, injected.id, summary)
}

fn describe_span(millis: Option<u64>) -> String {
    millis.map_or("until healed".to_owned(), |millis| {
        format!("for {}", crate::common::units::short_duration(Duration::from_millis(millis)))
    })
}

/// Returns the system's name for the user who runs this command.
fn current_user() -> String {
    let name = ["USER", "LOGNAME"].into_iter().find_map(|name| std::env::var(name).ok());
    name.filter(|name| !name.is_empty())
        .unwrap_or_else(|| format!("user {}", nix::unistd::getuid()))
}

fn report(global: &Global, injected: &InjectionResult) -> CommandResult {
    let fault = &injected.fault;
    let span = fault.until_millis.map(|until| until.saturating_sub(fault.since_millis));
    let span = describe_span(span);
    let summary = format!("fault {}: {fault}, {span}", fault.id);
    warn(&injected.warning, &injected.unheard);
    if matches!(&fault.spec, FaultSpec::Partition { groups } if groups.len() == 1) {
        report_single_group(global, &summary, fault.id);
    }
    global.report(injected, fault.id, summary)
}

/// Reports a partition with one group on standard error, if the output is hidden.
///
/// Without quotes, the shell treats the `|` in `partition 1|2|3 --for 2s --name a` as a pipe. kvctl
/// then sees neither the other groups nor the options, and may even reach another cluster.
fn report_single_group(global: &Global, summary: &str, id: FaultId) {
    let stdout = std::io::stdout();
    if stdout.is_terminal() {
        return;
    }
    output::note(summary);
    let is_pipe = rustix::fs::fstat(&stdout)
        .is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::Fifo);
    if !is_pipe {
        return;
    }
    let cluster = match global.remote.replaces_local_cluster() {
        true => "the cluster at the endpoints".to_owned(),
        false => format!("cluster `{}`", global.name),
    };
    let undo = global.command("chaos heal").arg(id);
    let example = global.command("chaos partition 1/2/3 --for 2s");
    output::note(format!(
        "note: this fault is in {cluster}. kvctl got one group, and its output goes to a pipe.\n\
         If you wrote `|` without quotes, the shell took the rest of the line, with its options.\n\
         To undo: {undo}\n\
         `/` needs no quotes, as in: {example}"
    ));
}

pub(super) fn warn(warning: &Option<String>, unheard: &[NodeId]) {
    if let Some(warning) = warning {
        output::warn(warning);
    }
    for node in unheard {
        output::warn(format!("node {node} does not answer; it will get the change when it does"));
    }
}
