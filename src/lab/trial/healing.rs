//! The check that a run's own faults have ended.

use super::check::{TrialCheck, Unmet};
use kvraft_config::Address;
use kvraft_control::{ControlError, SupervisorClient};

/// `healed` is the result of ending the run's own faults.
pub(crate) async fn check_healing(
    healed: Result<(), ControlError>,
    supervisor: &Address,
) -> TrialCheck {
    let others = async {
        healed?;
        SupervisorClient::connect(supervisor).await?.faults().await
    };
    let healed = others.await.map(|others| match &others[..] {
        [] => "all faults have ended".to_owned(),
        others => {
            let names: Vec<_> = others.iter().map(ToString::to_string).collect();
            format!("the faults of this run have ended; still active: {}", names.join("; "))
        }
    });
    // A user may have kept an added voter from leaving. `recovery` tells if the store is to blame.
    TrialCheck::new("healing", healed.map_err(|error| Unmet::Unseen(error.to_string())))
}
