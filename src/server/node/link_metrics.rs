//! Metrics of the links to and from the other members, and of the sockets.
//!
//! The series of a peer exist while it is a member.

use crate::etcd_metrics::etcd_id;
use crate::peer::WireFormat;
use crate::peer_server::PeerServer;
use crate::peers::Peers;
use kvraft_health::assumed_match;
use kvraft_host::observe::{Registry, report};
use kvraft_replica::ReplicaStatus;
use kvraft_rpc::ServerCounters;
use kvraft_types::Instant;

/// Reports how far each peer's log is, as a leader knows it.
pub fn report_progress<C: WireFormat>(
    registry: &Registry,
    peers: &Peers<C>,
    status: &ReplicaStatus,
    now: Instant,
) {
    let core = &status.consensus;
    for (id, _) in peers.links() {
        let progress = core.peers.get(&id);
        let matched = progress.map_or(0, |progress| progress.match_index.0);
        let assumed =
            progress.map(|peer| assumed_match(peer.match_index, peer.next_index, peer.state));
        let lag = assumed.map_or(0, |index| index.distance_to(core.last_index));
        let since = progress.and_then(|progress| progress.behind_since);
        let seconds = since.map_or(0.0, |since| now.since(since).as_secs_f64());
        let (messages, bytes) = progress.map_or((0, 0), |progress| progress.in_flight);
        report! { registry;
            Gauge "kvraft_peer_match_index" {peer: id} = matched,
                "Last entry that is durable on the peer; 0 unless this node leads.";
            Gauge "kvraft_peer_lag_entries" {peer: id} = lag,
                "Entries by which the peer lags; 0 unless this node leads.";
            Gauge "kvraft_peer_lag_seconds" {peer: id} = seconds,
                "Minimum time for which the peer has lacked an entry; 0 unless this node leads.";
            Gauge "kvraft_peer_in_flight_messages" {peer: id} = messages,
                "Messages with entries that the peer has not answered; 0 unless this node leads.";
            Gauge "kvraft_peer_in_flight_bytes" {peer: id} = bytes,
                "Bytes of entries that the peer has not answered; 0 unless this node leads.";
        }
    }
}

pub fn report_traffic<C: WireFormat>(
    registry: &Registry,
    peers: &Peers<C>,
    server: &PeerServer<C>,
    status: &ReplicaStatus,
) {
    let received = server.received();
    for (id, link) in peers.links() {
        let received = received.get(&id).copied().unwrap_or_default();
        let sent_bytes = link.sent_bytes.get();
        let failures = link.failures.get();
        let lost = link.dropped() + failures;
        let member = etcd_id(id);
        report! { registry;
            Gauge "kvraft_peer_connected" {peer: id} = link.connected.get(),
                "1 while the peer accepts messages.";
            Gauge "kvraft_peer_queued_bytes" {peer: id} = link.queued_bytes(),
                "Bytes waiting to be sent to the peer.";
            Counter "kvraft_peer_sent_messages_total" {peer: id} = link.sent_messages.get(),
                "Messages sent to the peer.";
            Counter "kvraft_peer_sent_bytes_total" {peer: id} = sent_bytes,
                "Approximate bytes sent to the peer.";
            Counter "kvraft_peer_received_messages_total" {peer: id} = received.messages,
                "Messages received from the peer.";
            Counter "kvraft_peer_received_bytes_total" {peer: id} = received.bytes,
                "Approximate bytes received from the peer.";
            Counter "kvraft_peer_dropped_messages_total" {peer: id} = link.dropped(),
                "Messages dropped because the queue was full or the peer was unreachable.";
            Counter "kvraft_peer_connection_failures_total" {peer: id} = failures,
                "Connections to the peer that failed or ended.";
            Counter "etcd_network_peer_sent_bytes_total" {To: member} = sent_bytes,
                "Approximate bytes sent to a member.";
            Counter "etcd_network_peer_received_bytes_total" {From: member} = received.bytes,
                "Approximate bytes received from a member.";
            Counter "etcd_network_peer_sent_failures_total" {To: member} = lost,
                "Messages to a member that were dropped, and connections to it that failed or \
                 ended.";
        }
    }
    report! { registry;
        Counter "kvraft_peer_batches_refused_total" = server.refused(),
            "Batches refused: malformed, or not for this node.";
        Counter "kvraft_peer_messages_unroutable_total" = peers.unroutable(),
            "Messages to nodes that are not members or have no address.";
        Counter "kvraft_peer_messages_rejected_total" = status.counters.peers_rejected,
            "Messages rejected because no correct member would send them.";
    }
}

pub fn report_faults<C: WireFormat>(registry: &Registry, peers: &Peers<C>) {
    for (id, policy, counters) in peers.faults() {
        report! { registry;
            Gauge "kvraft_link_fault_active" {peer: id} = !policy.is_empty(),
                "1 while an injected fault is active on the link to the peer.";
        }
        for (effect, total) in counters.by_effect() {
            report! { registry;
                Counter "kvraft_link_fault_messages_total" {effect: effect, peer: id} = total,
                    "Messages to the peer that a fault affected, by effect.";
            }
        }
    }
}

pub fn report_socket(registry: &Registry, name: &str, counters: &ServerCounters) {
    report! { registry;
        Gauge "kvraft_connections" {socket: name} = counters.open.get(),
            "Open connections, by socket.";
        Counter "kvraft_connections_accepted_total" {socket: name} = counters.accepted.get(),
            "Connections accepted, by socket.";
        Counter "kvraft_connections_refused_total" {socket: name} = counters.refused.get(),
            "Connections closed because too many were open, by socket.";
        Counter "kvraft_connections_malformed_total" {socket: name} = counters.malformed.get(),
            "Connections closed because they sent malformed data, by socket.";
    }
}
