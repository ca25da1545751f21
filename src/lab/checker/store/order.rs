//! Checks that the revisions of all keys form one order, which agrees with real time.

use super::findings::{Evidence, Finding, Findings, Rule};
use crate::history::log::Answer;
use crate::history::message::Response;
use crate::history::{Call, Operation, TxnAction};

/// Highest number that had been seen before each line of a history, with its source.
pub(super) struct Highest<T> {
    /// Line, number and source. Lines and numbers ascend.
    records: Vec<(u64, i64, T)>,
}

impl<T> Default for Highest<T> {
    fn default() -> Highest<T> {
        Highest { records: Vec::new() }
    }
}

impl<T: Copy> Highest<T> {
    /// Must be called in the order of the lines.
    pub fn see(&mut self, line: u64, number: i64, source: T) {
        if self.records.last().is_none_or(|(_, highest, _)| *highest < number) {
            self.records.push((line, number, source));
        }
    }

    pub fn before(&self, line: u64) -> Option<(i64, T)> {
        let earlier = &self.records[..self.records.partition_point(|(at, ..)| *at < line)];
        earlier.last().map(|(_, number, source)| (*number, *source))
    }
}

/// Response that names the store's revision.
#[derive(Clone, Copy)]
struct Stamp<'a> {
    rev: i64,
    /// True if the request certainly created this revision.
    is_change: bool,
    /// Line of the request. `None` if the revision may be older than that, and so only binds
    /// later requests.
    called: Option<u64>,
    ended: u64,
    source: Evidence<'a>,
}

fn of_operation(operation: &Operation) -> Option<Stamp<'_>> {
    let is_change = match &operation.call {
        Call::Read | Call::Delete => false,
        Call::Write(_) | Call::Append(_) | Call::Release(_) => true,
        Call::Cas { old, new } => old.is_some() || new.is_some(),
        Call::Txn(steps) => {
            steps.iter().any(|it| matches!(it.deed, TxnAction::Write(_) | TxnAction::Append(_)))
        }
        // A fencing token can be older than the call that returns it.
        Call::Acquire(_) => return None,
        Call::Grant(_) | Call::KeepAlive | Call::Revoke | Call::Watch { .. } => return None,
    };
    Some(Stamp {
        rev: operation.outcome.rev()?.try_into().ok()?,
        is_change,
        called: Some(operation.called.line),
        ended: operation.ended?.line,
        source: Evidence::Operation(operation),
    })
}

fn of_answer<'a>(&answer: &Answer<'a>) -> Option<Stamp<'a>> {
    let is_progress = matches!(answer.response(), Response::Watch(it) if it.is_progress());
    if answer.is_error() || (is_progress && !answer.to.has_headers) {
        return None;
    }
    Some(Stamp {
        rev: answer.rev(),
        is_change: answer.is_change(),
        called: answer.is_linearizable().then_some(answer.to.called.line),
        ended: answer.line(),
        source: answer.into(),
    })
}

/// Revisions that the store is known to have reached.
pub(super) type Order<'a> = Highest<Evidence<'a>>;

impl<'a> Order<'a> {
    pub fn check(
        answers: &[Answer<'a>],
        operations: &'a [Operation],
        findings: &mut Findings<'a>,
    ) -> Order<'a> {
        let mut stamps: Vec<_> = answers.iter().filter_map(of_answer).collect();
        stamps.extend(operations.iter().filter_map(of_operation));
        stamps.sort_by_key(|stamp| stamp.ended);
        let mut order = Order::default();
        for stamp in &stamps {
            if let Some((reached, proof)) = stamp.called.and_then(|line| order.before(line))
                && (stamp.rev < reached || (stamp.rev == reached && stamp.is_change))
            {
                let verb = if stamp.is_change { "created" } else { "saw" };
                let why = format!(
                    "A request {verb} revision {}, although the store had reached revision \
                     {reached} before it began.",
                    stamp.rev
                );
                findings.add(Finding::new(Rule::RevisionOrder, [proof, stamp.source], why));
            }
            order.see(stamp.ended, stamp.rev, stamp.source);
        }
        stamps.retain(|stamp| stamp.is_change);
        stamps.sort_by_key(|stamp| stamp.rev);
        if let Some(pair) = stamps.windows(2).find(|pair| pair[0].rev == pair[1].rev) {
            let why = "Two requests changed the store, but they received the same revision.";
            findings.add(Finding::new(Rule::SharedRevision, pair.iter().map(|it| it.source), why));
        }
        order
    }
}
