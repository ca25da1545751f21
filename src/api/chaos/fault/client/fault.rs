//! Injected fault of a client.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::spec::{ClientFaultSpec, validate};
use crate::fault::check_options;
use crate::{
    ClusterProgress, ClusterView, Fault, FaultId, FaultSpec, Flap, Injection, NodeSelector,
    select_nodes,
};
use kvraft_core_api::FaultModel;
use kvraft_types::NodeId;

/// Request for one fault that affects clients. Its parts share an id, and end together.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClientInjection {
    pub clients: Vec<ClientFaultSpec>,
    /// Groups of nodes, if the clients are part of a partition.
    pub partition: Vec<Vec<NodeSelector>>,
    pub flap: Option<Flap>,
    pub duration_millis: Option<u64>,
    pub by: String,
}

/// Fault of a named client that is active or has recently ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClientFault {
    pub id: FaultId,
    pub spec: ClientFaultSpec,
    /// Nodes to which the affected connections lead. Empty for all, including future ones.
    pub nodes: BTreeSet<NodeId>,
    pub flap: Option<Flap>,
    /// Unix time of the start.
    pub since_millis: u64,
    /// Unix time at which the fault expires.
    pub until_millis: Option<u64>,
    /// Unix time of the end. `None` while the fault is active.
    pub ended_millis: Option<u64>,
    pub by: String,
    pub at_begin: ClusterProgress,
    /// Number of calls, watches or connections that the fault has affected.
    pub fired: u64,
    /// Reason why the fault has not fired, if the relay knows one.
    pub note: Option<String>,
}

/// Returns the parts of a fault that starts now: that of the nodes, and those of the clients.
pub fn start(
    injection: ClientInjection,
    id: FaultId,
    view: &ClusterView,
    model: FaultModel,
    now_millis: u64,
) -> Result<(Option<Fault>, Vec<ClientFault>), String> {
    let ClientInjection { clients, partition: groups, flap, duration_millis, by } = injection;
    check_options(&by, flap, duration_millis)?;
    let select = |nodes: &[NodeSelector]| match nodes {
        [] => Ok(BTreeSet::new()),
        nodes => select_nodes(view, nodes, model),
    };
    let mut faults = Vec::new();
    for mut spec in clients {
        validate(&mut spec)?;
        if flap.is_some() && spec.count.is_some() {
            return Err("a fault with a count cannot flap".to_owned());
        }
        let mut nodes = select(&spec.nodes)?;
        if !spec.except.is_empty() {
            nodes = if nodes.is_empty() { &view.all } else { &nodes } - &select(&spec.except)?;
            if nodes.is_empty() {
                continue;
            }
            spec.nodes = nodes.iter().copied().map(NodeSelector::Node).collect();
        }
        faults.push(ClientFault {
            id,
            spec,
            nodes,
            flap,
            since_millis: now_millis,
            until_millis: duration_millis.map(|millis| now_millis.saturating_add(millis)),
            ended_millis: None,
            by: by.clone(),
            at_begin: view.progress,
            fired: 0,
            note: None,
        });
    }
    if faults.is_empty() {
        return Err("the fault would affect no connection".to_owned());
    }
    let splits_nodes = match &groups[..] {
        [] => false,
        [group] => select_nodes(view, group, model)? != view.all,
        _ => true,
    };
    let spec = FaultSpec::Partition { groups };
    let partition =
        splits_nodes.then_some(Injection { spec, flap, duration_millis, by, blind: false });
    let partition = partition.map(|it| it.start(id, view, model, now_millis)).transpose();
    Ok((partition.map_err(|error| error.to_string())?, faults))
}

/// Cuts a client off from the nodes that have joined another side of its `partition`.
pub fn follow_partition(fault: &mut ClientFault, partition: &Fault) {
    if fault.spec.except.is_empty() {
        return;
    }
    // A node on the client's side reaches the same nodes as the client. New nodes have higher ids,
    // so the first one that is not cut off was there from the start.
    let senders = partition.links.iter().map(|(from, _)| *from);
    let Some(neighbour) = senders.filter(|id| !fault.nodes.contains(id)).min() else { return };
    let beyond = partition.links.iter().filter(|(from, _)| *from == neighbour);
    fault.nodes = beyond.map(|(_, to)| *to).collect();
    fault.spec.nodes = fault.nodes.iter().copied().map(NodeSelector::Node).collect();
}

/// True unless a flapping fault is in its inactive phase.
pub fn is_on(fault: &ClientFault, now_millis: u64) -> bool {
    fault.flap.is_none_or(|flap| flap.at(now_millis.saturating_sub(fault.since_millis)).0)
}

/// Returns the Unix time at which the fault next flaps or expires.
pub fn next_change(fault: &ClientFault, now_millis: u64) -> Option<u64> {
    let since = fault.since_millis;
    let flips = fault.flap.map(|flap| since + flap.at(now_millis.saturating_sub(since)).1);
    flips.into_iter().chain(fault.until_millis).min()
}

/// Formats the request and its effect so far, as in `client cut app (fired 2 times)`.
impl fmt::Display for ClientFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fired = match self.fired {
            0 if self.ended_millis.is_some() => "never fired".to_owned(),
            0 => "not fired yet".to_owned(),
            1 => "fired once".to_owned(),
            times => format!("fired {times} times"),
        };
        let note = self.note.as_ref().map_or(String::new(), |note| format!(": {note}"));
        write!(f, "{} ({fired}{note})", self.spec)
    }
}
