//! Clusters that are named by their endpoints instead of by a directory on this machine.

use std::cell::OnceCell;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::cluster::member::Member;
use crate::cluster::standalone::{self, refusal};
use crate::common::interrupt::Interrupt;
use crate::common::{connection, requirements};
use crate::failure::{CommandResult, Exit, Failure};
use crate::output;
use crate::storage::snapshot::Snapshot;
use crate::testing::chaos::Chaos;
use crate::{Command, Global, dispatch};
use kvraft_advice::Command as ShellCommand;
use kvraft_config::{CLIENT_PORT, Endpoint, HostPort};
use kvraft_handle::{ClusterHandle, HandleError};
use kvraft_net::tls::Credentials;
use kvraft_supervisor::remote::Attachment;

/// Time limit for finding out whether the endpoints belong to an etcd, which only advice needs.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(2);

const HEADING: &str = "Global options";

/// Command for `--ssh`. It runs beside the terminal, so it cannot ask for a password.
const SSH: &str = "ssh -T -o BatchMode=yes {host} kvnode control";

#[derive(Clone, Debug, Default, clap::Args)]
pub struct RemoteArguments {
    /// Nodes to use instead of a cluster of this machine: HOST[:PORT], with the port 2379 by
    /// default [default: KVRAFT_ENDPOINTS in the environment, unless --name is given]
    #[arg(long, global = true, value_delimiter = ',', value_name = "HOST,…",
          help_heading = HEADING)]
    pub endpoints: Vec<Endpoint>,
    /// Reach the hosts through ssh, for faults, logs and files. They are the default endpoints
    #[arg(long, global = true, value_delimiter = ',', value_name = "HOST,…", help_heading = HEADING,
          hide_short_help = true, value_parser = |text: &str| HostPort::parse(text, CLIENT_PORT))]
    pub ssh: Vec<HostPort>,
    /// Reach the hosts through this command, which must run `kvnode control` on {host}, or on
    /// {name}: the host without its domain
    #[arg(long, global = true, value_name = "COMMAND", help_heading = HEADING,
          hide_short_help = true, conflicts_with = "ssh")]
    pub exec: Option<String>,
}

/// Endpoints of a command, if it has any.
#[derive(Clone, Debug, Default)]
pub struct Remote {
    pub endpoints: Vec<Endpoint>,
    arguments: RemoteArguments,
    /// True if `--name` overrides a cluster in the environment.
    pub(crate) is_named: bool,
    /// Result of [`Global::cluster`]. It is here because that released struct gains no field.
    pub(crate) handle: OnceCell<Rc<ClusterHandle>>,
    /// Released programs can reach this field through `Global`. Commands do not use it.
    pub attachment: Option<Rc<Attachment>>,
}

impl Remote {
    /// `environment` is the value of `KVRAFT_ENDPOINTS`, if it applies.
    pub fn new(arguments: RemoteArguments, environment: Option<&str>) -> Result<Remote, String> {
        let mut endpoints = arguments.endpoints.clone();
        if endpoints.is_empty() {
            endpoints.extend(arguments.ssh.iter().cloned().map(Endpoint::from));
        }
        if let Some(list) = environment.filter(|_| endpoints.is_empty()) {
            let listed = list.split(',').map(str::trim).filter(|it| !it.is_empty());
            endpoints = listed.map(str::parse).collect::<Result<_, _>>()?;
        }
        Ok(Remote { endpoints, arguments, ..Remote::default() })
    }

    pub(crate) fn is_on_command_line(&self) -> bool {
        !self.arguments.endpoints.is_empty() || !self.arguments.ssh.is_empty()
    }

    /// True if the command line shows that the command is meant for the endpoints.
    fn is_explicit(&self) -> bool {
        self.is_on_command_line() || self.arguments.exec.is_some()
    }

    pub(crate) fn is_ssh(&self) -> bool {
        !self.arguments.ssh.is_empty()
    }

    /// True if the endpoints apply to every command. `cluster run` and existing scripts put native
    /// sockets into the environment, and mean them only for the native client.
    pub fn replaces_local_cluster(&self) -> bool {
        self.is_on_command_line()
            || (self.arguments.exec.is_some() && !self.endpoints.is_empty())
            || self.endpoints.iter().any(|it| matches!(it, Endpoint::Host { .. }))
    }

    /// Returns the options as they were given, each after a space. Released programs can reach this
    /// method through `Global`.
    pub fn flags(&self) -> String {
        with_leading_space(&self.add_options(ShellCommand::new("")))
    }

