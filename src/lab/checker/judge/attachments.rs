//! Decides whether the end of a lease explains a deletion that a watch has received.

use std::collections::BTreeMap;

use super::leases::Expiry;
use crate::history::{Call, History, Outcome};

/// Write that attached its key to a lease.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Attachment {
    /// First line on which the lease may have ended.
    pub earliest_end: u64,
    /// Index of the write.
    pub write: usize,
}

#[derive(Default)]
pub struct Attachments {
    /// Writes by key and revision. `None` for one that detached its key.
    placed: BTreeMap<(usize, u64), Option<Attachment>>,
    /// For each key, the write without a revision whose lease may end first.
    unplaced: BTreeMap<usize, Attachment>,
}

impl Attachments {
    pub fn of(history: &History, expiries: &[Expiry]) -> Attachments {
        let may_have_run = |it: &Outcome| !matches!(it, Outcome::Failed | Outcome::Mismatch);
        let operations =
            || history.operations.iter().enumerate().filter(|(_, it)| may_have_run(&it.outcome));
        // The model of whole messages reports an early end itself, and tells which lease it was.
        let expiries = if history.messages.covers_operations { &[] } else { expiries };
        let mut ends = BTreeMap::from_iter(expiries.iter().map(|it| (it.lease, it.from.line)));
        for (_, revocation) in operations().filter(|(_, it)| it.call == Call::Revoke) {
            ends.entry(revocation.key).and_modify(|end| *end = revocation.called.line.min(*end));
        }
        let mut attachments = Attachments::default();
        for (write, operation) in operations() {
            let end = operation.lease.map(|lease| ends.get(&lease).copied().unwrap_or_default());
            let attachment = end.map(|earliest_end| Attachment { earliest_end, write });
            match (operation.outcome.rev(), attachment) {
                (Some(rev), _)
                    if attachment.is_some() || matches!(operation.call, Call::Write(_)) =>
                {
                    attachments.placed.insert((operation.key, rev), attachment);
                }
                (None, Some(attachment)) => {
                    let first = attachments.unplaced.entry(operation.key).or_insert(attachment);
                    *first = attachment.min(*first);
                }
                _ => {}
            }
        }
        attachments
    }

    /// Returns the attachment that may end first, among those that a key may have had just before
    /// a revision.
    pub fn before(&self, key: usize, revision: u64) -> Option<Attachment> {
        let last = self.placed.range((key, 0)..(key, revision)).next_back();
        last.and_then(|(_, it)| *it).into_iter().chain(self.unplaced.get(&key).copied()).min()
    }
}
