//! Calls at the limits of a node: who waits, and which refusal the others get.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tonic::{Code, Status};

use crate::admission::{CallPermit, permit_within};
use crate::method_kind::MethodKind;
use crate::status;
use kvraft_net::memory_budget::MemoryBudget;

const MIB: usize = 1 << 20;

/// Runs nine transactions, whose requests take all the room for large work, until each has room
/// for its response. Returns their results.
async fn beside_large_requests(
    respond: impl AsyncFn(&CallPermit) -> Result<(), Status>,
) -> Vec<Result<(), Status>> {
    let budget = MemoryBudget::new(16 * MIB);
    let permits = [0; 9].map(|_| permit_within(&budget, "Txn"));
    permits.iter().for_each(|permit| permit.hold(MIB).unwrap());
    let began = tokio::time::Instant::now();
    let call = async |permit: Arc<CallPermit>| respond(&permit).await;
    let results = join_all(permits.map(call)).await;
    assert_eq!(began.elapsed(), Duration::ZERO, "the paused clock moves only if all calls wait");
    assert_eq!(budget.used(), 0);
    results
}

#[tokio::test(start_paused = true)]
async fn large_reads_and_writes_do_not_block_each_other() {
    for bytes in [MIB, 2 * MIB, 3 * MIB] {
        let read =
            async |permit: &CallPermit| permit.read_with_room(|()| bytes, async || Ok(())).await;
        let write = async |permit: &CallPermit| permit.expect_result(bytes).await;
        for results in [beside_large_requests(read).await, beside_large_requests(write).await] {
            let served = results.iter().filter(|result| result.is_ok()).count();
            // A call is refused if too many wait, but not one whose response fits into its room.
            assert!(served == results.len() || bytes > MIB && served > 3, "{bytes}: {results:?}");
        }
    }
}

#[test]
fn a_refusal_is_unavailable_for_the_calls_that_clients_repeat() {
    let code = |method: &str, error| MethodKind::of(&format!("/{method}")).with_own_refusal(error);
    for method in ["Authenticate", "LeaseGrant", "LeaseRevoke", "Range", "Watch", "Observe"] {
        let refusal = code(method, status::too_many_requests());
        assert_eq!(refusal.message(), status::retry_later().message(), "{method}");
        assert_eq!(refusal.code(), Code::Unavailable, "{method}");
    }
    assert_eq!(code("Put", status::too_many_requests()).code(), Code::Unknown);

    let over_rate = || Status::resource_exhausted(status::too_many_requests().message());
    for method in ["Watch", "LeaseKeepAlive", "Observe"] {
        assert_eq!(code(method, over_rate()).code(), Code::Unavailable, "{method}");
    }
    assert_eq!(code("Range", over_rate()).code(), Code::ResourceExhausted);
}
