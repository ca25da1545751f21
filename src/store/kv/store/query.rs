//! Answers to queries, and the changes for watches.

use std::ops::Bound;

use bytes::Bytes;

use super::inline_key::InlineKey;
use super::{LoggedChange, Position, RevisionLog, Store};
use crate::limits::{ITEM_OVERHEAD_BYTES, MAX_ANSWER_PAYLOAD_BYTES};
use crate::{Answer, CancelCheck, Change, KeyValue, Query, Refusal};
use kvraft_types::{LeaseId, Revision};

impl Store {
    /// Answers a valid query, and a range with at most `max_bytes` bytes of items.
    pub fn query(&self, query: &Query, max_bytes: usize, keep_going: CancelCheck) -> Answer {
        let answered = match query {
            Query::Get { key } => Ok(self.get(key)),
            Query::Range(request) => {
                self.range(request, max_bytes, keep_going).map(|found| Answer {
                    items: found.items,
                    more: found.more,
                    count: found.count,
                    ..Answer::default()
                })
            }
            Query::Lease { id, keys, after } => self.lease(*id, *keys, after, keep_going),
            Query::Leases { after } => Ok(self.leases_after(*after)),
            Query::Revision => Ok(Answer::default()),
            Query::Transaction(transaction) => self
                .transact_read_only(transaction, keep_going)
                .map(|result| Answer { transaction: Some(result), ..Answer::default() }),
        };
        let answer = answered
            .unwrap_or_else(|refusal| Answer { refused: Some(refusal), ..Answer::default() });
        Answer { revision: self.revision, ..answer }
    }

    fn get(&self, key: &Bytes) -> Answer {
        let items: Vec<_> = self.keys.get(key).map(|item| item.show(true)).into_iter().collect();
        Answer { count: items.len() as u64, items, ..Answer::default() }
    }

    /// Returns a lease, with as many of its keys after `after` as fit one answer.
    fn lease(
        &self,
        id: LeaseId,
        with_keys: bool,
        after: &Bytes,
        keep_going: CancelCheck,
    ) -> Result<Answer, Refusal> {
        let lease = self.leases.get(id).ok_or(Refusal::LeaseNotFound)?;
        let mut status = lease.status(id);
        let (mut more, mut payload) = (false, 0);
        let rest = (Bound::Excluded(&after[..]), Bound::Unbounded);
        let is_attached =
            |key: &&InlineKey| self.is_finished() || self.is_attached(key.as_bytes(), id);
        for key in lease.keys.range(rest).take_while(|_| with_keys).filter(is_attached) {
            let key = key.as_bytes();
            payload += key.len() + ITEM_OVERHEAD_BYTES;
            more = payload > MAX_ANSWER_PAYLOAD_BYTES && !status.keys.is_empty();
            if more {
                break;
            }
            status.keys.push(Bytes::copy_from_slice(key));
        }
        let count = match self.is_finished() {
            true => lease.keys.len(),
            false => lease.keys.iter().take_while(|_| keep_going()).filter(is_attached).count(),
        };
        let (count, leases) = (count as u64, vec![status]);
        Ok(Answer { count, more, leases, ..Answer::default() })
    }

    /// Returns the first key from `start` on that is attached to the lease.
    pub(crate) fn first_leased_key(&self, id: LeaseId, start: &[u8]) -> Option<&[u8]> {
        let keys = self.leases.get(id)?.keys.range((Bound::Included(start), Bound::Unbounded));
        keys.map(|key| key.as_bytes()).find(|key| self.is_finished() || self.is_attached(key, id))
    }

    /// Returns as many leases after `after` as fit one answer.
    fn leases_after(&self, after: LeaseId) -> Answer {
        const MOST: usize = MAX_ANSWER_PAYLOAD_BYTES / ITEM_OVERHEAD_BYTES;
        let mut rest = self.leases.after(after);
        let leases = rest.by_ref().take(MOST).map(|(id, lease)| lease.status(*id)).collect();
        Answer {
            leases,
            more: rest.next().is_some(),
            count: self.leases.count(),
            ..Answer::default()
        }
    }

    /// Returns all changes from this position on, in order.
    pub fn changes(&self, from: Position) -> Result<impl Iterator<Item = Change> + '_, Refusal> {
        Ok(self.versions(from)?.map(LoggedChange::to_change))
    }

    /// Same as [`Store::changes`], as the stored versions with their positions.
    pub fn versions(&self, from: Position) -> Result<impl Iterator<Item = &LoggedChange>, Refusal> {
        Ok(visible_versions(self.history_from(from)?, from))
    }

    pub(super) fn history_from(&self, from: Position) -> Result<&RevisionLog, Refusal> {
        let history = self.history.as_ref().ok_or(Refusal::UnknownVersion)?;
        if from.0 < history.compacted() { Err(Refusal::Compacted) } else { Ok(history) }
    }

    /// Same as [`Store::versions`], even if they are compacted. Refused only once the sweep has
    /// dropped the first of them.
    pub fn versions_left(
        &self,
        from: Position,
    ) -> Result<impl Iterator<Item = &LoggedChange>, Refusal> {
        let history = self.history.as_ref().ok_or(Refusal::UnknownVersion)?;
        let is_left = history.first_change().is_some_and(|first| first <= from);
        match from.0 < history.compacted() && !is_left {
            true => Err(Refusal::Compacted),
            false => Ok(visible_versions(history, from)),
        }
    }

    /// Returns the last revision up to which watches can read all changes. It is the current
    /// revision, unless a deletion is unfinished.
    pub fn watchable_revision(&self) -> Revision {
        let unfinished = self.history.as_ref().and_then(RevisionLog::unfinished);
        unfinished.map_or(self.revision, |revision| Revision(revision.0 - 1))
    }

    /// Returns the key as it was before the change's transaction, if it existed and is still known.
    pub fn previous(&self, change: &Change) -> Option<KeyValue> {
        let before = Revision(change.item.mod_revision.0.checked_sub(1)?);
        self.key_at(&change.item.key, before).map(|item| item.show(true))
    }

    /// Returns all current keys in order.
    #[cfg(test)]
    pub fn items_now(&self) -> impl Iterator<Item = KeyValue> + '_ {
        self.after(None).map(|item| item.show(true))
    }
}

fn visible_versions(history: &RevisionLog, from: Position) -> impl Iterator<Item = &LoggedChange> {
    let is_visible = |at: &Position| history.unfinished().is_none_or(|revision| at.0 < revision);
    history.log_from(from).take_while(move |change| is_visible(&change.at))
}
