//! Tracks whether the store serves each kind of request.
//!
//! A refusal contradicts nothing, so a store that refuses all transactions has a valid history.
//! After the recovery, the clients therefore continue until a write succeeds, and until each kind
//! of request that kept failing has succeeded. Failures at a node that serves nothing else either,
//! such as a learner, do not count against a kind.

use std::collections::BTreeMap;

use kvraft_checker::history::message::{Refusal, Request, Response};
use kvraft_types::NodeId;

/// Number of successive requests without an answer from which a kind keeps failing.
const MAX_UNANSWERED: u64 = 3;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Kind {
    name: &'static str,
    is_native: bool,
    writes: bool,
    needs_leader: bool,
}

impl Kind {
    fn of(request: &Request, is_native: bool) -> Kind {
        use Request::*;
        let writes = request.puts().next().is_some() && !matches!(request, Campaign { .. });
        let name = match request {
            Range(range) if range.streamed => "streamed lists",
            Range(range) if range.at != 0 => "reads of the past",
            Range(range) if range.end.is_empty() => "reads",
            Range(range) if range.limit != 0 => "lists with a limit",
            Range(_) => "lists",
            Put { .. } if request.lease().is_some() => "puts with a lease",
            Put { .. } => "puts",
            Delete(delete) if !delete.end.is_empty() => "deletes of a range",
            Delete { .. } => "deletes",
            Txn { .. } if request.lease().is_some() => "transactions with a lease",
            Txn { .. } if writes => "transactions",
            Txn { .. } => "transactions without a put",
            Compact { .. } => "compactions",
            Watch(watch) if watch.previous => "watches with previous values",
            Watch(_) => "watches",
            Grant { .. } => "grants of leases",
            KeepAlive { .. } => "keep-alives",
            Revoke { .. } => "revocations",
            TimeToLive { .. } => "requests for a TTL",
            Leases => "lists of leases",
            Lock { .. } => "locks",
            Unlock { .. } => "unlocks",
            // A campaign or an observer may rightly wait until its client gives up.
            Campaign { .. } | Observe { .. } | Leader { .. } => "elections",
            Proclaim { .. } => "proclamations",
            Resign { .. } => "resignations",
        };
        let needs_leader = writes || matches!(request, Range(range) if !range.stale);
        Kind { name, is_native, writes, needs_leader }
    }
}

/// Requests of one kind. Their IDs serve as a clock.
#[derive(Default)]
struct Tally {
    last_sent: u64,
    /// Newest request that was answered, or 0.
    last_answered: u64,
    unanswered: u64,
    unanswered_since_recovery: u64,
    last_error: Option<String>,
}

/// Kinds of request that a recovered cluster does not serve.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Outage {
    pub description: String,
    /// True if the cluster served one of them earlier in the run.
    pub is_new: bool,
}

#[derive(Default)]
pub(crate) struct Service {
    kinds: BTreeMap<Kind, Tally>,
    in_flight: BTreeMap<u64, (Kind, NodeId)>,
    /// Newest request that each node answered with the help of a leader, for each API.
    working: BTreeMap<(NodeId, bool), u64>,
    /// Last request before the recovery.
    recovered: u64,
}

impl Service {
    pub(super) fn request(&mut self, id: u64, node: NodeId, is_native: bool, request: &Request) {
        let kind = Kind::of(request, is_native);
        self.in_flight.insert(id, (kind, node));
        let tally = self.kinds.entry(kind).or_default();
        let serves_others = self.working.get(&(node, is_native)) > Some(&tally.last_sent);
        if serves_others || tally.last_answered == 0 {
            tally.unanswered += 1;
            tally.unanswered_since_recovery += 1;
        }
        tally.last_sent = id;
    }

    pub(super) fn response(&mut self, id: u64, response: &Response) {
        let Some((kind, node)) = self.in_flight.remove(&id) else { return };
        let tally = self.kinds.entry(kind).or_default();
        match response {
            // The model checks a refusal with a reason as it checks any other answer.
            Response::Refused { reason: None, error } | Response::Unknown { error } => {
                tally.last_error = Some(error.clone());
            }
            // The model cannot refute this, because a lock names no revision.
            Response::Refused { reason: Some(Refusal::Compacted), error } if kind.writes => {
                tally.last_error = Some(error.clone());
            }
            Response::Watch(message) if !message.reason.is_empty() => {
                tally.last_error = Some(message.reason.clone());
            }
            _ => {
                let last_answered = tally.last_answered.max(id);
                *tally = Tally { last_sent: tally.last_sent, last_answered, ..Tally::default() };
                if kind.needs_leader {
                    self.working.insert((node, kind.is_native), id);
                }
            }
        }
    }

