//! Result of a trial, as reported to the supervisor of the tested cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::client::{SHORT_TIMEOUT, SupervisorClient, refused};
use super::convert::ControlError;
use super::payload;

/// Result of a trial.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VerdictReport {
    /// `valid`, `violation` or `unknown`.
    pub verdict: String,
    pub seed: u64,
    pub operations: u64,
    /// Number of keys, locks and so on that violated each guarantee, by guarantee.
    #[serde(default)]
    pub violations: BTreeMap<String, u64>,
}

impl SupervisorClient {
    /// Reports the result of a trial of the supervisor's cluster.
    pub async fn judged(&self, report: &VerdictReport) -> Result<(), ControlError> {
        let mut request = self.supervisor().judged_request();
        payload::verdict::write(report, request.get());
        let response = self.call(SHORT_TIMEOUT, request.send().promise).await?;
        refused(response.get().map_err(ControlError::malformed("judged"))?.get_refused())
    }
}
