//! Injection of faults.

use std::io::IsTerminal;
use std::time::Duration;

use super::fault_args::FaultArgs;
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format};
use crate::{Global, cluster};
use kvraft_chaos::{FaultSpec, Injection};
use kvraft_control::{ControlError, InjectionResult};
use kvraft_supervisor::launch::{self, Until};

/// Time allowed for an election to finish.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

pub async fn run(global: &Global, command: FaultArgs) -> CommandResult {
    let supervisor = cluster::supervisor(global).await?;
    let status = supervisor.status().await?;
    let members = status.nodes.iter().map(|node| node.node).collect();
    let FaultArgs { spec, options, mentions } = command;
    let known = mentions.iter().try_for_each(|(node, text)| node.check(text, &members));
    known.map_err(|error| Failure::usage(error.to_string()))?;
    let injection = Injection {
        wish: spec,
        flap: options.flap,
        duration_millis: options.lasts.map(|lasts| (lasts.as_millis() as u64).max(1)),
        by: options.by.unwrap_or_else(current_user),
        blind: false,
    };
    let injected = match supervisor.inject(&injection, options.yes).await {
        // The leader may be missing because an election is in progress. As in `node kill leader`,
        // wait for a leader and retry. Any other refusal will repeat itself.
        Err(ControlError::Refused(_)) => {
            let _ = launch::wait(&supervisor, Until::Leader, LEADER_TIMEOUT, |_| {}).await;
            supervisor.inject(&injection, options.yes).await?
        }
        other => other?,
    };
    report(global, &injected)?;
    Ok(0)
}

/// Returns the system's name for the user who runs this command.
fn current_user() -> String {
    let name = ["USER", "LOGNAME"].into_iter().find_map(|name| std::env::var(name).ok());
    name.filter(|name| !name.is_empty())
        .unwrap_or_else(|| format!("user {}", nix::unistd::getuid()))
}

fn report(global: &Global, injected: &InjectionResult) -> Result<(), Failure> {
    let fault = &injected.fault;
    let span = fault.until_millis.map(|until| until.saturating_sub(fault.since_millis));
    let span = span.map_or("until healed".to_owned(), |millis| {
        format!("for {}", crate::units::short_duration(Duration::from_millis(millis)))
    });
    let summary = format!("fault {}: {fault}, {span}", fault.id);
    if let Some(warning) = &injected.warning {
        output::warn(warning);
    }
    for node in &injected.unheard {
        output::warn(format!("node {node} does not answer; it will get the change when it does"));
    }
    // Without quotes, the shell treats the `|` in `partition 1,2|3,4,5` as a pipe, which hides the
    // output. The partition is the intended one, so report it on standard error as well.
    let alone = matches!(&fault.wish, FaultSpec::Partition { groups } if groups.len() == 1);
    if alone && !std::io::stdout().is_terminal() {
        output::note(&summary);
    }
    match global.output {
        Format::Json => output::json(injected),
        Format::Name => output::line(fault.id.to_string()),
        Format::Table => output::line(summary),
    }
}
