//! Transactions.

use std::ops::Range;

use bytes::Bytes;

use super::keys::{KEYS, KeySpace};
use super::{pick, reads};
use crate::messages::ELLIPSIS;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_types::Random;
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::request_op::Request;

const MAX_DEPTH: u32 = 2;

fn step(request: Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

/// Returns a transaction as Kubernetes sends it: it writes if its keys are as the client has seen
/// them last, and reads them otherwise.
pub fn guarded(
    random: &mut Random,
    keys: &mut KeySpace,
    first: usize,
    lease: i64,
) -> pb::TxnRequest {
    let mut txn = pb::TxnRequest::default();
    for index in (first..KEYS).take(pick(random, &[1, 1, 3])) {
        let write = match keys.known(index).is_some() && random.chance(0.3) {
            true => Request::RequestDeleteRange(keys.delete(random, index..index + 1)),
            false => Request::RequestPut(keys.put(random, index, lease)),
        };
        add_guarded(&mut txn, keys, index, write);
    }
    txn
}

/// Returns a transaction that acquires the lock with a lease, or releases it for its last known
/// holder. The lock is the first key.
pub fn lock(random: &mut Random, keys: &mut KeySpace, lease: i64) -> pb::TxnRequest {
    let mut txn = pb::TxnRequest::default();
    if keys.known(0).is_some() && random.chance(0.4) {
        add_guarded(&mut txn, keys, 0, Request::RequestDeleteRange(keys.delete(random, 0..1)));
    } else {
        let put = Request::RequestPut(keys.put(random, 0, lease));
        add_guarded(&mut txn, keys, 0, put);
        txn.compare[0].target_union = Some(TargetUnion::ModRevision(0));
    }
    txn
}

/// Returns a guarded put that keeps a part of its key, unless the key was absent.
pub fn partial_put(
    random: &mut Random,
    keys: &mut KeySpace,
    index: usize,
    lease: i64,
) -> Option<pb::TxnRequest> {
    keys.known(index)?;
    let put = keys.partial_put(random, index, lease);
    let mut txn = pb::TxnRequest::default();
    add_guarded(&mut txn, keys, index, Request::RequestPut(put));
    Some(txn)
}

fn add_guarded(txn: &mut pb::TxnRequest, keys: &KeySpace, index: usize, write: Request) {
    let key = keys.key(index);
    let expected = keys.known(index).map_or(0, |it| it.modified);
    txn.compare.push(pb::Compare {
        key: key.clone(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(expected)),
        ..Default::default()
    });
    txn.success.push(step(write));
    txn.failure.push(step(Request::RequestRange(pb::RangeRequest { key, ..Default::default() })));
}

/// Returns a transaction that puts `count` keys into a directory.
pub fn puts(keys: &mut KeySpace, directory: &str, count: usize) -> pb::TxnRequest {
    let put = |number| {
        let key = format!("{directory}/{number}").into();
        let value = keys.value_of_length(0);
        step(Request::RequestPut(pb::PutRequest { key, value, ..Default::default() }))
    };
    pb::TxnRequest { success: (0..count).map(put).collect(), ..Default::default() }
}

/// Returns a transaction with any conditions, steps and nested transactions.
pub fn any(random: &mut Random, keys: &mut KeySpace, lease: i64) -> pb::TxnRequest {
    let only_reads = random.chance(0.25);
    // etcd's members diverge if a transaction writes and reads a compacted revision.
    let revision = if only_reads && random.chance(0.4) { keys.any_revision(random) } else { 0 };
    let serializable = random.chance(0.15);
    let writable = if only_reads { 0..0 } else { random.below(4) as usize..KEYS };
    Builder { random, keys, lease, revision, serializable }.transaction(writable, 0)
}

/// Builds one transaction with all that it contains.
struct Builder<'a> {
    random: &'a mut Random,
    keys: &'a mut KeySpace,
    lease: i64,
    /// Past revision of some reads, or 0.
    revision: i64,
    serializable: bool,
}

