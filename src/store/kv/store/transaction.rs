//! Execution of transactions: decide, check, run.
//!
//! 1. *Decide.* All comparisons, including those of nested transactions, are made on the keys as
//!    they are before anything runs. This leaves a tree of operations without conditions.
//! 2. *Check.* Most refusals are found here: a revision that cannot be read, a lease that does not
//!    exist, a value to keep that does not exist. As in etcd, the check looks at the keys as they
//!    were. [Validation](crate::limits) has ensured that no operation removes what another one
//!    needs.
//! 3. *Run.* Each operation sees the effects of those before it. All changes have the same
//!    revision, and are numbered within it.
//!
//! Two refusals are only found while the operations run: the results are too large together, or the
//! reads and deletions visit too many keys. The store is then replaced with a clone from before,
//! which costs O(1). Keys that the comparisons visit count as well, but are known before anything
//! runs.

use std::cell::Cell;

use super::key_version::KeyVersion;
use super::{ChangeCounter, RevisionLog, Store};
use crate::limits::{
    ITEM_OVERHEAD_BYTES, MAX_REQUEST_BYTES, MAX_RESULT_PAYLOAD_BYTES, MAX_TRANSACTION_OPS,
    MAX_TRANSACTION_VISITS, MAX_WALKED_KEYS, RESPONSE_OVERHEAD_BYTES,
};
use crate::{
    CancelCheck, Compare, CompareResult, CompareTarget, DeleteRangeRequest, PutRequest,
    RangeRequest, Refusal, RequestOp, ResponseOp, Transaction, TransactionResult,
};
use kvraft_types::LeaseId;

/// Transaction whose branches have been chosen.
struct TransactionPlan {
    succeeded: bool,
    steps: Vec<TransactionStep>,
}

enum TransactionStep {
    Range(RangeRequest),
    Put(PutRequest),
    DeleteRange(DeleteRangeRequest),
    Transaction(TransactionPlan),
}

/// State of a running transaction.
struct Execution<'a> {
    changes: ChangeCounter,
    /// Bytes of the results so far.
    payload: usize,
    /// Bytes of the largest item among them that only a raised limit on requests allows.
    oversized: usize,
    visits: VisitBudget<'a>,
}

/// Number of keys that a transaction may still visit. It is reduced after each walk, so a walk that
/// exceeds it is the last one.
struct VisitBudget<'a> {
    left: u64,
    /// True if only keys that are walked over count.
    only_walked: bool,
    keep_going: CancelCheck<'a>,
}

impl VisitBudget<'_> {
    /// Returns the callback for one walk. It stops a walk that exceeds the number left, because the
    /// transaction will be refused anyway.
    fn for_one_walk(&self) -> impl Fn() -> bool + '_ {
        let left = Cell::new(if self.only_walked { self.left.saturating_add(1) } else { u64::MAX });
        move || {
            let may_go_on = left.get() > 0 && (self.keep_going)();
            left.set(left.get().saturating_sub(1));
            may_go_on
        }
    }

    /// Accounts for `visited` keys, of which `walked` were walked over.
    fn spend(&mut self, visited: u64, walked: u64) -> Result<(), Refusal> {
        let spent = if self.only_walked { walked } else { visited };
        self.left = self.left.checked_sub(spent).ok_or(Refusal::TooMuchToVisit)?;
        Ok(())
    }
}

impl Store {
    /// Runs a valid transaction completely or not at all. For a log entry, `keep_going` must always
    /// return true, or replicas diverge.
    pub fn transact(
        &mut self,
        transaction: Transaction,
        keep_going: CancelCheck,
    ) -> Result<TransactionResult, Refusal> {
        let is_bounded = self.history.as_ref().is_some_and(RevisionLog::is_bounded);
        let visits = match is_bounded {
            true => VisitBudget { left: MAX_WALKED_KEYS, only_walked: true, keep_going },
            false => self.visits(keep_going),
        };
        self.transact_within(transaction, visits)
    }

