//! `kvctl doctor`: checks the cluster through its API, and runs `kvctl doctor` on each host.

use futures::future::join_all;

use super::hosts::{Host, Hosts};
use super::refusal::with_shell;
use super::shell::{MissingShell, Shell};
use crate::Global;
use crate::failure::{Cause, CommandResult, Exit, Failure};
use crate::monitor::doctor::{self, DoctorOutput};
use crate::output::Progress;
use kvraft_handle::Findings;
use kvraft_handle::doctor::{DATA_VARIABLE, DoctorCheck};
use kvraft_host::node_files::DataDirectory;

pub async fn run(global: &Global, hosts: &Hosts, unreachable: Option<Failure>) -> CommandResult {
    let shell = Shell::of(global)?;
    let progress = Progress::spinner("running checks");
    let Findings { mut checks, are_hosts_unchecked } = match unreachable {
        Some(failure) if matches!(failure.cause, Cause::NodesMayLie) => {
            let message =
                "the nodes of a Byzantine cluster may lie, so their status proves nothing";
            return Err(Failure::usage(message)
                .next("run the doctor on their machine, without --endpoints"));
        }
        Some(failure) => {
            let advice = "check the endpoints, and --cacert if they use TLS; a host of kvraft that \
                          waits for the others says why in its log, and at :2381/ready";
            let checks = vec![DoctorCheck::fail("cluster", failure.message, advice)];
            Findings { checks, are_hosts_unchecked: true }
        }
        None => global.cluster().examine().await?,
    };
    match shell {
        _ if !are_hosts_unchecked => {}
        Ok(shell) => {
            let of_hosts = hosts.all().iter().map(|host| check_host(&shell, host));
            checks.extend(join_all(of_hosts).await.into_iter().flatten());
        }
        Err(missing) => {
            let advice = match missing {
                MissingShell::NotGiven => with_shell(global, &["doctor"]).join("\n      "),
                MissingShell::Opaque => "on each host, as root: kvctl doctor".to_owned(),
            };
            checks.push(DoctorCheck::warn("hosts", "disks and limits were not checked", advice));
        }
    }
    drop(progress);
    doctor::print(global, checks)
}

async fn check_host(shell: &Shell, host: &Host) -> Vec<DoctorCheck> {
    let mut checks = ask_host(shell, host).await.unwrap_or_else(|failure| {
        let advice = "check that the command reaches the host, and that kvctl is installed there";
        vec![DoctorCheck::fail("host", failure.message, advice)]
    });
    for check in &mut checks {
        check.host = Some(host.name().to_owned());
    }
    checks
}

async fn ask_host(shell: &Shell, host: &Host) -> Result<Vec<DoctorCheck>, Failure> {
    let mut words = Vec::new();
    // The container image has no `env`, and uses the default.
    if shell.data != DataDirectory::DEFAULT {
        words.extend(["env".to_owned(), format!("{DATA_VARIABLE}={}", shell.data)]);
    }
    words.extend([shell.kvctl(), "doctor".to_owned(), "--output=json".to_owned()]);
    let command = shell.command(host, &words);
    let ended = command.output_in_time(&[0, Exit::Failed as u8]).await?;
    match serde_json::from_str::<DoctorOutput>(&ended.output) {
        Ok(output) => Ok(output.checks),
        Err(_) if !ended.errors.is_empty() => Err(command.failure(ended.errors)),
        Err(error) => Err(command.failure(format!("its output is not that of kvctl: {error}"))),
    }
}
