//! The id that a leader gives to an empty host.
//!
//! One change of the configuration removes the member at the host's address, if there is one, and
//! adds a learner there. The id is revealed only after that change is committed, and only to the
//! request that caused it. If the answer is lost, the host asks again and gets the next id. So no
//! two disks ever have the same one.

use super::NodeState;
use kvraft_config::{HostPort, MAX_NODES, PeerUrls};
use kvraft_core_api::{MembershipChange, Role};
use kvraft_kv::version::{CLUSTER_INFO_VERSION, MEMBER_URLS_VERSION};
use kvraft_types::NodeId;

/// Returns the next id, and the changes that give it to `new`.
pub fn plan(state: &NodeState, new: &HostPort) -> Result<(NodeId, Vec<MembershipChange>), String> {
    let (status, address) = (&state.status, PeerUrls::from(new).to_string());
    let configuration = &status.consensus.configuration;
    // Only then has this node applied every id that was ever committed. A member that was added
    // and removed again would leave the configuration the same, so the log must be applied up to
    // this term. Changes within the term have passed through this node one by one.
    let is_current = status.consensus.role == Role::Leader
        && state.readiness.is_ok()
        && state.has_applied_this_term
        && *configuration == state.applied;
    if !is_current {
        return Err("the leadership or the members are changing".to_owned());
    }
    let needed =
        if PeerUrls::are_in(&address) { MEMBER_URLS_VERSION } else { CLUSTER_INFO_VERSION };
    // A founder that loses its disk at once keeps the version from rising until it is replaced.
    let is_replacement = configuration.addresses.values().any(|it| *it == address);
    if status.machine_version < needed && !is_replacement {
        let version = status.machine_version;
        return Err(format!("the state machine has version {version}, but {new} needs {needed}"));
    }
    let members = configuration.members();
    let is_there = |id: &&NodeId| {
        configuration.addresses.get(id).is_some_and(|it| PeerUrls::overlap(it, &address))
    };
    let mut changes: Vec<_> =
        members.iter().filter(is_there).map(|id| MembershipChange::Remove { node: *id }).collect();
    if members.len() - changes.len() >= MAX_NODES as usize {
        return Err(format!("the cluster has the maximum of {MAX_NODES} members: remove one"));
    }
    let mut last = members.last().copied().unwrap_or_default().max(status.last_member);
    if status.machine_version < CLUSTER_INFO_VERSION {
        // This version forgets former members, but each one after the founders took an entry.
        last = last.max(NodeId(u64::from(MAX_NODES) + status.machine_applied.0));
    }
    let id = NodeId(last.0.checked_add(1).ok_or("no node id is left")?);
    changes.push(MembershipChange::AddLearner { node: id, address });
    Ok((id, changes))
}