    /// Returns the limit for read-only transactions, and for all transactions until entries are
    /// bounded.
    fn visits<'a>(&self, keep_going: CancelCheck<'a>) -> VisitBudget<'a> {
        let past = self.history.as_ref().map_or(0, |history| history.counts().1);
        let left = MAX_TRANSACTION_VISITS + self.keys.count() as u64 + past;
        VisitBudget { left, only_walked: false, keep_going }
    }

    fn transact_within(
        &mut self,
        transaction: Transaction,
        mut visits: VisitBudget,
    ) -> Result<TransactionResult, Refusal> {
        let plan = self.decide(transaction, &mut visits)?;
        self.check_puts(&plan)?;
        self.check_ranges(&plan)?;
        let before = plan.may_be_refused().then(|| self.clone());
        let mut run =
            Execution { changes: ChangeCounter::default(), payload: 0, oversized: 0, visits };
        let result = self.run(plan, &mut run);
        if let (Err(_), Some(before)) = (&result, before) {
            *self = before;
        }
        result
    }

    /// Runs a valid transaction that only reads.
    pub fn transact_read_only(
        &self,
        transaction: &Transaction,
        keep_going: CancelCheck,
    ) -> Result<TransactionResult, Refusal> {
        if !transaction.only_reads() {
            return Err(Refusal::Malformed);
        }
        // Counting takes no walk, and no other replica has to reach the same verdict.
        let visits = VisitBudget { only_walked: true, ..self.visits(keep_going) };
        // The clone costs O(1) and is dropped unchanged.
        self.clone().transact_within(transaction.clone(), visits)
    }

    fn decide(
        &self,
        transaction: Transaction,
        visits: &mut VisitBudget,
    ) -> Result<TransactionPlan, Refusal> {
        let Transaction { compare, success, failure } = transaction;
        let mut succeeded = true;
        for compare in &compare {
            succeeded = self.holds(compare, visits)?;
            if !succeeded {
                break;
            }
        }
        let chosen = if succeeded { success } else { failure };
        let mut steps = Vec::with_capacity(chosen.len());
        for operation in chosen {
            steps.push(match operation {
                RequestOp::Range(range) => TransactionStep::Range(range),
                RequestOp::Put(put) => TransactionStep::Put(put),
                RequestOp::DeleteRange(delete) => TransactionStep::DeleteRange(delete),
                RequestOp::Transaction(inner) => {
                    TransactionStep::Transaction(self.decide(inner, visits)?)
                }
            });
        }
        Ok(TransactionPlan { succeeded, steps })
    }

    fn holds(&self, compare: &Compare, visits: &mut VisitBudget) -> Result<bool, Refusal> {
        let (holds, visited, walked) = {
            let keep_going = visits.for_one_walk();
            let mut items = self.items(&compare.start, &compare.end, None, &keep_going);
            let holds = match items.next() {
                None => compare.holds_for_missing_key(),
                Some(first) => {
                    compare.holds_for(first) && items.all(|item| compare.holds_for(item))
                }
            };
            (holds, items.visited, items.walked)
        };
        visits.spend(visited, walked)?;
        Ok(holds)
    }

    /// Checks all puts before any range, as etcd does: the order decides which refusal the client
    /// gets.
    fn check_puts(&self, plan: &TransactionPlan) -> Result<(), Refusal> {
        plan.steps.iter().try_for_each(|step| match step {
            TransactionStep::Put(put) => self.check_put(put),
            TransactionStep::Range(_) | TransactionStep::DeleteRange(_) => Ok(()),
            TransactionStep::Transaction(inner) => self.check_puts(inner),
        })
    }

    fn check_ranges(&self, plan: &TransactionPlan) -> Result<(), Refusal> {
        plan.steps.iter().try_for_each(|step| match step {
            TransactionStep::Range(range) => self.check_revision(range.revision),
            TransactionStep::Put(_) | TransactionStep::DeleteRange(_) => Ok(()),
            TransactionStep::Transaction(inner) => self.check_ranges(inner),
        })
    }

    fn check_put(&self, put: &PutRequest) -> Result<(), Refusal> {
        if (put.ignore_value || put.ignore_lease) && self.keys.get(&put.key).is_none() {
            return Err(Refusal::KeyNotFound);
        }
        if put.lease.0 != 0 && self.leases.get(put.lease).is_none() {
            return Err(Refusal::LeaseNotFound);
        }
        Ok(())
    }

    fn run(
        &mut self,
        plan: TransactionPlan,
        run: &mut Execution,
    ) -> Result<TransactionResult, Refusal> {
        let mut responses = Vec::with_capacity(plan.steps.len());
        for step in plan.steps {
            run.add_payload(RESPONSE_OVERHEAD_BYTES)?;
            responses.push(match step {
                TransactionStep::Range(range) => self.run_range(&range, run)?,
                TransactionStep::Put(put) => self.run_put(put, run)?,
                TransactionStep::DeleteRange(delete) => self.run_delete(&delete, run)?,
                TransactionStep::Transaction(inner) => {
                    ResponseOp::Transaction(self.run(inner, run)?)
                }
            });
        }
        Ok(TransactionResult { succeeded: plan.succeeded, responses })
    }

    fn run_range(&self, range: &RangeRequest, run: &mut Execution) -> Result<ResponseOp, Refusal> {
        let found = {
            let keep_going = run.visits.for_one_walk();
            self.range(range, MAX_RESULT_PAYLOAD_BYTES, &keep_going)?
        };
        run.visits.spend(found.visited, found.walked)?;
        if found.cut {
            return Err(Refusal::ResultTooLarge);
        }
        found.items.iter().for_each(|item| run.note_item(item.key.len() + item.value.len()));
        run.add_payload(found.payload)?;
        let (items, more, count) = (found.items, found.more, found.count);
        Ok(ResponseOp::Range { items, more, count })
    }

    fn run_put(&mut self, put: PutRequest, run: &mut Execution) -> Result<ResponseOp, Refusal> {
        let before = self.keys.get(&put.key);
        let kept = before.filter(|_| put.ignore_value).map(|item| item.show(true).value);
        let lease = before.filter(|_| put.ignore_lease).map_or(put.lease, KeyVersion::lease);
        let prev = before.filter(|_| put.prev_kv);
        prev.map_or(Ok(()), |item| run.add_item(item))?;
        let prev = prev.map(|item| item.show(true));
        self.set(&mut run.changes, put.key, kept.unwrap_or(put.value), lease);
        Ok(ResponseOp::Put { prev })
    }

    fn run_delete(
        &mut self,
        delete: &DeleteRangeRequest,
        run: &mut Execution,
    ) -> Result<ResponseOp, Refusal> {
        let items = self.items(&delete.start, &delete.end, None, run.visits.keep_going);
        run.visits.spend(items.left() as u64, 0)?;
        let mut prev = Vec::new();
        for item in items.take_while(|_| delete.prev_kv) {
            run.add_item(item)?;
            prev.push(item.show(true));
        }
        let deleted = self.delete_range(&mut run.changes, &delete.start, &delete.end);
        Ok(ResponseOp::DeleteRange { deleted, prev })
    }
}

