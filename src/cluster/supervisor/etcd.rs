//! Differences of a cluster whose nodes are members of a real etcd, each with a sidecar.

use std::time::Duration;
use std::{fs, io};

use crate::cluster::Cluster;
use crate::nodes::Nodes;
use kvraft_chaos::{Fault, NodeFault, etcd_support};
use kvraft_config::NodeDirectory;
use kvraft_config::etcd::{PROCESS_NAME, data_directory};
use kvraft_control::LinkTraffic;
use kvraft_control::engine::sync_filter_error_file;
use kvraft_process::{self as process, Identity, Process, Signal};
use kvraft_types::NodeId;

/// Time for a sidecar to copy etcd's last output.
const SIDECAR_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns all processes of a node, with either engine.
pub fn node_processes(node: &NodeDirectory) -> io::Result<Vec<Identity>> {
    let (mut found, data) =
        (process::running("kvnode", &node.node_toml())?, data_directory(node.path()));
    if data.exists() {
        found.extend(process::running(PROCESS_NAME, &data)?);
    }
    Ok(found)
}

/// Returns the process of etcd itself.
pub fn find(recorded: Option<&Identity>, node: &NodeDirectory) -> io::Result<Option<Process>> {
    process::find(recorded, &[PROCESS_NAME], &data_directory(node.path()))
}

/// Waits until the sidecar of an etcd that has exited has written the reason and freed its ports.
pub async fn wait_for_sidecar(node: &NodeDirectory) {
    if let Ok(Some(sidecar)) = process::find(None, &["kvnode"], &node.node_toml())
        && tokio::time::timeout(SIDECAR_TIMEOUT, sidecar.ended()).await.is_err()
    {
        // If this fails, the next start reports the process that holds the ports.
        let _ = sidecar.send(Signal::Kill);
    }
}

/// Refuses a fault that would have no effect.
pub fn check_fault(cluster: &Cluster, fault: &Fault) -> Result<(), String> {
    etcd_support::check(&fault.wish)?;
    for node in fault.nodes.iter().filter(|it| matches!(fault.on(**it), Some(NodeFault::Disk(_)))) {
        let note = sync_filter_error_file(cluster.directory.node(*node).path());
        if let Ok(why) = fs::read_to_string(note) {
            return Err(format!(
                "disk faults of etcd need seccomp notifications (Linux 5.7), which this system \
                 refused: {why}"
            ));
        }
    }
    Ok(())
}

/// Returns the traffic from `node` to its peers. Only the sidecars of the receivers see it.
pub fn outgoing_links(nodes: &Nodes, node: NodeId) -> Vec<LinkTraffic> {
    let reversed = nodes.reports().filter_map(|report| {
        let link = report.links.iter().find(|link| link.peer == node)?;
        Some(LinkTraffic { peer: report.node, ..link.clone() })
    });
    reversed.collect()
}
