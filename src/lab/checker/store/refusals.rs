//! Checks refusals, and all other claims about which revisions the store has.
//!
//! Anybody may compact, so "compacted" is never wrong by itself. But a compaction is final, and
//! does not exceed the current revision: no later read may show anything older.

use std::collections::BTreeSet;

use super::findings::{Checked, Finding, Findings, Rule};
use super::leases::MAX_LAG;
use super::order::{Highest, Order};
use crate::history::log::{Answer, Log};
use crate::history::message::{Refusal, Request, Response, WatchEvent, WatchMessage};

/// Claims and proofs about the oldest revision of the store.
pub(super) struct Compactions<'a> {
    pub log: &'a Log,
    /// Oldest revision that the store claimed to have.
    claims: Highest<Answer<'a>>,
    /// Line of the request and revision of successful reads. Each is the oldest revision that was
    /// read from then on.
    reads: Vec<(u64, i64)>,
}

impl<'a> Compactions<'a> {
    /// Returns an earlier response that shows a compaction of revision `rev`.
    pub fn proof(&self, rev: i64, line: u64) -> Option<Answer<'a>> {
        self.claims.before(line).filter(|(oldest, _)| rev < *oldest).map(|(_, claim)| claim)
    }

    /// False if a later read shows that the store still had revision `rev` on this line.
    pub fn may_lack(&self, rev: i64, line: u64) -> bool {
        let later = self.reads.get(self.reads.partition_point(|(called, _)| *called < line));
        later.is_none_or(|(_, oldest)| *oldest > rev)
    }
}

pub(super) fn check<'a>(
    log: &'a Log,
    answers: &[Answer<'a>],
    order: &Order<'a>,
    findings: &mut Findings<'a>,
) -> Compactions<'a> {
    let mut compactions = Compactions { log, claims: Highest::default(), reads: Vec::new() };
    let mut requested = BTreeSet::new();
    for &answer in answers {
        if let Request::Compact { at } = answer.to.request
            && !answer.is_error()
        {
            requested.insert(at);
        }
        if let Some(oldest) = claimed_compaction(answer, &requested) {
            compactions.claims.see(answer.line(), oldest, answer);
        }
        findings.add_if_wrong(match answer.response() {
            Response::Refused { reason: Some(reason), .. } => check_reason(answer, *reason, order),
            Response::Watch(message) => check_watched(answer, message, &compactions),
            _ => check_available(answer, &compactions),
        });
    }
    for outcome in log.exchanges.iter().map(|it| it.outcome()) {
        if let Some(rev) = read_revision(outcome) {
            while compactions.reads.pop_if(|(_, earlier)| *earlier >= rev).is_some() {}
            compactions.reads.push((outcome.to.called.line, rev));
        }
    }
    compactions
}

/// Returns the revision that a read or a compaction names.
fn named_revision(request: &Request) -> Option<i64> {
    request.steps().find_map(|step| match step {
        Request::Range(range) if range.at != 0 => Some(range.at),
        Request::Compact { at } => Some(*at),
        _ => None,
    })
}

/// Returns the oldest revision that a linearizable response proves the store to have.
fn read_revision(answer: Answer<'_>) -> Option<i64> {
    if answer.is_error() || !answer.is_linearizable() {
        return None;
    }
    answer.executed().find_map(|(step, _)| named_revision(step)).or(Some(answer.rev()))
}

/// Returns the revision before which, according to this response, everything is compacted.
/// `requested` holds the revisions at which clients have compacted.
fn claimed_compaction(answer: Answer<'_>, requested: &BTreeSet<i64>) -> Option<i64> {
    let is_refused =
        matches!(answer.response(), Response::Refused { reason: Some(Refusal::Compacted), .. });
    let lacks_previous = |it: &&WatchEvent| it.previous.is_none() && it.item.version != 1;
    match (&answer.to.request, answer.response()) {
        (Request::Compact { at }, _) if is_refused || !answer.is_error() => Some(*at),
        (request, _) if is_refused => named_revision(request).map(|at| at.saturating_add(1)),
        // A history that no compaction began may have the keys of its first revision, but not the
        // changes.
        (Request::Watch(watch), Response::Watch(message))
            if watch.start > 0
                && message.compacted.checked_sub(1) == Some(watch.start)
                && !requested.contains(&watch.start) =>
        {
            Some(watch.start)
        }
        (_, Response::Watch(message)) if message.compacted != 0 => Some(message.compacted),
        (Request::Watch(watch), Response::Watch(message)) if watch.previous => {
            message.events.iter().rfind(lacks_previous).map(|it| it.item.modified)
        }
        _ => None,
    }
}

