//! Two leaders at once.
//!
//! The relay cannot see what a replica believes. It sees two signs that a former leader has not
//! stepped down when a rival takes the lock: it still waits for its renewal, or it still writes.

use std::collections::BTreeSet;

use super::finding;
use crate::search::findings::{Finding, FindingKind, MAX_EXAMINED};
use crate::search::kubernetes::locks::{Lock, locks};
use crate::search::kubernetes::request::{describe, key, object, resource};
use crate::search::record::RunRecord;
use kvraft_chaos::client::{Target, describe as describe_fault};
use kvraft_control::call_record::CallRecord;

/// Time after which a request counts as hanging. A quicker one has merely raced with the rival's.
const HANG_MICROS: u64 = 500_000;

pub fn overlaps(run: &RunRecord, reference: &RunRecord) -> Vec<Finding> {
    let usual = locks(reference);
    let mut findings = Vec::new();
    for lock in locks(run) {
        let Some(usual) = usual.iter().find(|it| it.key == lock.key) else { continue };
        let work = leader_work(reference, usual);
        let takeovers = lock.writes.windows(2).filter(|pair| pair[0].client != pair[1].client);
        for pair in takeovers.take(MAX_EXAMINED) {
            let takeover = Takeover { lock: &lock, former: &pair[0].client, write: pair[1] };
            findings
                .extend(takeover.late_write(run, &work).or_else(|| takeover.hanging_renewal(run)));
        }
    }
    findings
}

/// Returns the resources that only the leader writes without faults, apart from locks.
fn leader_work<'r>(reference: &'r RunRecord, lock: &Lock<'_>) -> BTreeSet<&'r str> {
    let writes = || {
        reference.calls.iter().filter(|it| it.is_write && reference.services.contains(&it.client))
    };
    let shared = writes().filter(|it| it.client != lock.leader || key(it) == lock.key);
    let shared = BTreeSet::from_iter(shared.filter_map(resource));
    writes().filter_map(resource).filter(|resource| !shared.contains(resource)).collect()
}

struct Takeover<'a> {
    lock: &'a Lock<'a>,
    former: &'a str,
    /// The new leader's first write of the lock.
    write: &'a CallRecord,
}

impl Takeover<'_> {
    fn finding(&self, sign: &str) -> Finding {
        let CallRecord { client, ended_micros, .. } = self.write;
        let text = format!(
            "two leaders at once: {client} took over the lock {} while {} {sign}",
            object(self.write),
            self.former
        );
        finding(FindingKind::TwoHolders, text, *ended_micros)
    }

    /// A correct leader may step down and leave its request open, so this is not suspicious.
    fn hanging_renewal(&self, run: &RunRecord) -> Option<Finding> {
        let is_pending = |call: &CallRecord| {
            call.client == self.former
                && key(call) == self.lock.key
                && (call.began_micros + HANG_MICROS..call.ended_micros)
                    .contains(&self.write.ended_micros)
        };
        run.calls.iter().any(is_pending).then(|| self.finding("still waited for its renewal"))
    }

    fn late_write(&self, run: &RunRecord, work: &BTreeSet<&str>) -> Option<Finding> {
        // A slow link can deliver a write long after its sender has stepped down.
        let mut faults = run.faults.iter().filter_map(|fault| fault.of_client.as_ref());
        let holds_bytes = faults
            .any(|it| it.client == self.former && describe_fault(it.kind).target == Target::Bytes);
        if holds_bytes || run.faults.iter().any(|fault| fault.is_half_open()) {
            return None;
        }
        let since = self.write.ended_micros;
        let own_writes = self.lock.writes.iter().filter(|it| it.client == self.former);
        let until = own_writes.map(|it| it.began_micros).find(|it| *it > since).unwrap_or(u64::MAX);
        let write = run.calls.iter().find(|call| {
            call.client == self.former
                && call.is_write
                && !call.is_lost
                && resource(call).is_some_and(|it| work.contains(it))
                && (since..until).contains(&call.began_micros)
        })?;
        let sign = format!("went on to {}", describe(write));
        Some(Finding { suspicious: true, ..self.finding(&sign) })
    }
}
