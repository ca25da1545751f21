//! Carries out operators' requests on a live cluster.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt, TryFutureExt};
use tokio::time::{Instant, sleep};

use super::admin_tasks::Work;
use super::commands::Commands;
use super::extra_voter::ExtraVoters;
use crate::credentials::ClientCredentials;
use crate::experiment::cluster::RunningCluster;
use crate::maintenance::{Target, discard_logs};
use kvraft_chaos::scenario::AdminAction;
use kvraft_config::Address;
use kvraft_control::{Action, ClusterStatus, ControlError, SupervisorClient};
use kvraft_supervisor::rolling_restart::{Rank, RestartOptions, restart_chosen};
use kvraft_types::NodeId;

/// Delay before a request is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// File in the cluster's directory for a backup without a name.
const BACKUP_FILE: &str = "scenario.snap";

pub(super) struct Operator {
    pub supervisor: Address,
    credentials: ClientCredentials,
    stopped: BTreeSet<NodeId>,
    extra_voters: Rc<ExtraVoters>,
    commands: Commands,
}

impl Operator {
    pub fn new(cluster: &RunningCluster) -> Operator {
        Operator {
            supervisor: cluster.supervisor.clone(),
            credentials: cluster.credentials.clone(),
            stopped: BTreeSet::new(),
            commands: Commands::default(),
            extra_voters: Rc::new(ExtraVoters::new(cluster.supervisor.clone())),
        }
    }

    /// Returns the work for a request, or the reason why it cannot begin.
    pub fn prepare(
        &mut self,
        action: AdminAction,
        status: &ClusterStatus,
        timeout: Duration,
    ) -> Result<Work, String> {
        let target = |node| Target::new(node, status, &self.credentials, timeout);
        let supervisor = Repeater { supervisor: self.supervisor.clone(), timeout };
        Ok(match action {
            AdminAction::Kill(nodes) => supervisor.act(nodes, Action::Kill),
            AdminAction::Restart(nodes) if nodes.len() > 1 => supervisor.restart_in_turn(nodes),
            AdminAction::Restart(nodes) => supervisor.act(nodes, Action::Restart),
            AdminAction::Stop(nodes) => {
                self.stopped.extend(&nodes);
                supervisor.act(nodes, Action::Stop)
            }
            AdminAction::Start(nodes) => {
                self.stopped.retain(|node| !nodes.contains(node));
                supervisor.act(nodes, Action::Start)
            }
            AdminAction::Transfer { from, to } => supervisor.transfer(from, to),
            AdminAction::Add { learner, region } => {
                supervisor.repeat(async move |client, timeout| {
                    let node = client.member_add_in(region, None, learner, timeout).await?;
                    Ok(format!("node {node} is a member"))
                })
            }
            AdminAction::Replace { node, region } => {
                supervisor.repeat(async move |client, timeout| {
                    client.member_remove(node, false, timeout).await?;
                    let new = client.member_add_in(region, None, false, timeout).await?;
                    Ok(format!("node {new} has replaced node {node}"))
                })
            }
            AdminAction::Configure(settings) => {
                let settings = settings.iter().map(String::as_str);
                self.kvctl(
                    &Vec::from_iter(["config", "set", "--"].into_iter().chain(settings)),
                    status,
                )?
            }
            AdminAction::RestartCluster => self.kvctl(&["cluster", "restart", "--yes"], status)?,
            AdminAction::Backup(Some(file)) => self.kvctl(&["snapshot", "save", &file], status)?,
            AdminAction::Backup(None) => {
                let file = status.directory.join(BACKUP_FILE);
                self.kvctl(&["snapshot", "save", "--force", &file.to_string_lossy()], status)?
            }
            AdminAction::Run(command) => {
                self.commands.shell(&command, status).map_err(|error| error.to_string())?
            }
            AdminAction::Promote(node) => supervisor.repeat(async move |client, timeout| {
                client.member_promote(node, timeout).await?;
                Ok(format!("node {node} is a voter"))
            }),
            AdminAction::Remove(node) => supervisor.repeat(async move |client, timeout| {
                client.member_remove(node, false, timeout).await?;
                Ok(format!("node {node} was removed"))
            }),
            AdminAction::Snapshot => supervisor.repeat(async |client, timeout| {
                let taken = client.take_snapshot(None, timeout).await?;
                Ok(format!("{} nodes took a snapshot", taken.len()))
            }),
            AdminAction::Compact { node, keep } => target(node)?.compact(keep).boxed_local(),
            AdminAction::Defragment(nodes) => {
                let targets: Vec<_> = nodes.into_iter().map(target).collect::<Result<_, _>>()?;
                let all = join_all(targets.into_iter().map(Target::defragment));
                all.map(|done| Ok(Result::<Vec<_>, String>::from_iter(done)?.join("; ")))
                    .boxed_local()
            }
            AdminAction::DiscardLogs => discard_logs(status, timeout)?.boxed_local(),
            AdminAction::Burst(node) => target(node)?.burst().boxed_local(),
            AdminAction::ExtraVoter { leads, stays } => {
                let visit = Rc::clone(&self.extra_voters).add_and_remove(leads, stays, timeout);
                visit.map_err(|error| error.to_string()).boxed_local()
            }
        })
    }

