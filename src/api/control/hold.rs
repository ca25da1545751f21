//! Holding a node still while its files are copied.

use super::client::{NodeClient, SHORT_TIMEOUT};
use super::error::ControlError;
use kvraft_schema::control_capnp::hold;
use kvraft_types::NodeId;

/// File in a node's directory with messages that it receives at its next start.
pub const IN_FLIGHT_FILE: &str = "in-flight";

/// Returns the name of the file in which a held node saves the messages for `to`.
pub fn saved_messages_file(to: NodeId) -> String {
    format!("{IN_FLIGHT_FILE}-to-{to}")
}

/// A node that does not act until this is dropped.
pub struct HeldNode {
    node: NodeClient,
    hold: hold::Client,
}

impl NodeClient {
    /// Keeps the node from acting, for at most a minute.
    pub async fn hold(self) -> Result<HeldNode, ControlError> {
        let response =
            self.call(SHORT_TIMEOUT, self.client().hold_request().send().promise).await?;
        let hold = response.get().and_then(|it| it.get_hold());
        Ok(HeldNode { hold: hold.map_err(ControlError::malformed("hold"))?, node: self })
    }
}

impl HeldNode {
    /// Makes the node save its messages in flight, and returns their number.
    pub async fn save_messages(&self) -> Result<u64, ControlError> {
        let saved = self.hold.save_messages_request().send().promise;
        let response = self.node.call(SHORT_TIMEOUT, saved).await?;
        Ok(response.get().map_err(ControlError::malformed("messages"))?.get_messages())
    }

    /// Fails unless the node has been held without interruption.
    pub async fn check(&self) -> Result<(), ControlError> {
        self.node.call(SHORT_TIMEOUT, self.hold.check_request().send().promise).await.map(drop)
    }
}
