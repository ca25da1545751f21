//! Clusters that are named by their endpoints instead of by a directory on this machine.

use crate::failure::Failure;
use kvraft_config::{CLIENT_PORT, Endpoint, HostPort};
use kvraft_text::advice::Command as ShellCommand;

const HEADING: &str = "Global options";

/// Command for `--ssh`. It runs beside the terminal, so it cannot ask for a password.
const SSH: &str = "ssh -T -o BatchMode=yes {host} kvnode control";

#[derive(Clone, Debug, Default, clap::Args)]
pub struct RemoteArguments {
    /// Nodes to use instead of a cluster of this machine: `HOST[:PORT]`, with the port 2379 by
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
    /// True if the command line has `--name`.
    pub(crate) has_name: bool,
    /// True if `--name` overrides a cluster in the environment.
    pub(crate) is_named: bool,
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

    pub fn is_on_command_line(&self) -> bool {
        !self.arguments.endpoints.is_empty() || !self.arguments.ssh.is_empty()
    }

    /// True if the command line shows that the command is meant for the endpoints.
    pub(crate) fn is_explicit(&self) -> bool {
        self.is_on_command_line() || self.arguments.exec.is_some()
    }

    pub(crate) fn has_exec(&self) -> bool {
        self.arguments.exec.is_some()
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

    pub(crate) fn exec(&self) -> Result<Option<Vec<String>>, Failure> {
        let ssh = self.is_ssh().then_some(SSH);
        let split = |command| {
            let words = shlex::split(command).filter(|words| !words.is_empty());
            words.ok_or_else(|| Failure::usage("--exec: the command is empty, or a quote is open"))
        };
        self.arguments.exec.as_deref().or(ssh).map(split).transpose()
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
            let flags = remote.add_options(ShellCommand::new("")).to_string();
            Ok::<_, String>((all.join(" "), remote.replaces_local_cluster(), flags))
        };
        let is = |all: &str, replaces, flags: &str| Ok((all.into(), replaces, flags.into()));
        assert_eq!(of(&["unix:/c d"], &[], "h"), is("unix:/c d", true, "--endpoints 'unix:/c d'"));
        assert_eq!(of(&[], &["a", "b"], "h"), is("a:2379 b:2379", true, "--ssh a:2379,b:2379"));
        assert_eq!(of(&[], &[], "h"), is("h:2379", true, ""));
        assert_eq!(of(&[], &[], "unix:/a, unix:/b,"), is("unix:/a unix:/b", false, ""));
        assert!(of(&[], &[], "no where").is_err());
    }
}