/// Checks that a response shows neither a compacted revision nor a future one.
fn check_available<'a>(answer: Answer<'a>, compactions: &Compactions<'a>) -> Checked<'a> {
    let Some(rev) = read_revision(answer) else { return Ok(()) };
    if rev > answer.rev() {
        let why = format!("The store accepted revision {rev}, which it had not reached.");
        return Err(Finding::new(Rule::Refusal, [answer], why));
    }
    check_not_compacted(answer, rev, compactions.claims.before(answer.to.called.line))
}

/// A watch is not linearizable, so only a healthy node's own, settled claims bind it.
fn check_watched<'a>(
    answer: Answer<'a>,
    message: &WatchMessage,
    compactions: &Compactions<'a>,
) -> Checked<'a> {
    let rev = match message.events.first() {
        Some(event) => event.item.modified,
        None if message.compacted != 0 => message.compacted,
        None => return Ok(()),
    };
    let binds = |(_, claim): &(i64, Answer<'a>)| {
        claim.to.node == answer.to.node
            && claim.ended().saturating_add(MAX_LAG) < answer.began()
            && compactions.log.is_calm(claim.began(), answer.ended())
    };
    check_not_compacted(answer, rev, compactions.claims.before(answer.to.called.line).filter(binds))
}

fn check_not_compacted<'a>(
    answer: Answer<'a>,
    rev: i64,
    claim: Option<(i64, Answer<'a>)>,
) -> Checked<'a> {
    let Some((oldest, claim)) = claim.filter(|(oldest, _)| rev < *oldest) else { return Ok(()) };
    let later = format!("but the later request shows revision {rev}");
    Err(match claim.response() {
        Response::Watch(message) if message.compacted == 0 => {
            let why = format!(
                "The event of revision {oldest} lacks its previous value, {later}, so it was not \
                 compacted."
            );
            Finding::new(Rule::PreviousValue, [answer, claim], why)
        }
        response => {
            let is_watch = matches!(response, Response::Watch(_));
            let why = format!("The store called all revisions before {oldest} compacted, {later}.");
            let rule = if is_watch { Rule::WatchMessage } else { Rule::Refusal };
            Finding::new(rule, [answer, claim], why)
        }
    })
}

fn check_reason<'a>(answer: Answer<'a>, reason: Refusal, order: &Order<'a>) -> Checked<'a> {
    let request = &answer.to.request;
    let is_lock = matches!(request, Request::Lock { .. });
    let named = named_revision(request);
    let fits = match reason {
        // Locks and campaigns wait with a watch.
        Refusal::Compacted => named.is_some() || request.waits(),
        Refusal::FutureRevision => named.is_some(),
        Refusal::LeaseNotFound => {
            request.lease().is_some() && !matches!(request, Request::Grant { .. })
        }
        Refusal::SessionExpired => is_lock,
        Refusal::NotLeader => {
            matches!(request, Request::Campaign { .. } | Request::Proclaim { .. })
        }
        Refusal::NoLeader => matches!(request, Request::Leader { .. }),
        Refusal::UnknownMethod => matches!(request, Request::Range(range) if range.streamed),
        // In a transaction, such a put has a condition that only an existing key meets.
        Refusal::KeyNotFound => {
            matches!(request, Request::Put(put) if put.keeps_value || put.keeps_lease)
        }
        // Each lease is requested once.
        Refusal::LeaseExists => false,
    };
    if !fits {
        let why = "The reason of the refusal cannot apply to this request.";
        return Err(Finding::new(Rule::Refusal, [answer], why));
    }
    match named.zip(order.before(answer.to.called.line)) {
        Some((at, (reached, proof)))
            if reason == Refusal::FutureRevision && answer.is_linearizable() && at <= reached =>
        {
            let why =
                format!("The store had reached revision {reached}, but called {at} a future one.");
            Err(Finding::new(Rule::Refusal, [proof, answer.into()], why))
        }
        _ => Ok(()),
    }
}