    /// Appends the options as they were given.
    pub(crate) fn add_options(&self, mut command: ShellCommand) -> ShellCommand {
        let RemoteArguments { endpoints, ssh, exec } = &self.arguments;
        if !endpoints.is_empty() {
            command = command.list("--endpoints", endpoints);
        }
        if !ssh.is_empty() {
            command = command.list("--ssh", ssh);
        }
        exec.iter().fold(command, |command, exec| command.option("--exec", exec))
    }

    /// Checks that the endpoints' schemes agree with the presence of `tls`. Released programs can
    /// reach this method through `Global`.
    pub fn check_schemes(&self, tls: Option<&Credentials>) -> Result<(), Failure> {
        Ok(kvraft_handle::check_schemes(&self.endpoints, tls)?)
    }

    pub(crate) fn exec(&self) -> Result<Option<Vec<String>>, Failure> {
        let ssh = self.is_ssh().then_some(SSH);
        let split = |command| {
            let words = shlex::split(command).filter(|words| !words.is_empty());
            words.ok_or_else(|| Failure::usage("--exec: the command is empty, or a quote is open"))
        };
        self.arguments.exec.as_deref().or(ssh).map(split).transpose()
    }
}

pub(crate) fn with_leading_space(options: &ShellCommand) -> String {
    let options = options.to_string();
    if options.is_empty() { options } else { format!(" {options}") }
}

/// Use that a command makes of endpoints.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Use {
    /// Connects to them as a client, or ignores those in the environment.
    Client,
    /// Needs a supervisor, which waits this long for a first node. Ctrl-C simply ends the command.
    Supervisor(Duration),
    /// Needs a supervisor, and handles Ctrl-C itself.
    Session,
    /// Needs the nodes' files or processes. A supervisor names their hosts, if a node answers.
    Hosts,
    /// Cannot work with them.
    Refused,
}

fn use_of(global: &Global, command: &Command) -> Use {
    use Command as C;
    let remote = &global.remote;
    // The command needs no existing cluster, so endpoints in the environment do not disturb it.
    let local = if remote.is_on_command_line() { Use::Refused } else { Use::Client };
    let is_explicit = remote.is_explicit();
    let unless_local = |usage| if is_explicit || !prefers_local(global) { usage } else { local };
    let is_node = |what: &str| connection::parse_node(what).is_ok();
    let is_host = |what: &str| {
        standalone::names_a_host(global, what) && (is_explicit || !Path::new(what).is_dir())
    };
    match command {
        C::Cluster(Cluster::Wait(wait)) => Use::Supervisor(wait.timeout),
        C::Chaos(Chaos::Run(run)) if run.up => local,
        C::Verify(verify) if verify.cluster.up => local,
        C::Chaos(Chaos::Lint(_) | Chaos::Drill(_) | Chaos::Test(_)) => local,
        C::Top(_) | C::Verify(_) | C::Console(_) | C::Chaos(Chaos::Run(_)) => Use::Session,
        C::Snapshot(Snapshot::Save(save)) if save.data.is_some() => local,
        C::Cluster(Cluster::Status(_) | Cluster::Events(_))
        | C::Snapshot(Snapshot::Now(_) | Snapshot::Save(_))
        | C::Chaos(_)
        | C::Member(_)
        | C::Leader(_) => Use::Supervisor(Duration::ZERO),
        C::Node(_) => Use::Hosts,
        C::Doctor(_) if is_explicit => Use::Hosts,
        C::Cluster(Cluster::Logs(_)) => unless_local(Use::Hosts),
        C::Log(log) if is_node(log.what()) => unless_local(Use::Hosts),
        C::Log(log) if is_host(log.what()) => Use::Hosts,
        C::Audit(audit) if audit.data.is_none() => unless_local(Use::Hosts),
        C::Cluster(Cluster::Recover(recover)) if recover.data.is_some() => local,
        C::Cluster(Cluster::Up(_) | Cluster::Run(_) | Cluster::List(_)) => local,
        C::Cluster(_) | C::Config(_) | C::Ops(_) => unless_local(Use::Refused),
        C::Certs(certs) if certs.dir.is_none() => unless_local(Use::Refused),
        C::Replay(replay) if is_node(&replay.what) => unless_local(Use::Refused),
        C::Snapshot(_) | C::Certs(_) | C::Audit(_) | C::Log(_) | C::Sim(_) => local,
        C::Replay(_) | C::Check(_) | C::Doctor(_) | C::Completions(_) => local,
        _ => Use::Client,
    }
}

/// True if the selected cluster exists on this machine. Commands that need a cluster's files then
/// ignore the endpoints in the environment, as they did in every release, and say so.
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