impl Execution<'_> {
    fn add_payload(&mut self, bytes: usize) -> Result<(), Refusal> {
        self.payload += bytes;
        let fits = self.payload <= MAX_RESULT_PAYLOAD_BYTES + self.oversized;
        if fits { Ok(()) } else { Err(Refusal::ResultTooLarge) }
    }

    fn add_item(&mut self, item: &KeyVersion) -> Result<(), Refusal> {
        self.note_item(item.bytes() as usize);
        self.add_payload(item.bytes() as usize + ITEM_OVERHEAD_BYTES)
    }

    /// Makes room for the largest item, so that any stored value can be returned.
    fn note_item(&mut self, bytes: usize) {
        if bytes > MAX_REQUEST_BYTES {
            self.oversized = self.oversized.max(bytes);
        }
    }
}

impl TransactionPlan {
    /// True if the transaction may be refused while it runs. A single put, or some puts that
    /// return no stored data, cannot: their results stay below the limit, and they visit no key but
    /// their own.
    fn may_be_refused(&self) -> bool {
        match &self.steps[..] {
            [TransactionStep::Put(_)] => false,
            steps if steps.len() > MAX_TRANSACTION_OPS => true,
            steps => {
                steps.iter().any(|step| !matches!(step, TransactionStep::Put(put) if !put.prev_kv))
            }
        }
    }
}

