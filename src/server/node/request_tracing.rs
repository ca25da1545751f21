//! Traces of requests on this node, for OpenTelemetry.
//!
//! ```text
//!   kvctl put                                                        the client's part
//!    └─ kvraft.write            node 2, a follower                   from its turn to the answer
//!        ├─ kvraft.relay        to the leader and back
//!        └─ kvraft.write        node 1, the leader
//!            ├─ kvraft.append   accepted and handed to the log
//!            ├─ kvraft.disk     until it is on the leader's own disk
//!            ├─ kvraft.replicate  until a follower has it on its disk, one for each
//!            ├─ kvraft.commit   until a majority has it (paper §5.3)
//!            └─ kvraft.apply    from there until the state machine has answered
//! ```
//!
//! The replica does not report these events itself. After each turn, this module looks at the
//! stages of the requests and at the replica's positions (durable, match, commit). It assigns the
//! current time to everything that was reached since the previous turn. So the times are as precise
//! as the turns are short. If a disk or a follower answers after the client got its response, the
//! trace does not show it. If no request is traced, the cost is one look at an empty list per turn.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use kvraft_core_api::Consensus;
use kvraft_host::observe::export::{self, Span, SpanRole};
use kvraft_replica::{Replica, Stage, TracedRequest};
use kvraft_storage::Disk;
use kvraft_types::{LogIndex, NodeId, RequestId, Term, TraceContext};

/// Open traces of one node.
#[derive(Debug)]
pub struct RequestTracer {
    node: NodeId,
    open: BTreeMap<u64, RequestTrace>,
}

/// TracedRequest request in flight, and the times at which it reached its stages.
#[derive(Debug)]
struct RequestTrace {
    last: TracedRequest,
    began: SystemTime,
    forwarded: Option<(NodeId, SystemTime)>,
    proposed: Option<(LogIndex, Term, SystemTime)>,
    durable: Option<SystemTime>,
    replicated: BTreeMap<NodeId, SystemTime>,
    committed: Option<SystemTime>,
    confirming: Option<SystemTime>,
    confirmed: Option<SystemTime>,
}

impl RequestTracer {
    /// Creates the traces of `node`.
    pub fn new(node: NodeId) -> RequestTracer {
        RequestTracer { node, open: BTreeMap::new() }
    }

    /// Updates the traces after a turn that began at `began`, and exports those of answered
    /// requests.
    pub fn turn<C: Consensus, D: Disk>(&mut self, began: SystemTime, replica: &Replica<C, D>) {
        if !export::is_enabled() {
            return;
        }
        let traced = replica.traced();
        if traced.is_empty() && self.open.is_empty() {
            return;
        }
        let now = SystemTime::now();
        let in_flight: BTreeSet<u64> = traced.iter().map(|it| it.own.span).collect();
        for traced in traced {
            let trace = self
                .open
                .entry(traced.own.span)
                .or_insert_with(|| RequestTrace::new(traced, began));
            trace.advance(traced, now);
        }
        if self.open.values().any(|trace| trace.proposed.is_some()) {
            let status = replica.status().consensus;
            for trace in self.open.values_mut() {
                // In another term, the entry at this index may be that of another leader.
                let reached = |mark: LogIndex| {
                    trace.proposed.is_some_and(|(at, term, _)| mark >= at && status.term == term)
                };
                let durable = reached(status.durable_index);
                let committed = reached(status.commit_index);
                let has = status.peers.iter().filter(|(_, peer)| reached(peer.match_index));
                let has: Vec<NodeId> = has.map(|(node, _)| *node).collect();
                if durable {
                    trace.durable.get_or_insert(now);
                }
                if committed {
                    trace.committed.get_or_insert(now);
                }
                for node in has {
                    trace.replicated.entry(node).or_insert(now);
                }
            }
        }
        let (node, mut finished) = (self.node, Vec::new());
        self.open.retain(|span, trace| {
            let is_open = in_flight.contains(span);
            if !is_open {
                finished.extend(trace.spans(node, now));
            }
            is_open
        });
        finished.into_iter().for_each(export::export_span);
    }
}

