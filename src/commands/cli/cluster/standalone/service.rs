//! The commands with which systemd and Kubernetes do what a supervisor does on this machine.

use super::hosts::{Host, Hosts};
use super::shell::{Shell, command_line};
use crate::Global;
use crate::failure::Failure;
use kvraft_control::Action;
use kvraft_text::advice::{Advice, Command as ShellCommand};

/// Service managers that may run the nodes. Without `--ssh` or `--exec`, it may be either.
pub struct Services {
    systemd: Option<Shell>,
    kubernetes: Option<Shell>,
}

impl Services {
    pub fn of(global: &Global) -> Services {
        let ssh = Shell::parse(&["ssh", "{host}", "kvnode", "control"]);
        let kubectl = Shell::parse(&["kubectl", "exec", "{name}", "--", "kvnode", "control"]);
        match Shell::of(global) {
            Ok(Ok(shell)) if shell.is_kubectl() => {
                Services { systemd: None, kubernetes: Some(shell) }
            }
            Ok(Ok(_)) if global.remote.is_ssh() => Services { systemd: ssh, kubernetes: None },
            Ok(Ok(shell)) => Services { systemd: Some(shell), kubernetes: None },
            _ => Services { systemd: ssh, kubernetes: kubectl },
        }
    }

    /// Returns the hints for carrying out `action` on the node of `host`.
    pub fn act(&self, host: &Host, action: Action) -> Vec<String> {
        let (systemctl, deletion): (&str, Option<&[&str]>) = match action {
            Action::Start => ("start", Some(&["--now"])),
            Action::Stop => ("stop", None),
            Action::Kill => ("kill --signal=KILL", Some(&["--now"])),
            Action::Pause => ("kill --signal=STOP", None),
            Action::Resume => ("kill --signal=CONT", None),
            Action::Restart => ("restart", Some(&[])),
        };
        let kubernetes = self.kubernetes.as_ref().map(|shell| {
            match deletion.and_then(|options| shell.kubectl(host, "delete pod", options)) {
                Some(command) => command.to_string(),
                None => "a pod cannot stay down; `chaos isolate` cuts it off".to_owned(),
            }
        });
        hints(self.systemctl(std::slice::from_ref(host), systemctl), kubernetes)
    }

    /// Returns the hints for stopping all nodes.
    pub fn stop_all(&self, hosts: &Hosts) -> Vec<String> {
        let release = release(hosts);
        let pods = format!("app.kubernetes.io/instance={release},app.kubernetes.io/component=node");
        let kubectl =
            format!("kubectl delete statefulset {release}; kubectl delete pod --now -l {pods}");
        hints(self.systemctl(hosts.all(), "stop"), self.kubernetes.as_ref().map(|_| kubectl))
    }

    /// Returns the hints for starting all nodes.
    pub fn start_all(&self, hosts: &Hosts) -> Vec<String> {
        hints(self.systemctl(hosts.all(), "start"), self.helm_upgrade(hosts, ""))
    }

    /// Returns the hints for restarting one node after the other.
    pub fn restart_all(&self, global: &Global, hosts: &Hosts) -> Vec<String> {
        let wait = global.command("cluster wait");
        let restart = |host| self.systemctl(std::slice::from_ref(host), "restart");
        let steps = hosts.all().iter().map(|host| Some(format!("{} && {wait}", restart(host)?)));
        let steps = steps.collect::<Option<Vec<_>>>().filter(|_| self.systemd.is_some());
        let kubectl = format!("kubectl rollout restart statefulset/{}", release(hosts));
        let systemd = steps.map(|steps| format!("{wait} && {}", steps.join(" && ")));
        hints(systemd, self.kubernetes.as_ref().map(|_| kubectl))
    }

    /// Returns the hints for adding nodes.
    pub fn add(&self, hosts: &Hosts) -> Vec<String> {
        let systemd = "add it to /etc/kvraft/peers on every host, and run on the new one: \
                       systemctl enable --now kvraft";
        let members = hosts.all().iter().filter(|host| host.node.is_some()).count();
        // The chart needs an odd number.
        let replicas = format!(" --set replicas={}", (members + 1) | 1);
        hints(
            self.systemd.as_ref().map(|_| systemd.to_owned()),
            self.helm_upgrade(hosts, &replicas),
        )
    }

    /// Returns the hints for reading a node's log.
    pub fn read_log(&self, lines: u32, follow: bool) -> Vec<String> {
        let follow = if follow { " --follow" } else { "" };
        let journalctl = format!("ssh HOST journalctl --unit=kvraft --lines={lines}{follow}");
        let kubectl = format!("kubectl logs POD --tail={lines}{follow}");
        hints(self.systemd.as_ref().map(|_| journalctl), self.kubernetes.as_ref().map(|_| kubectl))
    }

    /// Returns the hints for running kvctl beside a node, as the owner of its files.
    pub fn run_kvctl(&self, which: &str, arguments: &[impl AsRef<str>]) -> Vec<String> {
        let kvctl = format!("kvctl {}", command_line(arguments));
        let systemd = self.systemd.as_ref().map(|_| format!("sudo -u kvraft {kvctl} (on {which})"));
        hints(systemd, self.kubernetes.as_ref().map(|_| format!("kubectl exec -it POD -- {kvctl}")))
    }

    /// Returns the directory of the nodes on their hosts.
    pub fn data(&self) -> &str {
        let shell = self.systemd.as_ref().or(self.kubernetes.as_ref());
        &shell.expect("at least one service manager is possible").data
    }

    fn systemctl(&self, hosts: &[Host], verb: &str) -> Option<String> {
        let shell = self.systemd.as_ref()?;
        let line = format!("systemctl {verb} kvraft");
        let words: Vec<_> = line.split(' ').collect();
        let each: Vec<_> = hosts.iter().map(|it| shell.command(it, &words).to_string()).collect();
        Some(if each.is_empty() { format!("on each host: {line}") } else { each.join("; ") })
    }

    fn helm_upgrade(&self, hosts: &Hosts, options: &str) -> Option<String> {
        let release = release(hosts);
        let command = format!("helm upgrade {release} ops/helm/kvraft --reuse-values{options}");
        self.kubernetes.as_ref().map(|_| command)
    }
}

/// Returns the name of the Helm release, whose pods are called `RELEASE-0` and so on.
fn release(hosts: &Hosts) -> &str {
    let split = hosts.all().first().and_then(|host| host.name().rsplit_once('-'));
    split.filter(|(_, number)| number.parse::<u32>().is_ok()).map_or("RELEASE", |(name, _)| name)
}

fn hints(systemd: Option<String>, kubernetes: Option<String>) -> Vec<String> {
    let systemd = systemd.map(|command| format!("with systemd: {command}"));
    systemd.into_iter().chain(kubernetes.map(|it| format!("with Kubernetes: {it}"))).collect()
}

pub fn manual() -> String {
    Advice::run("for clusters on other machines, see", ShellCommand::manual("deploy")).into()
}

pub fn with_hints(failure: Failure, hints: Vec<String>) -> Failure {
    hints.into_iter().fold(failure, Failure::next).next(manual())
}
