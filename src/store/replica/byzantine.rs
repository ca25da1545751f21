//! Extra rules for a replica whose peers may lie.
//!
//! # The problem
//! With Raft, a replica believes its peers, and a leader decides some things alone: when a lease
//! expires, who is a member, when the state machine's version rises. One lying member could abuse
//! each of these. A command that raises the version too far would stop every node.
//!
//! # The rule
//! - The core gets a peer's message only after the `Signer` has verified it.
//! - A member votes for a command only if it passes [`check_command`], whoever proposes it.
//! - A write needs a session, because the core may commit a command twice. It also needs the
//!   [signature](SignedCommand) of that session's key.
//! - The replica refuses what would need one member's word: leases, users, changes of the members,
//!   and forwarded requests. A [repair](super::witnessed_repair) needs several members' word.
//! - The state machine starts at a fixed version, which never rises.
//! - All members take their snapshots at the [same indexes](super::common_snapshots).
//!
//! # Caveats
//! There are no users, so anyone may open a session. A lying member can write whatever a client
//! could, in a session of its own.

use bytes::Bytes;

use super::pending::{PendingRequest, Stage};
use kvraft_core_api::SignedCommand;
use kvraft_kv::auth::Envelope;
use kvraft_kv::protocol::{RefusalReason, Response, unsupported};
use kvraft_kv::{Command, Operation};

const UNSIGNED: &str = "the write is not signed with the key of its session, which a \
                        Byzantine-fault-tolerant cluster requires: use a newer client";

/// Checks that a command is safe in the log whoever has proposed it, and however often, provided
/// that its signature is valid. The result depends only on the bytes, so all honest members agree.
pub fn check_command(bytes: &Bytes) -> Result<(), String> {
    let signed = SignedCommand::open(bytes);
    let bytes = &bytes.slice_ref(SignedCommand::strip(bytes));
    if Envelope::is_present(bytes) {
        return Err(unsupported("users"));
    }
    let command = Command::decode_shared(bytes).map_err(|error| error.to_string())?;
    command.validate().map_err(|error| error.to_string())?;
    let session = command.session.map(|stamp| stamp.id.0);
    let is_own_session = session == signed.map(|it| SignedCommand::session_of(&it.key));
    match command.operation {
        Operation::RaiseVersion { .. } => Err(unsupported("upgrades of the state machine")),
        Operation::Enlist { .. } => Err(unsupported("changes of the members")),
        Operation::LeaseGrant { .. }
        | Operation::LeaseRevoke { .. }
        | Operation::LeaseCheckpoint(_) => Err(unsupported("leases")),
        _ if !is_own_session => Err(UNSIGNED.to_owned()),
        // The members propose these themselves. A repeat changes no key.
        Operation::Compact { .. } | Operation::Alarm(_) | Operation::Announce(_) => Ok(()),
        _ if session.is_none() => Err(unsupported("writes without a session")),
        _ => Ok(()),
    }
}

/// Returns the response to a request whose time has run out.
pub(super) fn timed_out(pending: &PendingRequest) -> Response {
    match pending.stage {
        Stage::Proposing => Response::Unknown(
            "no quorum committed the write in time, but it may still do so".into(),
        ),
        Stage::Confirming => Response::Refused {
            why: RefusalReason::TimedOut,
            message: "no quorum confirmed the read in time".into(),
        },
        _ => pending.timed_out(),
    }
}

#[cfg(test)]
mod tests;
