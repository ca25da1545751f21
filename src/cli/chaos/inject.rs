//! Injection of faults.

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::time::Duration;

use super::nodes::NodeFaultArgs;
use super::{Chaos, FaultOptions, LinkFaultArgs};
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format};
use crate::{Global, cluster};
use kvraft_api::control::{ControlError, InjectionResult};
use kvraft_consensus::types::NodeId;
use kvraft_engine::chaos::{
    FaultSpec, Injection, Links, NodeFault, ParseError, SpannedSelector, groups, links,
};
use kvraft_engine::link::Policy;
use kvraft_supervisor::launch::{self, Until};

/// Time allowed for an election to finish.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// Parser for the arguments of faults. It checks nodes against the members, and its errors point to
/// the position in the text.
struct FaultArgParser {
    members: BTreeSet<NodeId>,
}

impl FaultArgParser {
    fn groups(
        &self,
        text: &str,
    ) -> Result<Vec<Vec<kvraft_engine::chaos::NodeSelector>>, ParseError> {
        let groups = groups(text)?;
        self.check(text, groups.iter().flatten())?;
        let selectors =
            |group: &Vec<SpannedSelector>| group.iter().map(|named| named.who).collect();
        Ok(groups.iter().map(selectors).collect())
    }

    /// Parses nodes with any separator between them.
    fn nodes(&self, text: &str) -> Result<Vec<kvraft_engine::chaos::NodeSelector>, ParseError> {
        Ok(self.groups(text)?.concat())
    }

    fn links(&self, text: &str) -> Result<Links, ParseError> {
        let links = links(text)?;
        self.check(text, links.iter().flat_map(|(_, ends)| ends))?;
        Ok(Links::These(links.into_iter().map(|(link, _)| link).collect()))
    }

    fn check<'n>(
        &self,
        text: &str,
        named: impl IntoIterator<Item = &'n SpannedSelector>,
    ) -> Result<(), ParseError> {
        named.into_iter().try_for_each(|named| named.check(text, &self.members))
    }

    fn on_links(
        &self,
        on: LinkFaultArgs,
        policy: Policy,
    ) -> Result<(FaultSpec, FaultOptions), ParseError> {
        let links = on.links.map_or(Ok(Links::All), |text| self.links(&text))?;
        Ok((FaultSpec::Link { links, policy }, on.lease))
    }

    fn on_nodes(
        &self,
        on: NodeFaultArgs,
        fault: NodeFault,
    ) -> Result<(FaultSpec, FaultOptions), ParseError> {
        Ok((FaultSpec::Node { nodes: self.nodes(&on.nodes)?, fault }, on.lease))
    }

    fn fault_spec(&self, command: Chaos) -> Result<(FaultSpec, FaultOptions), ParseError> {
        let healthy = Policy::default();
        match command {
            Chaos::Partition(it) => {
                let groups = self.groups(&it.groups.join(" "))?;
                Ok((FaultSpec::Partition { groups }, it.lease))
            }
            Chaos::Isolate(it) => {
                let nodes = self.nodes(&it.nodes.join(" "))?;
                Ok((FaultSpec::Isolate { nodes }, it.lease))
            }
            Chaos::OneWay(it) => {
                let (from, to) = (self.nodes(&it.from)?, self.nodes(&it.to)?);
                Ok((FaultSpec::OneWay { from, to }, it.lease))
            }
            Chaos::Rings(it) => Ok((FaultSpec::Rings, it.lease)),
            Chaos::Bridge(it) => Ok((FaultSpec::Bridge { node: it.node }, it.lease)),
            Chaos::Cut(it) => {
                let on = LinkFaultArgs { links: Some(it.links), lease: it.lease };
                self.on_links(on, Policy::cut())
            }
            Chaos::Stall(it) => self.on_links(it.on, Policy { stall: true, ..healthy }),
            Chaos::Delay(it) => {
                let (delay, jitter, distribution) = (it.delay, it.jitter, it.distribution);
                self.on_links(it.on, Policy { delay, jitter, distribution, ..healthy })
            }
            Chaos::Loss(it) => {
                self.on_links(it.on, Policy { loss: it.share, loss_burst: it.burst, ..healthy })
            }
            Chaos::Dup(it) => self.on_links(it.on, Policy { duplicate: it.share, ..healthy }),
            Chaos::Reorder(it) => {
                self.on_links(it.on, Policy { reorder: it.share, reorder_hold: it.hold, ..healthy })
            }
            Chaos::Rate(it) => {
                self.on_links(it.on, Policy { rate: Some(it.bytes as u64), ..healthy })
            }
            Chaos::Pause(it) => {
                let nodes = self.nodes(&it.nodes.join(" "))?;
                Ok((FaultSpec::Node { nodes, fault: NodeFault::Pause }, it.lease))
            }
            Chaos::Kill(it) => self.on_nodes(it.on, NodeFault::Kill),
            Chaos::Terminate(it) => self.on_nodes(it.on, NodeFault::Terminate),
            Chaos::CrashLoop(it) => {
                let every_millis = it.every.as_millis() as u64;
                self.on_nodes(it.on, NodeFault::CrashLoop { every_millis })
            }
            Chaos::SlowCpu(it) => self.on_nodes(it.on, NodeFault::SlowCpu { share: it.to }),
            Chaos::Memory(it) => self.on_nodes(it.on, NodeFault::Memory { bytes: it.limit as u64 }),
            Chaos::Clock(it) => {
                let (on, fault) = it.fault();
                self.on_nodes(on, fault)
            }
            Chaos::Disk(it) => {
                let (on, fault) = it.fault();
                self.on_nodes(on, fault)
            }
            Chaos::Corrupt(it) => self.on_nodes(it.on, NodeFault::Corrupt { segment: it.segment }),
            Chaos::Liar(it) => self.on_nodes(it.on.clone(), it.fault()),
            Chaos::Status(_)
            | Chaos::Heal(_)
            | Chaos::Drill(_)
            | Chaos::Lint(_)
            | Chaos::Run(_) => {
                unreachable!("these commands inject no fault")
            }
        }
    }
}

pub async fn run(global: &Global, command: Chaos) -> CommandResult {
    let supervisor = cluster::supervisor(global).await?;
    let status = supervisor.status().await?;
    let members = status.nodes.iter().map(|node| node.node).collect();
    let (spec, lease) = FaultArgParser { members }
        .fault_spec(command)
        .map_err(|error| Failure::usage(error.to_string()))?;
    let injection = Injection {
        wish: spec,
        flap: lease.flap,
        duration_millis: lease.lasts.map(|lasts| (lasts.as_millis() as u64).max(1)),
        by: lease.by.unwrap_or_else(current_user),
        blind: false,
    };
    let injected = match supervisor.inject(&injection, lease.yes).await {
        // The leader may be missing because an election is in progress. As in `node kill leader`,
        // wait for a leader and retry. Any other refusal will repeat itself.
        Err(ControlError::Refused(_)) => {
            let _ = launch::wait(&supervisor, Until::Leader, LEADER_TIMEOUT, |_| {}).await;
            supervisor.inject(&injection, lease.yes).await?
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
