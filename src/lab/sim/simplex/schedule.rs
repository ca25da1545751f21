//! The liars of a run, and the changes that make a schedule fit a Byzantine cluster.

use std::collections::{BTreeMap, BTreeSet};

use crate::Schedule;
use crate::schedule::{FaultTrigger, OperatorRequest, SimFault};
use kvraft_core_api::{FaultModel, Lie};
use kvraft_types::limits::Limits;
use kvraft_types::{NodeId, Random};

/// Size of a log segment. A node drops a block that does not fit, and certificates make blocks
/// larger than Raft's messages.
const SEGMENT_BYTES: u64 = 128 << 10;

/// Returns as many liars as the cluster tolerates, or for one seed in ten, none. A node that loses
/// the end of its log takes the place of one.
pub(super) fn liars(schedule: &Schedule) -> BTreeMap<NodeId, BTreeSet<Lie>> {
    let random = &mut Random::from_seed(schedule.seed ^ 0x11a2_5000_0000_0000);
    let tolerated = FaultModel::Byzantine.tolerated(schedule.nodes as usize);
    let loses_end =
        schedule.faults.iter().any(|fault| matches!(fault.what, SimFault::LoseEnd { .. }));
    let count = if random.chance(0.1) { 0 } else { tolerated.saturating_sub(loses_end.into()) };
    let mut liars = BTreeMap::new();
    while liars.len() < count {
        let mut lies = Lie::draw(random);
        lies.extend(random.chance(0.5).then_some(Lie::DeceiveClients));
        liars.insert(NodeId(1 + random.below(schedule.nodes)), lies);
    }
    liars
}

/// Removes what a [Byzantine cluster](kvraft_replica::byzantine) does not survive or have.
/// Requests that it refuses stay, so that the refusals are tested.
pub(crate) fn adapt(schedule: &mut Schedule) {
    schedule.spares = 0;
    (schedule.setting.lease, schedule.setting.old_programs) = (false, false);
    schedule.setting.segment_bytes = SEGMENT_BYTES;
    let server = &mut schedule.setting.server;
    server.max_txn_ops = server.max_txn_ops.min(Limits::DEFAULT.max_txn_ops);
    server.max_request_bytes = server.max_request_bytes.min(Limits::DEFAULT.max_request_bytes);
    schedule.clients.iter_mut().for_each(|client| client.session = true);
    schedule.faults.retain(|fault| {
        let is_supported = match fault.what {
            SimFault::Wipe { .. } | SimFault::Upgrade { .. } => false,
            SimFault::Operator(request) => {
                matches!(
                    request,
                    OperatorRequest::Transfer { .. } | OperatorRequest::Snapshot { .. }
                )
            }
            _ => true,
        };
        is_supported && matches!(fault.when, FaultTrigger::At(_))
    });
}
