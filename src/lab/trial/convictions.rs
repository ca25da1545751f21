//! Final check of a Byzantine cluster: only nodes that were made to lie are convicted.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::check::Unmet;
use kvraft_chaos::FaultKind;
use kvraft_config::Address;
use kvraft_control::evidence::evidence_file;
use kvraft_control::{EventKind, SupervisorClient};
use kvraft_types::NodeId;

/// Number of recent events that are searched for convictions and for the faults that explain them.
const RECENT_EVENTS: u32 = 1_000;

/// Returns the place beside `report` for a copy of the evidence against `node`.
pub fn evidence_copy(report: &Path, node: NodeId) -> PathBuf {
    report.with_extension(format!("node-{node}.json"))
}

/// Names each convicted node with its evidence. Fails if no injected fault explains a conviction,
/// because an honest node has then contradicted itself.
pub async fn check(supervisor: &Address, evidence_beside: Option<&Path>) -> Result<String, Unmet> {
    let supervisor = SupervisorClient::connect(supervisor).await?;
    let status = supervisor.status().await?;
    let active = supervisor.faults().await?;
    let events = supervisor.events(0, RECENT_EVENTS, Duration::ZERO).await?;
    let faults = events.iter().filter_map(|event| event.fault.as_deref()).chain(&active);
    let lies: Vec<_> =
        faults.filter(|fault| fault.spec.kinds().contains(&FaultKind::Liar)).collect();
    let copy = |node| evidence_beside.map(|report| evidence_copy(report, node));
    for event in events.iter().filter(|event| event.kind == EventKind::LiarConvicted) {
        if !lies.iter().any(|fault| event.node.is_some_and(|node| fault.nodes.contains(&node))) {
            let mut why = format!("no fault made it lie, but {}", event.detail);
            if let Some(copy) = event.node.and_then(copy) {
                why += &format!("; a copy stays in {}", copy.display());
            }
            return Err(Unmet::Broken(why));
        }
    }
    let file = |node| copy(node).unwrap_or_else(|| evidence_file(&status.directory, node));
    let convicted = status.convicted().into_iter();
    let lines: Vec<_> =
        convicted.map(|it| format!("node {it} has lied: {}", file(it).display())).collect();
    Ok(if lines.is_empty() { "no node is convicted".to_owned() } else { lines.join("; ") })
}
