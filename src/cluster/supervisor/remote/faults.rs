//! Faults of a cluster on other machines.
//!
//! A fault outlasts the command that injected it, and the next command may run on another machine.
//! So each node saves a *ledger* of all faults along with its own part. A supervisor adopts any
//! ledger that is newer than its own, and sends its own to nodes that are behind.

use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;

use super::cluster::RemoteCluster;
use super::place::{NEEDS_EXEC, Place};
use crate::fault_distribution::FaultDistributor;
use crate::refusal::Refusal;
use kvraft_chaos::FaultSpec;
use kvraft_control::State;
use kvraft_types::NodeId;

/// Time limit for a node to save its faults.
const SAVE_TIMEOUT: Duration = Duration::from_secs(3);

impl FaultDistributor {
    /// Checks that the nodes' faults can be changed, and that they can enforce `spec` themselves.
    /// Does nothing for a cluster on this machine.
    pub async fn check_remote_faults(&self, spec: Option<&FaultSpec>) -> Result<(), Refusal> {
        let Some(cluster) = self.cluster.remote.as_ref() else { return Ok(()) };
        if let Some(FaultSpec::Node { fault, .. }) = spec
            && !fault.effects().is_enforced_by_node()
        {
            return Err(Refusal::RemoteFault(fault.clone()));
        }
        cluster.options.exec.as_ref().ok_or_else(|| Refusal::passed(NEEDS_EXEC))?;
        // A wrong command must fail now, instead of leaving a fault that no node has.
        let nodes = self.nodes.in_state(State::Running).into_iter();
        let reach = async |id| cluster.place(id)?.control().await.map(drop);
        let reached = join_all(nodes.map(reach)).await;
        if reached.iter().any(Result::is_ok) {
            return Ok(());
        }
        Err(reached.into_iter().find_map(Result::err).map_or(Refusal::NoneAnswers, Refusal::Passed))
    }

    /// Makes `id` save its faults. Returns false if it has not confirmed them.
    pub async fn save_faults_on(&self, cluster: &RemoteCluster, id: NodeId) -> bool {
        let is_running = self.nodes.state_of(id) == Some(State::Running);
        match cluster.place(id) {
            Ok(place) if is_running => self.save_faults_at(&place, id).await,
            _ => false,
        }
    }

    async fn save_faults_at(&self, place: &Place, id: NodeId) -> bool {
        let Ok(client) = place.control().await else { return false };
        let chaos = self.cluster.state().chaos.clone();
        let table = chaos.table_of(id).to_json();
        let Ok(ledger) = serde_json::to_string(&chaos) else { return false };
        let is_saved = client.save_faults(&table, &ledger, SAVE_TIMEOUT).await.is_ok();
        if !is_saved {
            place.forget_control().await;
        }
        is_saved
    }

    /// Brings this supervisor or node `id`, whose faults have `version`, up to date.
    pub async fn exchange_faults(self: &Rc<Self>, place: &Rc<Place>, id: NodeId, version: u64) {
        let own = self.cluster.state().chaos.version;
        if version > own {
            let saved = async { place.admin().await.ok()?.saved_faults().await.ok() };
            if let Some((ledger, now_millis)) = saved.await
                && let Ok(ledger) = serde_json::from_str(&ledger)
            {
                self.cluster.state_mut().chaos.adopt_ledger(ledger, now_millis);
            }
        } else if version < own {
            let (this, place) = (self.clone(), place.clone());
            // A slow command must not delay the polling.
            tokio::task::spawn_local(async move {
                if let Ok(_turn) = place.resending.try_lock() {
                    this.save_faults_at(&place, id).await;
                }
            });
        }
    }
}
