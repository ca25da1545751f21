//! The engine etcd, whose node is a member of a real etcd with a sidecar.

use std::time::Duration;
use std::{fs, io};

use futures::future::LocalBoxFuture;

use super::{Driver, Engine, Feature, RefusedChange, Unsupported, etcd_refusal};
use kvraft_chaos::catalog::Engines;
use kvraft_chaos::{Effects, FaultKind};
use kvraft_config::clients::Clients;
use kvraft_config::etcd::{PROCESS_NAME, data_directory, has_log, sync_filter_error_file};
use kvraft_config::{
    Address, ClusterConfig, Durability, NodeDirectory, RequestSettings, Storage, TimeoutMode,
    TlsMode, Transport,
};
use kvraft_control::{LinkTraffic, NodeState, NodeStatus};
use kvraft_host::process::{self as process, Identity, Process, Signal};

/// Time for a sidecar to copy etcd's last output, and files that were deleted under etcd.
const SIDECAR_TIMEOUT: Duration = Duration::from_secs(20);

const MISSING_FEATURES: &[Feature] = &[
    Feature::NodeSettings,
    Feature::TimeoutModes,
    Feature::ReadableFiles,
    Feature::StateHash,
    Feature::ExactLeases,
    Feature::LeaseReads,
    Feature::SnapshotOnRequest,
    Feature::UserTrials,
    Feature::Fork,
    Feature::Tls,
    Feature::MemberRetain,
];

#[derive(Debug)]
pub struct Etcd;

impl Engine for Etcd {
    fn name(&self) -> &'static str {
        "etcd"
    }

    fn missing_features(&self) -> &'static [Feature] {
        MISSING_FEATURES
    }

    fn supports_fault(&self, kind: FaultKind) -> bool {
        kind.engines() == Some(Engines::All)
    }

    fn check_config(&self, config: &ClusterConfig) -> Result<(), Unsupported> {
        // The sidecar decides who may connect.
        let supported = Clients {
            allowed_origins: config.clients.allowed_origins.clone(),
            allowed_hosts: config.clients.allowed_hosts.clone(),
            allowed_local_users: config.clients.allowed_local_users.clone(),
            ..Clients::default()
        };
        let settings = [
            (!config.consensus.is_default(), "--consensus bft"),
            (config.transport != Transport::Tcp, "--transport unix"),
            (config.durability != Durability::Fsync, "--durability"),
            (config.tls.mode != TlsMode::Off, "--tls"),
            (config.record, "--record"),
            (config.timeouts != TimeoutMode::default(), "`timeouts`"),
            (config.lowered_limits.is_some(), "`lowered_limits`"),
            (config.requests != RequestSettings::default(), "the settings in [requests]"),
            (!config.timings.slow.is_real_time(), "--slow"),
            (config.timings.lease_clock_error_millis.is_some(), "`lease_clock_error_millis`"),
            (config.storage != Storage::default(), "the settings in [storage]"),
            (config.clients != supported, "the settings in [clients], except `allowed_…`"),
            (!config.node.is_empty(), "the settings in [node]"),
        ];
        match settings.into_iter().find(|(is_set, _)| *is_set) {
            Some((_, name)) => Err(Unsupported::Request { engine: self.name(), what: name.into() }),
            None => Ok(()),
        }
    }

    fn check_machine(&self, node: &NodeDirectory, effects: &Effects) -> Result<(), Unsupported> {
        if effects.disk.is_some()
            && let Ok(why) = fs::read_to_string(sync_filter_error_file(node.path()))
        {
            let needs = "seccomp notifications";
            return Err(Unsupported::Machine {
                engine: self.name(),
                what: "disk faults",
                needs,
                why,
            });
        }
        Ok(())
    }

    /// A member shows its version only once it serves its clients.
    fn version_of<'a>(&self, report: &'a NodeStatus) -> Option<&'a str> {
        Some(report.build.as_str()).filter(|build| *build != self.name())
    }
}

impl Driver for Etcd {
    fn has_native_api(&self) -> bool {
        false
    }

    fn run_command(&self) -> &'static str {
        "etcd"
    }

    fn needs_init(&self) -> bool {
        false
    }

    fn repairs_lost_end(&self) -> bool {
        false
    }

    fn main_process(
        &self,
        recorded: Option<&Identity>,
        node: &NodeDirectory,
    ) -> io::Result<Option<Process>> {
        process::find(recorded, &[PROCESS_NAME], &data_directory(node.path()))
    }

    /// The sidecar must write the reason of the exit, and free its ports.
    fn wait_for_helpers<'a>(&self, node: &'a NodeDirectory) -> LocalBoxFuture<'a, ()> {
        Box::pin(async {
            if let Ok(Some(sidecar)) = process::find(None, &["kvnode"], &node.node_toml())
                && tokio::time::timeout(SIDECAR_TIMEOUT, sidecar.ended()).await.is_err()
            {
                // If this fails, the next start reports the process that holds the ports.
                let _ = sidecar.send(Signal::Kill);
            }
        })
    }

    /// Its other threads and its sidecar still answer while its main thread is in a sync, or waits
    /// for a CPU.
    fn pause_delay(&self) -> Duration {
        Duration::from_secs(2)
    }

    /// Only the sidecars of the receivers see the traffic from a node to its peers.
    fn complete_state(&self, state: &mut NodeState, reports: &[&NodeStatus]) {
        if let Some(grpc) = state.grpc {
            state.client = Address::Tcp(grpc);
        }
        let Some(own) = &mut state.report else { return };
        let outgoing = reports.iter().filter_map(|report| {
            let link = report.links.iter().find(|link| link.peer == state.node)?;
            Some(LinkTraffic { peer: report.node, ..link.clone() })
        });
        own.links = outgoing.collect();
    }

    fn exits_when_removed(&self) -> bool {
        true
    }

    /// Only a member gets a log. A node without one may be added at the same address again, which
    /// is etcd's way to replace a lost disk.
    fn was_member(&self, node: &NodeDirectory, _: bool) -> bool {
        has_log(node.path())
    }

    fn explain_lasting_refusal(&self, refused: &RefusedChange<'_>) -> Option<String> {
        etcd_refusal::explain(refused)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_config::etcd::EtcdSettings;

    #[test]
    fn a_setting_of_kvraft_is_refused_by_name() {
        let mut config = ClusterConfig::new(Default::default(), 3);
        EtcdSettings::new("etcd".into(), Vec::new()).apply_to(&mut config);
        assert_eq!(Etcd.check_config(&config), Ok(()));
        config.record = true;
        assert!(Etcd.check_config(&config).unwrap_err().to_string().ends_with("--record"));
    }
}
