//! `kvctl doctor`: prints the findings of [`kvraft_handle::doctor`].

use serde::{Deserialize, Serialize};

use crate::Global;
use crate::cluster::pending;
use crate::common::job::{Job, Needs};
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format, Progress};
use kvraft_handle::doctor::{CheckStatus, DoctorCheck};
use kvraft_text::advice::{Advice, Kvctl};

/// Check this machine, or examine the kvraft or etcd at --endpoints
///
/// The checks of this machine cover limits, disk, fsync, sockets, kernel, programs, certificates
/// and leftovers. If the selected cluster runs, they also cover its health, lag, hashes and syncs.
///
/// On the host of a standalone node, the command checks that node and its disk. Run it there as
/// root, with KVRAFT_DATA if the node has another directory than the package's.
///
/// With --endpoints, it examines a cluster without writing: health, voters, alarms, size against
/// the quota, fragmentation, hashes at one revision, lag, slow syncs, certificates, versions, and
/// etcd's known bugs. Each member reads its whole database for the hash. A check that lacks a right
/// warns, and the others still run. With --ssh or --exec, it also checks each host of a kvraft.
///
/// Exits with 1 if a check fails, but not for warnings.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl doctor
  kvctl doctor -o json | jq '.checks[] | select(.verdict != \"ok\")'
  kvctl doctor --endpoints etcd1        any etcd or kvraft; one member is enough
  kvctl doctor --endpoints etcd1 --cacert ca.crt --user root -o name
  kvctl doctor --ssh h1,h2,h3           a standalone cluster and its hosts")]
pub struct Doctor {}

pub fn job(global: &Global, command: Doctor) -> Job {
    let needs = if global.remote.is_explicit() { Needs::Hosts } else { Needs::NoCluster };
    Job::new(needs, command, async |global, command| run(global, &command).await).also_on_any_etcd()
}

async fn run(global: &Global, _: &Doctor) -> CommandResult {
    let progress = Progress::spinner("running checks");
    // Endpoints in the environment do not apply to these checks.
    let has_endpoints = global.remote.replaces_local_cluster();
    let kvctl = if has_endpoints { Kvctl::named(&global.name) } else { global.kvctl() };
    let mut checks =
        kvraft_handle::doctor::check_machine(&global.name, &kvctl, global.cluster().store())
            .await?;
    if !has_endpoints {
        checks.extend(global.cluster().examine_local().await.unwrap_or_else(|error| {
            let advice = Advice::run("check the nodes", kvctl.command("cluster status"));
            vec![DoctorCheck::warn("store", format!("not checked: {error}"), advice)]
        }));
        if let Ok(Some(pending)) = pending::ask(global).await
            && !pending.is_empty()
        {
            let finding = "some are pending, so the cluster does not run as its file says";
            checks.push(DoctorCheck::warn("settings", finding, pending::advice(global, &pending)));
        }
    }
    drop(progress);
    if kvraft_handle::doctor::data_directory().is_none() && has_endpoints {
        output::note("these checks are of this machine; --endpoints or --ssh checks the cluster");
    }
    print(global, checks)
}

/// JSON output of the command.
#[derive(Serialize, Deserialize)]
pub struct DoctorOutput {
    pub checks: Vec<DoctorCheck>,
}

/// Prints the checks. Fails if one of them has failed.
pub fn print(global: &Global, checks: Vec<DoctorCheck>) -> CommandResult {
    let failed = checks.iter().filter(|check| check.verdict == CheckStatus::Fail).count();
    match global.output {
        Format::Json => output::json(&DoctorOutput { checks })?,
        Format::Name => checks
            .iter()
            .filter(|check| check.verdict != CheckStatus::Ok)
            .try_for_each(|check| match &check.host {
                Some(host) => output::line(format!("{host}/{}", check.name)),
                None => output::line(&check.name),
            })?,
        Format::Table => {
            for of_host in checks.chunk_by(|one, other| one.host == other.host) {
                if let Some(host) = &of_host[0].host {
                    output::line(format!("\n{host}:"))?;
                }
                of_host.iter().try_for_each(print_check)?;
            }
        }
    }
    match failed {
        0 => Ok(0),
        1 => Err(Failure::failed("1 check failed")),
        _ => Err(Failure::failed(format!("{failed} checks failed"))),
    }
}

/// Position of a finding, after its verdict and its name.
const FINDING_COLUMN: usize = 20;

fn print_check(check: &DoctorCheck) -> Result<(), Failure> {
    use anstyle::{AnsiColor, Style};
    let (word, colour) = match check.verdict {
        CheckStatus::Ok => ("ok  ", AnsiColor::Green),
        CheckStatus::Warn => ("warn", AnsiColor::Yellow),
        CheckStatus::Fail => ("FAIL", AnsiColor::Red),
    };
    let style = Style::new().fg_color(Some(colour.into()));
    let name = output::escaped(&check.name);
    let finding = output::escaped(&check.finding);
    let line = format!("{style}{word}{style:#}  {name:<13} {finding}");
    output::styled_line(output::wrapped(&line, FINDING_COLUMN))?;
    match &check.advice {
        Some(advice) => {
            let advice = advice.replace('\n', &format!("\n{:17}", ""));
            output::line(format!("{:21}→ {advice}", ""))
        }
        None => Ok(()),
    }
}
