//! `kvnode control`: the control socket on standard input and output.
//!
//! `ssh` or `kubectl exec` carries it to another machine, so faults need no port of their own.

use tokio::io::{copy, split, stdin, stdout};

use super::HostError;
use crate::NodeError;
use kvraft_host::node_files::DataDirectory;
use kvraft_rpc::connect;

/// Relays bytes until either side closes.
pub fn relay_control_socket(data: &DataDirectory) -> Result<(), HostError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let relayed = runtime.block_on(async {
        let socket = connect(&data.control_socket()).await.map_err(NodeError::from)?;
        let ((mut from_node, mut to_node), mut input, mut output) =
            (split(socket), stdin(), stdout());
        tokio::select! {
            sent = copy(&mut input, &mut to_node) => sent?,
            received = copy(&mut from_node, &mut output) => received?,
        };
        Ok(())
    });
    // A read of standard input cannot be cancelled.
    runtime.shutdown_background();
    relayed
}
