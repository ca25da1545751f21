//! Typed encoding of requested, active and healed faults, and of a node's fault table.

use std::collections::BTreeSet;

use super::wire::{Decoded, Wire, optional, read_list, required, write_list};
use crate::error::optional_node;
use kvraft_chaos::released::{Fault, Injection};
use kvraft_chaos::{
    ClusterProgress, DirectedLink, FaultId, FaultTable, FaultTableEntry, Flap, Healed,
};
use kvraft_schema::control_capnp as schema;
use kvraft_types::{LogIndex, NodeId, Term};

/// Refuses invalid policies and node faults, like [`FaultTable::from_json`].
pub(super) fn validate_table(table: FaultTable) -> Decoded<FaultTable> {
    Ok(table.validated()?)
}

fn write_nodes(nodes: &BTreeSet<NodeId>, mut to: capnp::primitive_list::Builder<'_, u64>) {
    for (at, node) in (0..).zip(nodes) {
        to.set(at, node.0);
    }
}

impl Wire for Injection {
    type Schema = schema::injection::Owned;

    fn write(&self, mut to: schema::injection::Builder<'_>) {
        self.wish.write(to.reborrow().init_spec());
        if let Some(flap) = &self.flap {
            flap.write(to.reborrow().init_flap());
        }
        if let Some(duration_millis) = &self.duration_millis {
            duration_millis.write(to.reborrow().init_duration_millis());
        }
        to.set_owner(&self.by);
        to.set_blind(self.blind);
    }

    fn read(from: schema::injection::Reader<'_>) -> Decoded<Self> {
        Ok(Injection {
            wish: Wire::read(required("spec", from.has_spec(), from.get_spec())?)?,
            flap: optional(from.has_flap(), from.get_flap())?,
            duration_millis: optional(from.has_duration_millis(), from.get_duration_millis())?,
            by: required("owner", from.has_owner(), from.get_owner())?.to_string()?,
            blind: from.get_blind(),
        })
    }
}

impl Wire for Flap {
    type Schema = schema::flap::Owned;

    fn write(&self, mut to: schema::flap::Builder<'_>) {
        to.set_on_millis(self.on_millis);
        to.set_off_millis(self.off_millis);
    }

    fn read(from: schema::flap::Reader<'_>) -> Decoded<Self> {
        Ok(Flap { on_millis: from.get_on_millis(), off_millis: from.get_off_millis() })
    }
}

impl Wire for Fault {
    type Schema = schema::fault::Owned;

    fn write(&self, mut to: schema::fault::Builder<'_>) {
        to.set_id(self.id.0);
        self.wish.write(to.reborrow().init_spec());
        self.links.write(to.reborrow().init_links());
        self.policy.write(to.reborrow().init_policy());
        write_nodes(&self.nodes, to.reborrow().init_nodes(self.nodes.len() as u32));
        write_nodes(&self.spent, to.reborrow().init_spent(self.spent.len() as u32));
        if let Some(flap) = &self.flap {
            flap.write(to.reborrow().init_flap());
        }
        to.set_since_millis(self.since_millis);
        if let Some(until_millis) = &self.until_millis {
            until_millis.write(to.reborrow().init_until_millis());
        }
        to.set_owner(&self.by);
        to.set_blind(self.blind);
        self.at_begin.write(to.reborrow().init_at_begin());
    }

    fn read(from: schema::fault::Reader<'_>) -> Decoded<Self> {
        Ok(Fault {
            id: FaultId(from.get_id()),
            wish: Wire::read(required("spec", from.has_spec(), from.get_spec())?)?,
            links: Wire::read(required("links", from.has_links(), from.get_links())?)?,
            policy: Wire::read(required("policy", from.has_policy(), from.get_policy())?)?,
            nodes: from.get_nodes()?.iter().map(NodeId).collect(),
            spent: from.get_spent()?.iter().map(NodeId).collect(),
            flap: optional(from.has_flap(), from.get_flap())?,
            since_millis: from.get_since_millis(),
            until_millis: optional(from.has_until_millis(), from.get_until_millis())?,
            by: required("owner", from.has_owner(), from.get_owner())?.to_string()?,
            blind: from.get_blind(),
            at_begin: Wire::read(from.get_at_begin()?)?,
        })
    }
}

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

impl Wire for Healed {
    type Schema = schema::healed::Owned;

    fn write(&self, mut to: schema::healed::Builder<'_>) {
        to.set_id(self.id.0);
        to.set_description(&self.what);
        to.set_lasted_millis(self.lasted_millis);
        self.at_begin.write(to.reborrow().init_at_begin());
        self.at_end.write(to.reborrow().init_at_end());
    }

    fn read(from: schema::healed::Reader<'_>) -> Decoded<Self> {
        Ok(Healed {
            id: FaultId(from.get_id()),
            what: required("description", from.has_description(), from.get_description())?
                .to_string()?,
            lasted_millis: from.get_lasted_millis(),
            at_begin: Wire::read(required("atBegin", from.has_at_begin(), from.get_at_begin())?)?,
            at_end: Wire::read(required("atEnd", from.has_at_end(), from.get_at_end())?)?,
        })
    }
}

impl Wire for ClusterProgress {
    type Schema = schema::cluster_progress::Owned;

    fn write(&self, mut to: schema::cluster_progress::Builder<'_>) {
        to.set_term(self.term.0);
        to.set_leader(self.leader.map_or(0, |id| id.0));
        to.set_commit_index(self.commit_index.0);
        to.set_starts(self.starts);
    }

    fn read(from: schema::cluster_progress::Reader<'_>) -> Decoded<Self> {
        Ok(ClusterProgress {
            term: Term(from.get_term()),
            leader: optional_node(from.get_leader()),
            commit_index: LogIndex(from.get_commit_index()),
            starts: from.get_starts(),
        })
    }
}

impl Wire for FaultTable {
    type Schema = schema::fault_table::Owned;

    fn write(&self, mut to: schema::fault_table::Builder<'_>) {
        to.set_version(self.version);
        write_list(&self.faults, to.reborrow().init_faults(self.faults.len() as u32));
    }

    fn read(from: schema::fault_table::Reader<'_>) -> Decoded<Self> {
        Ok(FaultTable {
            version: from.get_version(),
            faults: read_list(required("faults", from.has_faults(), from.get_faults())?)?,
        })
    }
}

impl Wire for FaultTableEntry {
    type Schema = schema::fault_table_entry::Owned;

    fn write(&self, mut to: schema::fault_table_entry::Builder<'_>) {
        to.set_id(self.id.0);
        write_nodes(&self.to, to.reborrow().init_to(self.to.len() as u32));
        self.policy.write(to.reborrow().init_policy());
        if let Some(own) = &self.own {
            own.write(to.reborrow().init_own());
        }
        if let Some(flap) = &self.flap {
            flap.write(to.reborrow().init_flap());
        }
        to.set_since_millis(self.since_millis);
        if let Some(until_millis) = &self.until_millis {
            until_millis.write(to.reborrow().init_until_millis());
        }
    }

    fn read(from: schema::fault_table_entry::Reader<'_>) -> Decoded<Self> {
        Ok(FaultTableEntry {
            id: FaultId(from.get_id()),
            to: required("to", from.has_to(), from.get_to())?.iter().map(NodeId).collect(),
            policy: Wire::read(required("policy", from.has_policy(), from.get_policy())?)?,
            own: optional(from.has_own(), from.get_own())?,
            flap: optional(from.has_flap(), from.get_flap())?,
            since_millis: from.get_since_millis(),
            until_millis: optional(from.has_until_millis(), from.get_until_millis())?,
        })
    }
}
