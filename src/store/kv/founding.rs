//! The [version](super::version) with which a new cluster begins.
//!
//! A raise needs a report from every member, so a new cluster with an absent member would stay
//! without transactions and leases. A founder's log therefore has all raises from the start, right
//! after the configuration, and the first leader commits them before any write of a client.
//!
//! They are ordinary entries of term 1, which has no leader. If one founder begins with a lower
//! version, its log is a prefix of the others' logs, so Raft's log matching holds. A program that
//! lacks a version stops at its raise.
//!
//! A cluster whose members may lie has no raises: see [`StateMachineOptions::fixed_version`].
//!
//! [`StateMachineOptions::fixed_version`]: super::StateMachineOptions::fixed_version

use bytes::Bytes;

use super::version::{FIRST_VERSION, LATEST_VERSION};
use super::{Command, Operation};
use kvraft_core_api::FaultModel;

/// Returns the commands that follow the configuration in a founder's log. They lead to
/// `max_version`, or to the newest version if that is lower.
pub fn founding_commands(model: FaultModel, max_version: u16) -> Vec<Bytes> {
    if !model.capabilities().upgrades {
        return Vec::new();
    }
    let version = max_version.min(LATEST_VERSION);
    let raise = |to| Command { session: None, operation: Operation::RaiseVersion { to } }.encode();
    (FIRST_VERSION + 1..=version).map(raise).collect()
}
