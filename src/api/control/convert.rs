//! Conversion between the types of this module and Cap'n Proto.

use super::error::ControlError;
use super::types::*;
use super::wire::{Decoded, Wire, in_field, parse};
use kvraft_schema::control_capnp as schema;
use kvraft_types::{LogIndex, NodeId};

wire!(NodeStatus in node_status {
    plain(node, cluster, pid, term, revision, keys, uptime_millis, ready, last_member),
    plain(first_index, last_index, durable_index, commit_index, applied_index),
    plain(log_bytes, segments, disk_full, snapshot_bytes, snapshots_installed),
    plain(faults, faults_version),
    nonzero(voted_for, leader, snapshot_index, transfer_target),
    text(role, state_hash, durability, build),
    nested(served),
    list(peers, links),
    nodes(voters, learners, outgoing),
    absent(condition),
});

wire!(ClusterStatus in cluster_status {
    plain(cluster, supervisor_pid, term, ready, foreground, since_millis, faults, slow),
    nonzero(leader),
    text(name, transport, durability, http_address, build),
    path(directory),
    list(nodes, retired),
    absent(network, health, active_faults, without_data),
});

wire!(NodeState in node_state {
    plain(node, since_millis, restarts, adopted),
    choice(state, intent as standing),
    nonzero(pid, next_start_millis, report_millis),
    text(client, peer, control, http),
    path(log),
    nonempty(last_exit, grpc, problem, progress),
    optional(report),
});

wire!(Retired in retired { plain(node, since_millis, purged), });
wire!(LeaderTransfer in handover { plain(from, to, term, took_millis), });
wire!(Stopped in stopped { plain(node), text(how), });
wire!(SnapshotResult in taken { plain(node, done), text(message), });

impl Wire for PeerStatus {
    type Schema = schema::peer_status::Owned;

    fn write(&self, mut to: schema::peer_status::Builder<'_>) {
        to.set_node(self.node.0);
        to.set_match_index(self.match_index.0);
        to.set_next_index(self.next_index.0);
        to.set_state(self.state.as_str());
        to.set_silent_millis(self.silent_millis.unwrap_or(u64::MAX));
    }

    fn read(from: schema::peer_status::Reader<'_>) -> Decoded<PeerStatus> {
        Ok(PeerStatus {
            node: NodeId(from.get_node()),
            match_index: LogIndex(from.get_match_index()),
            next_index: LogIndex(from.get_next_index()),
            state: parse(from.get_state())?,
            silent_millis: Some(from.get_silent_millis()).filter(|millis| *millis != u64::MAX),
        })
    }
}

/// Gives the types that other crates exchange their conversions as methods.
macro_rules! public_conversions {
    ($($type:ident in $schema:ident,)*) => {$(
        impl $type {
            /// Writes the value to a Cap'n Proto builder.
            pub fn write(&self, to: schema::$schema::Builder<'_>) {
                Wire::write(self, to)
            }

            /// Reads the value from a Cap'n Proto message.
            pub fn read(from: schema::$schema::Reader<'_>) -> Result<$type, ControlError> {
                Wire::read(from).map_err(|error| in_field(stringify!($schema), error))
            }
        }
    )*};
}

public_conversions! {
    NodeStatus in node_status,
    ClusterStatus in cluster_status,
    LeaderTransfer in handover,
    Stopped in stopped,
    SnapshotResult in taken,
}

/// Converts between an enum of the schema and its counterpart, variant by variant.
macro_rules! same_variants {
    ($twin:ident, $schema:path, { $($variant:ident),* $(,)? }) => {
        impl From<$twin> for $schema {
            fn from(value: $twin) -> Self {
                match value { $($twin::$variant => Self::$variant,)* }
            }
        }

        impl From<$schema> for $twin {
            fn from(value: $schema) -> Self {
                match value { $(<$schema>::$variant => $twin::$variant,)* }
            }
        }

        scalars! { $twin as $schema: |value| (*value).into(), Into::into; }
    };
}

same_variants!(Action, schema::supervisor::Action, { Start, Stop, Kill, Pause, Resume, Restart });
same_variants!(MembershipIntent, schema::node_state::Standing, { Member, Joining, Leaving });
same_variants!(State, schema::node_state::State, {
    Starting, Running, Unresponsive, Paused, Stopping, Stopped, BackingOff, CrashLooping,
});
