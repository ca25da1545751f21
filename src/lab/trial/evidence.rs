//! Counts the evidence for each property, and the writes of a trial.

use std::collections::BTreeMap;

use crate::check::{TrialCheck, Unmet};
use kvraft_checker::evidence::stores_value;
use kvraft_checker::history::{Call, Found, History, Operation, Outcome, TxnAction};
use kvraft_checker::judge::Property;
use kvraft_checker::store::Counts;

/// Returns the number of observations that could have violated a property, and their name.
pub(crate) fn count_where(
    property: Property,
    history: &History,
    messages: Counts,
    counts: impl Fn(&Operation) -> bool,
) -> (u64, &'static str) {
    let succeeded = || history.operations.iter().filter(|it| it.outcome.is_ok() && counts(it));
    let count = |is: fn(&Operation) -> bool| succeeded().filter(|it| is(it)).count() as u64;
    let events = |it: &Operation| match &it.outcome {
        Outcome::Ok { found: Found::Changes { changes, .. }, .. } => changes.len() as u64,
        _ => 0,
    };
    match property {
        Property::Linearizability => (count(|it| !read_keys(it).is_empty()), "reads and swaps"),
        Property::Durability => {
            (writes_before_a_read(history, &counts), "writes that were followed by a read")
        }
        Property::Revisions => (
            count(|it| it.outcome.rev().is_some()).max(messages.responses),
            "responses with a revision",
        ),
        Property::Transactions => {
            (count(|it| matches!(it.call, Call::Txn(_))).max(messages.transactions), "transactions")
        }
        Property::Leases => {
            let uses_lease = |it: &Operation| {
                it.lease.is_some() || matches!(it.call, Call::KeepAlive | Call::Revoke)
            };
            (count(uses_lease).max(messages.leases), "uses of a lease")
        }
        Property::Locks => {
            (count(|it| matches!(it.call, Call::Acquire(_))).max(messages.locks), "acquired locks")
        }
        Property::Watches => (succeeded().map(events).sum::<u64>().max(messages.events), "events"),
        _ => (count(|_| true), "operations"),
    }
}

/// Returns the keys on whose values the result of an operation depends.
fn read_keys(operation: &Operation) -> Vec<usize> {
    match &operation.call {
        Call::Read | Call::Cas { .. } => vec![operation.key],
        Call::Txn(steps) => {
            let reads =
                steps.iter().filter(|it| matches!(it.deed, TxnAction::Read | TxnAction::Check(_)));
            reads.map(|step| step.key).collect()
        }
        _ => Vec::new(),
    }
}

fn writes_before_a_read(history: &History, counts: impl Fn(&Operation) -> bool) -> u64 {
    let succeeded = || history.operations.iter().filter(|it| it.outcome.is_ok());
    let mut last_reads = BTreeMap::new();
    for read in succeeded() {
        last_reads.extend(read_keys(read).into_iter().map(|key| (key, read.called)));
    }
    let was_read = |write: &&Operation| last_reads.get(&write.key).copied() > write.ended;
    succeeded().filter(|it| stores_value(&it.call) && counts(it)).filter(was_read).count() as u64
}

/// Outcomes of a trial's writes.
#[derive(Clone, Debug, Default)]
pub(crate) struct WriteCounts {
    sent: u64,
    acknowledged: u64,
    last_error: Option<String>,
}

impl WriteCounts {
    pub fn record(&mut self, call: &Call, outcome: &Outcome, error: Option<&str>) {
        if !stores_value(call) {
            return;
        }
        self.sent += 1;
        self.acknowledged += u64::from(outcome.is_ok());
        if let Some(error) = error {
            self.last_error = Some(error.to_owned());
        }
    }

    pub fn check(&self) -> TrialCheck {
        let WriteCounts { sent, acknowledged, last_error } = self;
        let unseen = |why: String| Err(Unmet::Unseen(format!("{why}, so the run shows nothing")));
        let seen = match (sent, acknowledged, last_error) {
            (0, ..) => unseen("no client sent a write".to_owned()),
            (_, 0, None) => unseen(format!("none of {sent} writes was acknowledged")),
            (_, 0, Some(error)) => {
                unseen(format!("none of {sent} writes was acknowledged (the last error: {error})"))
            }
            _ => Ok(format!("{acknowledged} of {sent} writes were acknowledged")),
        };
        TrialCheck::new("writes", seen)
    }
}
