//! Faults in a test's cluster.

use std::time::Duration;

use super::{Cluster, TestError};
use kvraft_chaos::{Fault, FaultId, FaultSpec, Injection};
use kvraft_control::{HealResult, InjectionResult};
use kvraft_supervisor::launch;

/// Owner of the faults that a test injects.
pub(super) const OWNER: &str = "a test";

impl Cluster {
    /// Starts a fault that lasts until it is healed.
    pub fn inject(&self, spec: FaultSpec) -> Result<InjectionResult, TestError> {
        self.inject_as(Injection::new(spec, OWNER))
    }

    /// Starts a fault that ends by itself after `duration`.
    pub fn inject_for(
        &self,
        spec: FaultSpec,
        duration: Duration,
    ) -> Result<InjectionResult, TestError> {
        let mut injection = Injection::new(spec, OWNER);
        injection.duration_millis = Some(duration.as_millis() as u64);
        self.inject_as(injection)
    }

    /// Starts a fault. If it names the leader during an election, waits for the new one.
    pub fn inject_as(&self, injection: Injection) -> Result<InjectionResult, TestError> {
        self.block_on(async {
            let supervisor = self.supervisor().await?;
            Ok(launch::with_leader(&supervisor, || supervisor.inject(&injection, true)).await?)
        })
    }

    /// Ends the given faults, or all faults if the list is empty.
    pub fn heal(&self, faults: &[FaultId]) -> Result<HealResult, TestError> {
        self.block_on(async { Ok(self.supervisor().await?.heal(faults).await?) })
    }

    /// Returns the active faults.
    pub fn faults(&self) -> Result<Vec<Fault>, TestError> {
        self.block_on(async { Ok(self.supervisor().await?.faults().await?) })
    }
}
