//! Refusals of commands that cannot work with endpoints. Each names what does work there.

use std::fmt::Display;

use tracing::Level;

use super::HostCommand;
use super::files::{audit_arguments, log_arguments};
use super::hosts::{Host, Hosts};
use super::service::{Services, manual, with_hints};
use super::shell::MissingShell;
use crate::Global;
use crate::cluster::logs::Logs;
use crate::cluster::node::{Node, Targets};
use crate::common::follower;
use crate::common::units::timestamp;
use crate::failure::Failure;
use kvraft_chaos::{NodeSelector, select_nodes};
use kvraft_control::{Action, State};

/// Returns the two forms of a command that reach the hosts.
pub fn with_shell(global: &Global, arguments: &[impl Display]) -> Vec<String> {
    let hosts = Hosts::of(global);
    let mut names: Vec<_> = hosts.all().iter().map(|host| host.address.host()).collect();
    if names.is_empty() {
        names.push("HOSTS");
    }
    let command = global.command("").args(arguments);
    let ssh = command.clone().list("--ssh", names);
    let exec = command.option("--exec", "kubectl exec -i {name} -- kvnode control");
    vec![format!("with systemd: {ssh}"), format!("with Kubernetes: {exec}")]
}

/// Refuses a command that reads files on the hosts.
pub fn without_shell(global: &Global, command: &HostCommand, missing: MissingShell) -> Failure {
    let services = Services::of(global);
    let (arguments, by_hand) = match command {
        HostCommand::Logs(logs) => {
            (logs_arguments(logs), services.read_log(logs.line_limit(), logs.follow))
        }
        HostCommand::Log(log) => {
            let on_host = log_arguments(log, services.data());
            (log_arguments(log, log.what()), services.run_kvctl("its host", &on_host))
        }
        HostCommand::Audit(audit) => {
            let mut arguments = audit_arguments(global, audit);
            let on_host = [&arguments[..], &[format!("--data={}", services.data())]].concat();
            arguments.extend(audit.node.map(|node| format!("--node={node}")));
            (arguments, services.run_kvctl("each host", &on_host))
        }
        HostCommand::Doctor | HostCommand::Node(_) => unreachable!("these need no shell"),
    };
    let (why, hints) = match missing {
        MissingShell::NotGiven => {
            let mut hints = with_shell(global, &arguments);
            hints.extend(by_hand.iter().map(|hint| format!("or by hand, {hint}")));
            ("this command reads files on the hosts, so it needs --ssh or --exec", hints)
        }
        MissingShell::Opaque => (
            "this command needs an --exec that ends with the words `kvnode control`, outside of \
             inner quotes, because it puts another program in their place",
            by_hand,
        ),
    };
    with_hints(Failure::usage(why), hints)
}

fn logs_arguments(logs: &Logs) -> Vec<String> {
    let mut words = vec!["cluster".to_owned(), "logs".to_owned()];
    words.extend(logs.node.map(|node| format!("--node={node}")));
    let level = logs.level.as_str().to_lowercase();
    words.extend((logs.level != Level::TRACE).then(|| format!("--level={level}")));
    words.extend(logs.range.since.map(|time| format!("--since={}", timestamp(time))));
    words.extend(logs.range.until.map(|time| format!("--until={}", timestamp(time))));
    words.push(format!("--lines={}", logs.line_limit()));
    words.extend(logs.follow.then(|| "--follow".to_owned()));
    words
}

/// Refuses `kvctl member add`.
pub fn of_addition(global: &Global, failure: Failure) -> Failure {
    with_hints(failure, Services::of(global).add(&Hosts::of(global)))
}

/// Refuses `kvctl node`.
pub async fn of_node_command(global: &Global, hosts: &Hosts, command: &Node) -> Failure {
    let (action, targets, _) = command.parts();
    let selected = match selected_hosts(global, hosts, targets, action).await {
        Ok(selected) => selected,
        Err(failure) => return failure,
    };
    let services = Services::of(global);
    let mut why = "kvctl does not manage the processes of a cluster that it reaches through \
                   --endpoints: use systemctl or kubectl"
        .to_owned();
    if !hosts.knows_members() {
        why += "\n       no node names the members, so choose the host";
    }
    let hints = selected.iter().flat_map(|host| services.act(host, action));
    with_hints(Failure::failed(why), hints.collect())
}

/// Returns the hosts of the selected nodes, or all hosts if the members are unknown.
async fn selected_hosts<'a>(
    global: &Global,
    hosts: &'a Hosts,
    targets: &Targets,
    action: Action,
) -> Result<Vec<&'a Host>, Failure> {
    if !hosts.knows_members() {
        return Ok(hosts.all().iter().collect());
    }
    let supervisor = global.cluster().supervisor().await?;
    let status = supervisor.status().await?;
    // From here, a node that is stopped or paused only looks silent.
    let brings_back = matches!(action, Action::Start | Action::Resume);
    let preferred = if brings_back { State::Unresponsive } else { State::Running };
    let mut selected = Vec::new();
    for selector in targets.targets.iter().flat_map(|nodes| &nodes.0) {
        let nodes = match selector {
            NodeSelector::Follower => [follower::pick(&supervisor, preferred).await?].into(),
            NodeSelector::Node(node) => [*node].into(),
            role => select_nodes(&status.view(), &[*role], status.fault_model())
                .map_err(Failure::failed)?,
        };
        for node in nodes {
            selected.push(hosts.of_node(node, &manual())?);
        }
    }
    Ok(selected)
}
