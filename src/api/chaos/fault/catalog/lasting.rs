//! The changes that stay after a fault is healed.
//!
//! Most faults cost only time. An outage may also let a lease run out, but its holder must expect
//! that. A damaged file is not listed either: it is damaged only if a peer can repair it.

use super::Effects;
use crate::client::{ClientFaultKind, ClientInjection};
use crate::{ClockFault, FaultSpec};

/// A clock within these limits shortens a lease about as much as an election delays its renewal.
/// The random faults of `kvctl verify` stay within them.
const MAX_HARMLESS_JUMP_MILLIS: u64 = 5_000;
const MAX_HARMLESS_DRIFT: f64 = 4.0;

/// Change that `heal` does not undo.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LastingChange {
    #[error("a lie can forge data or convict its node")]
    Lies,
    /// Only nodes that never sync acknowledge a write that is not on disk.
    #[error("without syncs, this loses acknowledged writes")]
    LostUnsyncedWrites,
    #[error("this discards the history of all keys")]
    LostHistory,
    #[error("this ends leases early and deletes their keys")]
    EndedLeases,
    #[error("this changes the members")]
    Members,
    #[error("this changes the settings")]
    Settings,
}

impl Effects {
    fn lasting_change(&self) -> Option<LastingChange> {
        let is_far_ahead = match self.clock {
            Some(ClockFault::Jump { millis }) => millis > MAX_HARMLESS_JUMP_MILLIS.cast_signed(),
            Some(ClockFault::Strobe { millis, .. }) => millis > MAX_HARMLESS_JUMP_MILLIS,
            Some(ClockFault::Drift { rate }) => rate > MAX_HARMLESS_DRIFT,
            Some(ClockFault::Stop) | None => false,
        };
        match &self.disk {
            _ if !self.lies.is_empty() => Some(LastingChange::Lies),
            _ if is_far_ahead => Some(LastingChange::EndedLeases),
            Some(disk) if disk.lose_unsynced || disk.torn || disk.sync_error => {
                Some(LastingChange::LostUnsyncedWrites)
            }
            _ => None,
        }
    }
}

impl FaultSpec {
    pub fn lasting_change(&self) -> Option<LastingChange> {
        let FaultSpec::Node { fault, .. } = self else { return None };
        fault.effects().lasting_change()
    }
}

impl ClientInjection {
    pub fn lasting_change(&self) -> Option<LastingChange> {
        self.clients.iter().find_map(|spec| match spec.kind {
            ClientFaultKind::CompactWatch => Some(LastingChange::LostHistory),
            ClientFaultKind::RevokeLeases => Some(LastingChange::EndedLeases),
            _ => None,
        })
    }
}
