//! Typed encoding of requested, active and healed faults, and of a node's fault table.

use std::collections::BTreeSet;

use crate::wire::{Decoded, Wire, required, write_nodes};
use kvraft_chaos::released::{Fault, Injection};
use kvraft_chaos::{ClusterProgress, DirectedLink, FaultTable, FaultTableEntry, Flap, Healed};
use kvraft_schema::control_capnp as schema;
use kvraft_types::NodeId;

/// Refuses invalid policies and node faults, like [`FaultTable::from_json`].
pub(super) fn validate(table: FaultTable) -> Decoded<FaultTable> {
    Ok(table.validated()?)
}

wire!(Injection in injection requires(spec, owner) {
    plain(blind),
    text(by as owner),
    nested(wish as spec),
    optional(flap, duration_millis),
});

wire!(Flap in flap { plain(on_millis, off_millis), });

wire!(Fault in fault requires(spec, links, policy, owner) {
    plain(id, since_millis, blind),
    text(by as owner),
    nested(wish as spec, links, policy, at_begin),
    optional(flap, until_millis),
    nodes(nodes, spent),
});

impl Wire for BTreeSet<DirectedLink> {
    type Schema = schema::link_matrix::Owned;

    fn write(&self, mut to: schema::link_matrix::Builder<'_>) {
        let nodes: BTreeSet<NodeId> = self.iter().flat_map(|&(a, b)| [a, b]).collect();
        write_nodes(&nodes, to.reborrow().init_nodes(nodes.len() as u32));
        let mut affected = to.init_affected(nodes.len().pow(2) as u32);
        let links = nodes.iter().flat_map(|&a| nodes.iter().map(move |&b| (a, b)));
        for (at, link) in (0..).zip(links) {
            affected.set(at, self.contains(&link));
        }
    }

    fn read(from: schema::link_matrix::Reader<'_>) -> Decoded<Self> {
        let nodes = required("nodes", from.has_nodes(), from.get_nodes())?;
        let affected = required("affected", from.has_affected(), from.get_affected())?;
        if nodes.len().checked_pow(2) != Some(affected.len()) {
            return Err("the link matrix must have one element per pair of nodes".into());
        }
        let links = nodes.iter().flat_map(|a| nodes.iter().map(move |b| (NodeId(a), NodeId(b))));
        Ok(links.zip(affected).filter_map(|(link, affected)| affected.then_some(link)).collect())
    }
}

wire!(Healed in healed requires(description, at_begin, at_end) {
    plain(id, lasted_millis),
    text(what as description),
    nested(at_begin, at_end),
});

wire!(ClusterProgress in cluster_progress {
    plain(term, commit_index, starts),
    nonzero(leader),
});

wire!(FaultTable in fault_table requires(faults) { plain(version), list(faults), });

wire!(FaultTableEntry in fault_table_entry requires(to, policy) {
    plain(id, since_millis),
    nested(policy),
    optional(own, flap, until_millis),
    nodes(to),
});
