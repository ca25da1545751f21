//! Operations on leases and on the keys attached to them.
//!
//! The clients share the lease of a group. Any of them may keep it alive, attach keys to it, swap
//! attached values or read them. A lease gets some keep-alives and is then revoked or left to end
//! by itself. When a client learns that the lease is gone, another one is requested. Now and then,
//! a key is written without the lease, and stays.

use bytes::Bytes;

use super::keys::{KeyPool, LiveLease, random_ttl};
use crate::planned_operation::PlannedOperation;
use crate::workload::WorkloadKind;
use kvraft_checker::history::Call;
use kvraft_types::Random;

/// Upper limit for the keep-alives of a lease.
const MAX_RENEWALS: u64 = 20;

pub(super) fn next_operation(
    keys: &mut KeyPool,
    random: &mut Random,
    fresh: Bytes,
) -> PlannedOperation {
    let new = keys.next_lease_id();
    let slot = keys.draw(WorkloadKind::Lease, random);
    let index = random.below(slot.keys.len() as u64) as usize;
    let one = |call| PlannedOperation::of(WorkloadKind::Lease, &slot.keys[index], call);
    let all = |id, call| PlannedOperation {
        kind: WorkloadKind::Lease,
        keys: slot.keys.clone(),
        lease: Some(id),
        call,
    };
    let Some(live_lease) = &mut slot.live_lease else {
        let renewals = random.below(MAX_RENEWALS);
        let revoked = random.chance(0.4);
        slot.live_lease = Some(LiveLease { id: new, renewals, revoked });
        return all(new, Call::Grant(random_ttl(random)));
    };
    let id = live_lease.id;
    match random.below(100) {
        // The lease is left to end, and the clients read whether its keys disappear.
        0..25 if live_lease.renewals == 0 && !live_lease.revoked => one(Call::Read),
        0..25 if live_lease.renewals == 0 => all(id, Call::Revoke),
        0..25 => {
            live_lease.renewals -= 1;
            all(id, Call::KeepAlive)
        }
        25..45 => one(Call::Write(fresh)).with_lease(id),
        45..58 => {
            let call = Call::Cas { old: slot.last_known[index].clone(), new: Some(fresh) };
            one(call).with_lease(id)
        }
        58..61 => one(Call::Write(fresh)),
        61..64 => one(Call::Delete),
        _ => one(Call::Read),
    }
}
