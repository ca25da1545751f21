//! Extra rules for a replica whose peers may lie.
//!
//! # The problem
//! With Raft, a replica believes its peers, and a leader decides some things alone: when a lease
//! expires, who is a member, when the state machine's version rises. One lying member could abuse
//! each of these. A command that raises the version too far would stop every node.
//!
//! # The rule
//! - The core gets a peer's message only after the [`Signer`] has verified it.
//! - A member votes for a command only if it passes [`check_command`], whoever proposes it.
//! - A write needs a session, because the core may commit a command twice. It also needs the
//!   [signature](SignedCommand) of that session's key.
//! - The replica refuses what would need one member's word: leases, users, changes of the members,
//!   and relayed requests. A [repair](super::witnessed_repair) needs several members' word.
//! - The state machine starts at a fixed version, which never rises.
//! - All members take their snapshots at the [same indexes](super::common_snapshots).
//!
//! # Caveats
//! There are no users, so anyone may open a session. A lying member can write whatever a client
//! could, in a session of its own.

use std::collections::VecDeque;

use bytes::Bytes;

use super::pending::{PendingRequest, Stage};
use super::{ActiveReplica, Output, PeerMessage, RefusalReason, Replica, Request, Response};
use crate::kv::auth::Envelope;
use crate::kv::{Command, Operation};
use crate::storage::Disk;
use kvraft_consensus::types::{Instant, NodeId};
use kvraft_consensus::{Consensus, FaultModel, Input, SignedCommand, Signer};

/// Version of the state machine in a cluster whose members may lie.
pub(super) const VERSION: u16 = 6;

const UNSIGNED: &str = "the write is not signed with the key of its session, which a \
                        Byzantine-fault-tolerant cluster requires: use a newer client";

/// Returns true if members of a cluster of `C` may lie.
pub(super) fn is_byzantine<C: Consensus>() -> bool {
    C::FAULT_MODEL == FaultModel::Byzantine
}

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

/// Returns a command as the state machine gets it.
pub(super) fn unsigned<C: Consensus>(command: &[u8]) -> &[u8] {
    if is_byzantine::<C>() { SignedCommand::strip(command) } else { command }
}

/// Checks a request of a local client.
pub(super) fn check_request(request: &Request) -> Result<(), String> {
    match request {
        Request::Write { command } => check_command(command),
        Request::Read { .. } => Ok(()),
        Request::Lease { .. } => Err(unsupported("leases")),
        Request::Member(_) => Err(unsupported("changes of the members")),
    }
}

/// Returns the message that refuses a feature.
pub fn unsupported(what: &str) -> String {
    format!("a Byzantine-fault-tolerant cluster does not support {what}")
}

/// Returns the response to a request whose time has run out.
pub(super) fn timed_out(pending: &PendingRequest) -> Response {
    match pending.stage {
        Stage::Proposing => Response::Unknown(
            "no quorum committed the write in time, but it may still do so".into(),
        ),
        Stage::Confirming => Response::Refused {
            why: RefusalReason::TimedOut,
            message: "no quorum ordered the read in time".into(),
        },
        _ => pending.timed_out(),
    }
}

/// The signer of a replica, and the messages that it holds back.
pub(super) struct Signing<C: Consensus> {
    pub signer: Box<dyn Signer<C>>,
    delayed: VecDeque<(Instant, NodeId, C::Message)>,
}

impl<C: Consensus, D: Disk> Replica<C, D> {
    /// Sets the holder of this member's keys. A core whose members may lie needs one before its
    /// first event. Without it, the replica signs nothing and refuses all messages of its peers.
    pub fn set_signer(&mut self, signer: Option<Box<dyn Signer<C>>>) {
        let signing = signer.map(|signer| Signing { signer, delayed: VecDeque::new() });
        match self.running_mut() {
            Some(running) => running.signing = signing,
            None => self.signing = signing,
        }
    }
}

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    /// Returns true if a message of a member that may lie is to be handled. Reports invalid ones.
    pub(super) fn screen(&mut self, from: NodeId, message: &PeerMessage<C::Message>) -> bool {
        let verdict = match (message, &mut self.signing) {
            (PeerMessage::Consensus(message), Some(signing)) => {
                signing.signer.verify(&self.core, message, check_command)
            }
            (PeerMessage::Consensus(_), None) => Err("this node has no keys to verify it".into()),
            // Only a quorum of equal hashes has any effect.
            (PeerMessage::StateHash { .. }, _) => Ok(true),
            (PeerMessage::RepairRequest { .. } | PeerMessage::RepairReply { .. }, _) => Ok(true),
            _ => Err(unsupported("relays, upgrades and unverified snapshots")),
        };
        verdict.unwrap_or_else(|why| {
            self.reject(from, why);
            false
        })
    }

    /// Answers a write whose command is applied already. A client sends each write to all members,
    /// so it often reaches a slow one only after the commit.
    pub(super) fn answer_from_session(&self, request: &Request) -> Option<Response> {
        let Request::Write { command } = request else { return None };
        let stamp = Command::stamp(SignedCommand::open(command)?.command)?;
        Some(Response::Written(self.machine.repeated_outcome(&stamp)?.encode()))
    }

    /// Refuses the writes of this turn whose signatures are invalid.
    pub(super) fn refuse_forged_proposals(&mut self) {
        let Some(Signing { signer, .. }) = &self.signing else { return };
        let commands: Vec<_> = self.proposals.iter().map(|it| &it.command).collect();
        for at in signer.find_forged(&self.core, &commands).into_iter().rev() {
            let (ticket, why) = (self.proposals.remove(at).ticket, RefusalReason::Invalid);
            let message = "the signature of the write is invalid".into();
            self.finish(ticket, Response::Refused { why, message });
        }
    }

    /// Sends a message of the core. Returns the core's next input if it has asked for a signature.
    pub(super) fn send(
        &mut self,
        now: Instant,
        to: NodeId,
        message: C::Message,
    ) -> Option<Input<C>> {
        match &mut self.signing {
            Some(signing) if to == self.id => {
                return signing
                    .signer
                    .sign(message)
                    .map(|message| Input::Receive { from: to, message });
            }
            Some(Signing { signer, delayed }) => {
                let due = now + signer.delay();
                delayed.extend(signer.outgoing(to, message).into_iter().map(|it| (due, to, it)));
            }
            None if is_byzantine::<C>() && to == self.id => {}
            None => {
                self.outputs.push(Output::Send { to, message: PeerMessage::Consensus(message) })
            }
        }
        None
    }

    /// Sends the messages that have passed the signer, unless it delays them.
    pub(super) fn send_signed(&mut self, now: Instant) {
        let Some(signing) = &mut self.signing else { return };
        while let Some((_, to, message)) = signing.delayed.pop_front_if(|it| it.0 <= now) {
            self.outputs.push(Output::Send { to, message: PeerMessage::Consensus(message) });
        }
    }

    pub(super) fn signing_deadline(&self) -> Option<Instant> {
        Some(self.signing.as_ref()?.delayed.front()?.0)
    }
}

#[cfg(test)]
mod tests;