impl Builder<'_> {
    fn transaction(&mut self, writable: Range<usize>, depth: u32) -> pb::TxnRequest {
        let conditions = pick(self.random, &[0, 1, 1, 1, 2]);
        let has_failure = self.random.chance(0.8);
        pb::TxnRequest {
            compare: (0..conditions).map(|_| self.condition()).collect(),
            success: self.branch(writable.clone(), depth),
            failure: if has_failure { self.branch(writable, depth) } else { Vec::new() },
        }
    }

    fn branch(&mut self, mut writable: Range<usize>, depth: u32) -> Vec<pb::RequestOp> {
        if depth == MAX_DEPTH || self.random.chance(0.7) {
            return self.steps(&mut writable, true);
        }
        let has_own_puts = self.random.chance(0.6);
        let mut steps = self.steps(&mut writable, has_own_puts);
        let nested = if !has_own_puts {
            self.transaction(writable, depth + 1)
        } else if self.random.chance(0.6) {
            self.transaction(0..0, depth + 1)
        } else {
            pb::TxnRequest { success: self.steps(&mut writable, true), ..Default::default() }
        };
        let place = pick(self.random, &[0, steps.len(), steps.len()]);
        steps.insert(place, step(Request::RequestTxn(nested)));
        steps
    }

    /// Takes the keys that it writes out of `writable`, because a branch may write each only once.
    fn steps(&mut self, writable: &mut Range<usize>, may_put: bool) -> Vec<pb::RequestOp> {
        (0..=self.random.below(3)).map(|_| step(self.step(writable, may_put))).collect()
    }

    fn step(&mut self, writable: &mut Range<usize>, may_put: bool) -> Request {
        let Builder { random, keys, .. } = self;
        if may_put
            && random.chance(0.5)
            && let Some(index) =
                if random.chance(0.5) { writable.next() } else { writable.next_back() }
        {
            return Request::RequestPut(keys.put(random, index, self.lease));
        }
        let count = writable.len().min(pick(random, &[1, 1, 3]));
        if count > 0 && random.chance(0.3) {
            let first = writable.start;
            writable.start += count;
            return Request::RequestDeleteRange(keys.delete(random, first..first + count));
        }
        Request::RequestRange(pb::RangeRequest {
            revision: pick(random, &[0, self.revision]),
            serializable: self.serializable,
            ..reads::draw(random, keys)
        })
    }

    fn condition(&mut self) -> pb::Compare {
        use CompareResult::{Equal, Greater, Less, NotEqual};
        let Builder { random, keys, .. } = self;
        let index = random.below(KEYS as u64) as usize;
        let known = keys.known(index).cloned().unwrap_or_default();
        let offset = pick(random, &[0, 0, 0, -1, 1]);
        let near = |number: i64| number.saturating_add(offset);
        let (target, operand) = match random.below(5) {
            0 => (CompareTarget::Version, TargetUnion::Version(near(known.version))),
            1 => (CompareTarget::Create, TargetUnion::CreateRevision(near(known.created))),
            2 => (CompareTarget::Mod, TargetUnion::ModRevision(near(known.modified))),
            3 => (CompareTarget::Lease, TargetUnion::Lease(known.lease.0.cast_signed())),
            _ => {
                // The store has never seen the history's short form of a long value.
                let beginning = known.value.split(ELLIPSIS).next().unwrap_or_default();
                (CompareTarget::Value, TargetUnion::Value(beginning.to_owned().into()))
            }
        };
        let is_range = random.chance(0.25);
        pb::Compare {
            key: keys.key(index),
            range_end: if is_range { keys.key(KEYS.min(index + 3)) } else { Bytes::new() },
            result: pick(random, &[Equal, Equal, NotEqual, Less, Greater]).into(),
            target: target.into(),
            target_union: Some(operand),
        }
    }
}