impl Compare {
    fn holds_for(&self, item: &KeyVersion) -> bool {
        let kv = item.fields();
        self.result.accepts(match &self.target {
            CompareTarget::Version(version) => kv.version.cmp(version),
            CompareTarget::CreateRevision(revision) => kv.create_revision.cmp(revision),
            CompareTarget::ModRevision(revision) => kv.mod_revision.cmp(revision),
            CompareTarget::Value(value) => kv.value.cmp(value),
            CompareTarget::Lease(lease) => signed(kv.lease).cmp(&signed(*lease)),
        })
    }

    fn holds_for_missing_key(&self) -> bool {
        self.result.accepts(match &self.target {
            CompareTarget::Version(number) => 0.cmp(number),
            CompareTarget::CreateRevision(revision) | CompareTarget::ModRevision(revision) => {
                0.cmp(&revision.0)
            }
            CompareTarget::Lease(lease) => 0.cmp(&signed(*lease)),
            CompareTarget::Value(_) => return false,
        })
    }
}

/// Converts an id to etcd's signed form, in which ids are compared.
fn signed(lease: LeaseId) -> i64 {
    lease.0 as i64
}

impl CompareResult {
    fn accepts(self, order: std::cmp::Ordering) -> bool {
        match self {
            CompareResult::Equal => order.is_eq(),
            CompareResult::Greater => order.is_gt(),
            CompareResult::Less => order.is_lt(),
            CompareResult::NotEqual => order.is_ne(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Operation, SortTarget};
    use kvraft_types::Revision;

    /// A refused transaction must not block other requests longer than its limit allows.
    #[test]
    fn a_scan_stops_at_the_visit_limit() {
        const LEFT: u64 = 100;
        let mut store = Store::default();
        store.keep_history();
        store.bound_entries();
        for number in 0..1000 {
            let key = format!("{number:04}").into();
            store.operate(Operation::Put { key, value: "x".into() });
        }
        let by_value = RangeRequest { sort_target: SortTarget::Value, ..RangeRequest::default() };
        let then = RangeRequest { revision: Revision(500), ..RangeRequest::default() };
        let (start, end) = Default::default();
        let (result, target) = (CompareResult::Greater, CompareTarget::Version(0));
        let compare = vec![Compare { start, end, result, target }];
        let range = |range| Transaction {
            success: vec![RequestOp::Range(range)],
            ..Transaction::default()
        };
        for transaction in
            [range(by_value), range(then), Transaction { compare, ..Transaction::default() }]
        {
            for (left, refusal) in [(LEFT, Some(Refusal::TooMuchToVisit)), (1000, None)] {
                let looks = Cell::new(0);
                let keep_going = || {
                    looks.set(looks.get() + 1);
                    true
                };
                let visits = VisitBudget { left, only_walked: true, keep_going: &keep_going };
                let done = store.transact_within(transaction.clone(), visits);
                assert_eq!(done.err(), refusal, "{transaction:?}");
                assert!(looks.get() <= left + 1, "{} keys: {transaction:?}", looks.get());
            }
        }
    }
}