    pub fn mark_recovery(&mut self) {
        for tally in self.kinds.values_mut() {
            self.recovered = self.recovered.max(tally.last_sent);
            tally.unanswered_since_recovery = 0;
        }
    }

    fn has_written(&self) -> bool {
        self.kinds.iter().any(|(kind, tally)| kind.writes && tally.last_answered > self.recovered)
    }

    /// Returns the kinds that have yet to show that they work.
    fn in_doubt(&self) -> impl Iterator<Item = (&Kind, &Tally)> {
        self.kinds.iter().filter(|(kind, tally)| {
            let keeps_failing = tally.unanswered >= MAX_UNANSWERED
                || (tally.last_answered == 0 && tally.last_error.is_some());
            let must_write = kind.writes && !self.has_written();
            tally.last_answered <= self.recovered && (keeps_failing || must_write)
        })
    }

    pub fn is_proven(&self) -> bool {
        self.in_doubt().next().is_none()
    }

    /// Returns the number of kinds that were served. A rare kind that the clients have hardly tried
    /// since the recovery gets the benefit of the doubt.
    pub fn check(&self) -> Result<usize, Outage> {
        let was_tried = |(kind, tally): &(&Kind, &Tally)| match kind.writes && !self.has_written() {
            true => tally.last_sent > self.recovered,
            false => tally.unanswered_since_recovery >= MAX_UNANSWERED,
        };
        let failing = Vec::from_iter(self.in_doubt().filter(was_tried));
        if failing.is_empty() {
            return Ok(self.kinds.values().filter(|tally| tally.last_answered != 0).count());
        }
        let mut names = Vec::from_iter(failing.iter().map(|(kind, _)| kind.name));
        names.dedup();
        let error = failing.iter().find_map(|(_, tally)| tally.last_error.as_deref());
        let error = error.map(|it| format!(" (the last error: {it})")).unwrap_or_default();
        Err(Outage {
            description: format!("these requests keep failing: {}{error}", names.join(", ")),
            is_new: failing.iter().any(|(_, tally)| tally.last_answered != 0),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_checker::history::message::{Id, Range};

    /// Each word is a request (put, read or grant), its node, and `+` if it is answered. `|` is the
    /// recovery. Returns whether the clients may stop, and whether an outage is new.
    fn after(script: &str) -> (bool, Option<bool>) {
        let mut service = Service::default();
        for (id, word) in (1..).zip(script.split(' ')) {
            let [name, node, sign] = *word.as_bytes() else {
                service.mark_recovery();
                continue;
            };
            let request = match name {
                b'p' => Request::put("k".into(), "v".into()),
                b'r' => Request::Range(Range::default()),
                _ => Request::Grant { lease: Id(1), ttl: 2 },
            };
            service.request(id, NodeId(node.into()), false, &request);
            let refused = Response::Refused { reason: None, error: "no".into() };
            service.response(id, if sign == b'+' { &Response::Done } else { &refused });
        }
        (service.is_proven(), service.check().err().map(|outage| outage.is_new))
    }

    #[test]
    fn a_write_must_succeed_after_the_recovery() {
        assert_eq!(after("p1+ p1- p1- p1- | p1+"), (true, None));
        assert_eq!(after("p1+ | r1+ p1-"), (false, Some(true)));
    }

    #[test]
    fn a_kind_fails_only_if_a_working_node_keeps_refusing_it() {
        assert_eq!(after("p1+ g1- | p1+ g1- g1- g1-"), (false, Some(false)));
        assert_eq!(after("g1+ | p1+ g1- r1+ g1- r1+ g1-"), (false, Some(true)));
        assert_eq!(after("g1+ | p1+ g2- r1+ g2- r1+ g2-"), (true, None));
        assert_eq!(after("g1+ r1+ g1- r1+ g1- r1+ g1- | p1+"), (false, None));
    }
}
