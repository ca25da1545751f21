//! Throughput of the whole cluster over time.

use serde::{Deserialize, Serialize};

use super::client::{SHORT_TIMEOUT, SupervisorClient};
use super::convert::ControlError;
use super::payload;

/// Sample of the cluster's throughput. Rates are per second, and `None` if no node reported.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Throughput {
    /// Unix time of the sample.
    pub at_millis: u64,
    pub reads: Option<f64>,
    pub writes: Option<f64>,
    /// Requests that were refused or whose outcome is unknown.
    pub failed: Option<f64>,
    /// Mean time from proposing a write to applying it. `None` if there were no writes.
    pub commit_millis: Option<f64>,
}

impl SupervisorClient {
    /// Returns the samples after `after_millis` (Unix time). The supervisor keeps two minutes of
    /// them.
    pub async fn throughput(&self, after_millis: u64) -> Result<Vec<Throughput>, ControlError> {
        let mut request = self.supervisor().throughput_request();
        request.get().set_after_millis(after_millis);
        let response = self.call(SHORT_TIMEOUT, request.send().promise).await?;
        let answer = response.get().map_err(ControlError::malformed("throughput"))?;
        Ok(payload::throughput::read(answer)?)
    }
}
