//! The check that a run's own faults have ended, and the faults of others that have not.

use super::check::{TrialCheck, Unmet};
use super::history_handle::HistoryHandle;
use super::nemesis::InjectedFault;
use kvraft_chaos::Fault;
use kvraft_config::Address;
use kvraft_control::{ControlError, SupervisorClient, requests};

/// Returns the check, and the faults that are still active, so that the report shows them.
/// `healed` is the result of ending the run's own faults.
pub(crate) async fn check_healing(
    healed: Result<(), ControlError>,
    supervisor: &Address,
    clock: &HistoryHandle,
) -> (TrialCheck, Vec<InjectedFault>) {
    let others = async {
        healed?;
        requests::faults(&SupervisorClient::connect(supervisor).await?).await
    };
    let others = others.await;
    let records = others.iter().flatten().map(|fault| record(fault, clock)).collect();
    let healed = others.map(|others| match &others[..] {
        [] => "all faults have ended".to_owned(),
        others => {
            let names: Vec<_> = others.iter().map(ToString::to_string).collect();
            format!("the faults of this run have ended; still active: {}", names.join("; "))
        }
    });
    (TrialCheck::new("healing", healed.map_err(Unmet::from)), records)
}

fn record(fault: &Fault, clock: &HistoryHandle) -> InjectedFault {
    let millis = fault.since_millis.saturating_sub(clock.began_unix_millis());
    let kinds = fault.wish.kinds();
    InjectedFault {
        kind: kinds.iter().map(|kind| kind.name()).collect::<Vec<_>>().join(", "),
        kinds,
        what: fault.to_string(),
        id: Some(fault.id),
        begun: millis * 1_000_000,
        ended: clock.now(),
        refused: None,
    }
}
