//! A command that is ready to run, with what it needs of its cluster.

use std::cell::OnceCell;
use std::rc::Rc;
use std::time::Duration;

use futures::future::LocalBoxFuture;

use super::interrupt::Interrupt;
use crate::cluster::standalone::hosts::Hosts;
use crate::cluster::standalone::service::{Services, with_hints};
use crate::failure::{CommandResult, Exit, Failure, explanation};
use crate::{Global, output};
use kvraft_handle::ClusterHandle;
use kvraft_supervisor::engine::Feature;
use kvraft_supervisor::launch::has_endpoint;

/// Time limit for finding out whether the endpoints belong to an etcd, which only advice needs.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(2);

/// Part of a cluster that a command works with. It decides what the command does with endpoints.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Needs {
    /// Sends requests to the nodes, and may never ask the supervisor.
    Nodes,
    /// Works with any cluster, or with none.
    Anything,
    /// Needs no existing cluster. It ignores endpoints in the environment, and refuses others.
    NoCluster,
    /// Needs the files or processes of a cluster of this machine.
    LocalCluster,
    /// Needs a supervisor, which waits this long for a first node. Ctrl-C simply ends the command.
    Supervisor(Duration),
    /// Needs a supervisor, and handles Ctrl-C itself.
    Session,
    /// Needs the nodes' processes or machines. A supervisor names the hosts, if a node answers.
    Hosts,
    /// Needs the nodes' files: those of a cluster of this machine, or else those on the hosts.
    NodeFiles,
}

impl Needs {
    pub const SUPERVISOR: Needs = Needs::Supervisor(Duration::ZERO);
}

/// Form of a command that works on the hosts of a standalone cluster.
pub trait OnHosts {
    /// Refuses the command if it has no way to the hosts. It contacts none.
    fn check_access(&self, global: &Global) -> Result<(), Failure>;

    /// `unreachable` is the reason why no node has answered, if none has.
    fn run<'a>(&'a self, global: &'a Global, unreachable: Option<Failure>) -> Running<'a>;
}

pub type Running<'a> = LocalBoxFuture<'a, CommandResult>;
type Hints = Box<dyn Fn(&Global, &Services, &Hosts) -> Vec<String>>;

pub struct Job {
    needs: Needs,
    run: Box<dyn FnOnce(&Global) -> Running<'_>>,
    on_hosts: Option<Box<dyn OnHosts>>,
    instead: Hints,
    /// Feature that the engine must have, and the name of the command.
    feature: Option<(Feature, &'static str)>,
    /// True if it also works on an etcd that kvctl has not started, which can have no supervisor.
    works_on_any_etcd: bool,
    /// True if it starts a cluster for itself, so the selected one explains none of its failures.
    has_own_cluster: bool,
    /// True if it changes the members or the leader, which Ctrl-C does not take back.
    changes_members: bool,
    /// True if it destroys something, so there must be no doubt about which cluster is meant.
    is_destructive: bool,
}

impl Job {
    pub fn new<C: 'static>(
        needs: Needs,
        command: C,
        run: impl AsyncFnOnce(&Global, C) -> CommandResult + 'static,
    ) -> Job {
        Job {
            needs,
            run: Box::new(|global| Box::pin(async move { run(global, command).await })),
            on_hosts: None,
            instead: Box::new(|_, _, _| Vec::new()),
            feature: None,
            works_on_any_etcd: false,
            has_own_cluster: false,
            changes_members: false,
            is_destructive: false,
        }
    }

    pub fn or_on_hosts(self, command: impl OnHosts + 'static) -> Job {
        Job { on_hosts: Some(Box::new(command)), ..self }
    }

    /// Names what does this command's work on other machines, for the refusal of endpoints.
    pub fn instead(
        self,
        hints: impl Fn(&Global, &Services, &Hosts) -> Vec<String> + 'static,
    ) -> Job {
        Job { instead: Box::new(hints), ..self }
    }

    pub fn with_feature(self, feature: Feature, name: &'static str) -> Job {
        Job { feature: Some((feature, name)), ..self }
    }

    pub fn with_own_cluster(self) -> Job {
        Job { has_own_cluster: true, ..self }
    }

    pub fn also_on_any_etcd(self) -> Job {
        Job { works_on_any_etcd: true, ..self }
    }

    pub fn changing_members(self) -> Job {
        Job { changes_members: true, ..self }
    }

    pub fn destructive(self, is_destructive: bool) -> Job {
        Job { is_destructive, ..self }
    }

