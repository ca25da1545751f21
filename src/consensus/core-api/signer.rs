//! Signatures for a core whose members may lie.

use std::time::Duration;

use bytes::Bytes;

use crate::{Consensus, Entry};
use kvraft_types::NodeId;

/// Check of a command that another member wants in the log. The error says why it is invalid.
pub type CommandCheck = fn(&Bytes) -> Result<(), String>;

/// Holder of a member's keys. It stays outside the core, because recordings contain whole cores.
///
/// A core asks for a signature by sending a message to its own member. The driver passes that
/// message to [`Signer::sign`], and the result back to the core as a message from that member.
pub trait Signer<C: Consensus> {
    /// Answers a core's request for a signature; returns `None` if this member must not sign.
    fn sign(&mut self, request: C::Message) -> Option<C::Message>;

    /// Checks the signatures in another member's message, and its commands' contents with
    /// `check`. Returns false if `core` does not need the message, which is then unchecked and must
    /// be dropped.
    ///
    /// # Errors
    /// Returns the reason why no honest member sends the message.
    fn verify(
        &mut self,
        core: &C,
        message: &C::Message,
        check: CommandCheck,
    ) -> Result<bool, String>;

    /// Returns the positions of the [signed](crate::SignedCommand) commands whose signatures are
    /// invalid. One call for many commands is faster than a call for each.
    fn find_forged(&self, _core: &C, _commands: &[&Bytes]) -> Vec<usize> {
        Vec::new()
    }

    /// Returns the messages that `to` gets for a message of the core. Only a member that lies on
    /// purpose changes anything.
    fn outgoing(&mut self, _to: NodeId, message: C::Message) -> Vec<C::Message> {
        vec![message]
    }

    /// Returns the entry that a peer with a damaged log gets in place of `entry`.
    fn repair_entry(&self, entry: Entry) -> Entry {
        entry
    }

    /// Returns the time for which the driver holds back each outgoing message, which is zero unless
    /// the member is late on purpose.
    fn delay(&self) -> Duration {
        Duration::ZERO
    }
}