impl RequestTrace {
    fn new(last: TracedRequest, began: SystemTime) -> RequestTrace {
        RequestTrace {
            last,
            began,
            forwarded: None,
            proposed: None,
            durable: None,
            replicated: BTreeMap::new(),
            committed: None,
            confirming: None,
            confirmed: None,
        }
    }

    fn advance(&mut self, traced: TracedRequest, now: SystemTime) {
        match traced.stage {
            Stage::Forwarded { to, .. } => _ = self.forwarded.get_or_insert((to, now)),
            Stage::Proposed { index, term } => {
                self.proposed.get_or_insert((index, term, now));
            }
            Stage::Confirming => _ = self.confirming.get_or_insert(now),
            Stage::Applying { .. } => _ = self.confirmed.get_or_insert(now),
            Stage::Waiting | Stage::Proposing | Stage::Deciding => {}
        }
        self.last = traced;
    }

    /// Returns the spans of the request, which has been answered.
    fn spans(&self, node: NodeId, now: SystemTime) -> Vec<Span> {
        let own = self.last.own;
        let mut spans = Vec::new();
        let mut part = |name, side, from, to, attributes| {
            let own = own.child(spans.len() as u64 + 1);
            spans.push(Span { name, side, parent: Some(self.last.own), own, from, to, attributes });
        };
        if let Some((to, since)) = self.forwarded {
            let attributes = vec![("kvraft.node", to.0)];
            part("kvraft.relay", SpanRole::Client, since, now, attributes);
        }
        let mut attributes = vec![("kvraft.node", node.0)];
        if let Some((index, term, since)) = self.proposed {
            let position = [("kvraft.index", index.0), ("kvraft.term", term.0)];
            attributes.extend(position);
            part("kvraft.append", SpanRole::Inside, self.began, since, Vec::new());
            if let Some(durable) = self.durable {
                part(
                    "kvraft.disk",
                    SpanRole::Inside,
                    since,
                    durable,
                    vec![("kvraft.node", node.0)],
                );
            }
            for (node, had) in &self.replicated {
                let attributes = vec![("kvraft.node", node.0)];
                part("kvraft.replicate", SpanRole::Inside, since, *had, attributes);
            }
            if let Some(committed) = self.committed {
                part("kvraft.commit", SpanRole::Inside, since, committed, Vec::new());
                part("kvraft.apply", SpanRole::Inside, committed, now, Vec::new());
            }
        }
        let confirmed = self.confirmed.unwrap_or(now);
        if let Some(since) = self.confirming {
            part("kvraft.confirm", SpanRole::Inside, since, confirmed, Vec::new());
        }
        if self.confirmed.is_some() {
            part("kvraft.apply", SpanRole::Inside, confirmed, now, Vec::new());
        }
        let name = if self.last.is_write { "kvraft.write" } else { "kvraft.read" };
        let (from, to, parent) = (self.began, now, Some(self.last.parent));
        spans.push(Span { name, side: SpanRole::Server, parent, own, from, to, attributes });
        spans
    }
}

/// Exports the trace of a linearizable read through etcd's API. Many reads may share one request to
/// the majority. `from` is the time at which the read began, and `confirmed` the time at which the
/// local state was known to be new enough (dissertation §6.4).
pub fn trace_read(
    node: NodeId,
    parent: Option<TraceContext>,
    from: SystemTime,
    confirmed: SystemTime,
) {
    let Some(parent) = parent.filter(|parent| parent.sampled && export::is_enabled()) else {
        return;
    };
    let own = parent.part_of(node, RequestId(rand::random()));
    let inside = Span {
        name: "kvraft.confirm",
        side: SpanRole::Inside,
        parent: Some(own),
        own: own.child(1),
        from,
        to: confirmed,
        attributes: Vec::new(),
    };
    let attributes = vec![("kvraft.node", node.0)];
    let (name, side, to) = ("kvraft.read", SpanRole::Server, SystemTime::now());
    export::export_span(inside);
    export::export_span(Span { name, side, parent: Some(parent), own, from, to, attributes });
}