/// Runs a command, with a supervisor of its own if it needs one for its endpoints.
pub async fn run(global: &Global, command: Command) -> CommandResult {
    let remote = &global.remote;
    let usage = match remote.replaces_local_cluster() {
        true => use_of(global, &command),
        false if remote.arguments.exec.is_some() => {
            return Err(Failure::usage("--exec needs --endpoints"));
        }
        false => Use::Client,
    };
    // A command line that is valid for a local cluster is no usage error.
    let exit = if remote.is_explicit() { Exit::Usage } else { Exit::Failed };
    let refuse = |failure| Failure { exit, ..failure };
    if usage != Use::Client {
        refuse_for_etcd(global, &command).await.map_err(refuse)?;
    }
    let timeout = match usage {
        Use::Client => return dispatch(global, command).await,
        Use::Refused => return Err(refuse(refusal::of_local_command(global, &command))),
        Use::Supervisor(timeout) => timeout,
        Use::Session => Duration::ZERO,
        Use::Hosts => {
            standalone::check_access(global, &command).map_err(refuse)?;
            Duration::ZERO
        }
    };
    // A signal must not kill the process, because the supervisor has a temporary directory.
    let mut interrupt = Interrupt::new()?;
    let interrupted = || Failure::new(Exit::Interrupted, "interrupted");
    let attached = tokio::select! {
        attached = attach(global, timeout) => attached,
        () = interrupt.signalled() => return Err(interrupted()),
    };
    let is_change = matches!(&command, Command::Member(it) if !matches!(it, Member::List(_)))
        || matches!(command, Command::Leader(_));
    tokio::select! {
        biased;
        outcome = run_attached(global.clone(), attached, usage, command) => outcome,
        () = interrupt.signalled(), if usage != Use::Session => Err(match is_change {
            true => interrupted()
                .suggest("the change may still happen", global.command("member list")),
            false => interrupted(),
        }),
    }
}

/// Refuses the commands whose advice for kvraft's hosts would be wrong for an etcd.
async fn refuse_for_etcd(global: &Global, command: &Command) -> Result<(), Failure> {
    let what = match command {
        Command::Audit(_) => "`kvctl audit`",
        Command::Cluster(Cluster::Tls(_)) => "`kvctl cluster tls`",
        _ => return Ok(()),
    };
    match tokio::time::timeout(IDENTIFY_TIMEOUT, global.cluster().endpoint_to_confirm()).await {
        Ok(Some(_)) => Err(HandleError::NeedsKvraft { what: what.to_owned() }.into()),
        _ => Ok(()),
    }
}

async fn attach(global: &Global, timeout: Duration) -> Result<ClusterHandle, Failure> {
    Ok(global.cluster().attach(global.remote.exec()?, timeout).await?)
}

async fn run_attached(
    mut global: Global,
    attached: Result<ClusterHandle, Failure>,
    usage: Use,
    command: Command,
) -> CommandResult {
    let cluster = match attached {
        Err(failure) if usage == Use::Hosts && failure.exit != Exit::Usage => {
            return standalone::run(&global, command, Some(failure)).await;
        }
        attached => attached?,
    };
    global.remote.handle = OnceCell::from(Rc::new(cluster));
    requirements::check_supervisor(&global, &command)?;
    if matches!(&command, Command::Cluster(Cluster::Events(events)) if !events.follow) {
        let logs = global.command("cluster logs");
        output::note(format!("events begin with this command; for earlier ones: {logs}"));
    }
    match usage {
        Use::Hosts => standalone::run(&global, command, None).await,
        _ => dispatch(&global, command).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_come_from_the_flag_then_ssh_then_the_environment() {
        let of = |endpoints: &[&str], ssh: &[&str], environment| {
            let arguments = RemoteArguments {
                endpoints: endpoints.iter().map(|it| it.parse().unwrap()).collect(),
                ssh: ssh.iter().map(|it| HostPort::parse(it, CLIENT_PORT).unwrap()).collect(),
                exec: None,
            };
            let remote = Remote::new(arguments, Some(environment))?;
            let all: Vec<String> = remote.endpoints.iter().map(ToString::to_string).collect();
            Ok::<_, String>((all.join(" "), remote.replaces_local_cluster(), remote.flags()))
        };
        let is = |all: &str, replaces, flags: &str| Ok((all.into(), replaces, flags.into()));
        assert_eq!(of(&["unix:/c d"], &[], "h"), is("unix:/c d", true, " --endpoints 'unix:/c d'"));
        assert_eq!(of(&[], &["a", "b"], "h"), is("a:2379 b:2379", true, " --ssh a:2379,b:2379"));
        assert_eq!(of(&[], &[], "h"), is("h:2379", true, ""));
        assert_eq!(of(&[], &[], "unix:/a, unix:/b,"), is("unix:/a unix:/b", false, ""));
        assert!(of(&[], &[], "no where").is_err());
    }
}