    fn kvctl(&mut self, arguments: &[&str], status: &ClusterStatus) -> Result<Work, String> {
        let login = self.credentials.login.as_ref();
        self.commands.kvctl(arguments, status, login).map_err(|error| error.to_string())
    }

    /// Ends the commands, and asks the requests that cannot be cancelled to end soon.
    pub fn stop(&mut self) {
        self.commands.stop();
        self.extra_voters.stop();
    }

    /// Starts the nodes that were stopped, and removes an extra voter. Returns the reasons why some
    /// nodes could not be started.
    pub async fn undo(&mut self, client: &SupervisorClient) -> Result<Vec<String>, ControlError> {
        let mut refusals = Vec::new();
        for node in std::mem::take(&mut self.stopped) {
            match client.act(Some(node), Action::Start, true).await {
                Ok(_) => {}
                // The node may have been removed, for example.
                Err(ControlError::Refused(refusal)) => refusals.push(refusal.why),
                Err(error) => return Err(error),
            }
        }
        self.extra_voters.remove(|| false).await?;
        Ok(refusals)
    }
}

/// Sends a request to the supervisor, and repeats it until the timeout if it is refused.
struct Repeater {
    supervisor: Address,
    timeout: Duration,
}

impl Repeater {
    /// `attempt` gets the time that is left.
    fn repeat(
        self,
        mut attempt: impl AsyncFnMut(&SupervisorClient, Duration) -> Result<String, ControlError>
        + 'static,
    ) -> Work {
        let end = Instant::now() + self.timeout;
        let repeated = async move {
            loop {
                let left = end.saturating_duration_since(Instant::now());
                let client = SupervisorClient::connect(&self.supervisor).await?;
                match attempt(&client, left.max(RETRY_DELAY)).await {
                    Err(ControlError::Refused(_)) if left > RETRY_DELAY => sleep(RETRY_DELAY).await,
                    result => return result,
                }
            }
        };
        repeated.map_err(|error| error.to_string()).boxed_local()
    }

    /// Acts on all nodes at the same time. A retry skips those for which it has succeeded.
    fn act(self, mut nodes: Vec<NodeId>, action: Action) -> Work {
        self.repeat(async move |client, _| {
            if action == Action::Kill {
                // A node without a process is already dead.
                let status = client.status().await?;
                nodes.retain(|node| status.node(*node).is_some_and(|state| state.pid.is_some()));
            }
            let done =
                join_all(nodes.iter().map(|node| client.act(Some(*node), action, true))).await;
            let mut has_failed = done.iter().map(Result::is_err);
            nodes.retain(|_| has_failed.next().unwrap_or(true));
            done.into_iter().collect::<Result<Vec<_>, _>>()?;
            Ok("done".to_owned())
        })
    }

    fn restart_in_turn(self, mut nodes: Vec<NodeId>) -> Work {
        self.repeat(async move |client, timeout| {
            loop {
                let status = client.status().await?;
                let next = nodes.iter().copied().min_by_key(|node| Rank::of(&status, *node));
                let Some(node) = next else { return Ok("done".to_owned()) };
                nodes.retain(|other| *other != node);
                let options = RestartOptions { timeout, yes: true };
                let restarted = restart_chosen(client, node, options, nodes.is_empty()).await;
                restarted.map_err(|failure| ControlError::Unfinished(failure.message))?;
            }
        })
    }

    fn transfer(self, from: Option<NodeId>, to: Option<NodeId>) -> Work {
        self.repeat(async move |client, timeout| {
            let leader = client.status().await?.leader;
            let is_done = if to.is_some() { leader == to } else { leader != from };
            if let (true, Some(leader)) = (is_done, leader) {
                return Ok(format!("node {leader} leads"));
            }
            let done = client.transfer(to, timeout).await?;
            let millis = done.took_millis;
            Ok(format!("node {} leads in term {}, after {millis} ms", done.to, done.term))
        })
    }
}