    /// Runs the command, with a supervisor of its own if it needs one for its endpoints.
    pub async fn run(self, global: &Global) -> CommandResult {
        let remote = &global.remote;
        if !remote.replaces_local_cluster() && remote.has_exec() {
            return Err(Failure::usage("--exec needs --endpoints"));
        }
        global.tls.check_key()?;
        if self.is_destructive {
            self.check_selection(global)?;
        }
        let runs_here = !remote.replaces_local_cluster()
            || match self.needs {
                Needs::Nodes | Needs::Anything => true,
                Needs::NoCluster => !remote.is_on_command_line(),
                Needs::LocalCluster | Needs::NodeFiles => {
                    !remote.is_explicit() && prefers_local(global)
                }
                Needs::Supervisor(_) | Needs::Session | Needs::Hosts => false,
            };
        if runs_here {
            return self.run_here(global).await;
        }
        // A command line that is valid for a local cluster is no usage error.
        let exit = if remote.is_explicit() { Exit::Usage } else { Exit::Failed };
        self.check_endpoints(global).await.map_err(|failure| Failure { exit, ..failure })?;

        // A signal must not kill the process, because the supervisor has a temporary directory.
        let mut interrupt = Interrupt::new()?;
        let mut interrupted = Failure::new(Exit::Interrupted, "interrupted");
        let timeout = if let Needs::Supervisor(time) = self.needs { time } else { Duration::ZERO };
        let attached = tokio::select! {
            attached = global.cluster().attach(remote.exec()?, timeout) => attached,
            () = interrupt.signalled() => return Err(interrupted),
        };
        if self.changes_members {
            interrupted =
                interrupted.suggest("the change may still happen", global.command("member list"));
        }
        let handles_interrupt = self.needs == Needs::Session;
        tokio::select! {
            biased;
            outcome = self.run_attached(global.clone(), attached) => outcome,
            () = interrupt.signalled(), if !handles_interrupt => Err(interrupted),
        }
    }

    /// Refuses a name or endpoints that the command would ignore.
    fn check_selection(&self, global: &Global) -> Result<(), Failure> {
        let remote = &global.remote;
        if remote.is_on_command_line() && remote.has_name {
            return Err(Failure::usage("--name and the endpoints both select a cluster: omit one"));
        }
        let ignores_endpoints = match self.needs {
            Needs::Nodes | Needs::Anything | Needs::NoCluster => false,
            Needs::LocalCluster | Needs::NodeFiles => !remote.is_explicit(),
            Needs::Supervisor(_) | Needs::Session | Needs::Hosts => {
                !remote.replaces_local_cluster()
            }
        };
        if ignores_endpoints
            && let Ok(directory) = global.cluster().directory()
            && directory.path().exists()
            && !remote.endpoints.iter().all(|endpoint| has_endpoint(&directory, endpoint))
        {
            let name = &global.name;
            let why = format!("KVRAFT_ENDPOINTS selects another cluster than `{name}`");
            let advice = format!("to use `{name}` of this machine, add --name {name}");
            return Err(Failure::usage(why + ", so nothing was changed").next(advice));
        }
        Ok(())
    }

    /// Refuses a command that cannot work with the endpoints, and names what does.
    async fn check_endpoints(&self, global: &Global) -> Result<(), Failure> {
        // For these, the advice about kvraft's hosts would be wrong on an etcd.
        if let Some((Feature::Tls | Feature::ReadableFiles, name)) = self.feature
            && let Ok(Some(_)) =
                tokio::time::timeout(IDENTIFY_TIMEOUT, global.cluster().endpoint_to_confirm()).await
        {
            return Err(Failure::needs_kvraft(&format!("`kvctl {name}`")));
        }
        match (self.needs, &self.on_hosts) {
            (Needs::Supervisor(_) | Needs::Session, _) => return Ok(()),
            (Needs::Hosts | Needs::NodeFiles, Some(command)) => {
                return command.check_access(global);
            }
            _ => {}
        }
        let hints = (self.instead)(global, &Services::of(global), &Hosts::of(global));
        let why = match hints.is_empty() {
            true => "this command works only on this machine: omit the endpoints",
            false => "this command works only on this machine, and the endpoints name other hosts",
        };
        Err(with_hints(Failure::usage(why), hints))
    }

    async fn run_attached(
        self,
        mut global: Global,
        attached: Result<ClusterHandle, Failure>,
    ) -> CommandResult {
        let cluster = match (attached, &self.on_hosts) {
            (Err(failure), Some(command)) if failure.exit != Exit::Usage => {
                return command.run(&global, Some(failure)).await;
            }
            (attached, _) => attached?,
        };
        global.handle = OnceCell::from(Rc::new(cluster));
        if !self.works_on_any_etcd {
            global.cluster().require_supervisor("this command")?;
        }
        match &self.on_hosts {
            Some(command) => command.run(&global, None).await,
            None => self.run_here(&global).await,
        }
    }

    /// Runs the command, and explains its failure by the state of its cluster.
    async fn run_here(self, global: &Global) -> CommandResult {
        let outcome = async {
            if let Some((feature, name)) = self.feature {
                global.cluster().engine().require(feature, &format!("`kvctl {name}`"))?;
            }
            if self.needs == Needs::Nodes {
                global.cluster().replace_dead_supervisor().await;
            }
            (self.run)(global).await
        };
        match outcome.await {
            Err(failure) if !self.has_own_cluster => Err(explanation::add(global, failure).await),
            outcome => outcome,
        }
    }
}

/// True if the selected cluster exists on this machine. Commands that need a cluster's files then
/// ignore the endpoints in the environment, and say so.
fn prefers_local(global: &Global) -> bool {
    let exists = global.cluster().directory().is_ok_and(|it| it.path().exists());
    if exists {
        output::note(format!(
            "this command ignores KVRAFT_ENDPOINTS, and uses the cluster `{}` of this machine",
            global.name
        ));
    }
    exists
}
