//! Sessions in which a node of a Byzantine cluster writes for its etcd clients.
//!
//! Such a cluster may commit a command twice, so each write needs a signed session. etcd's clients
//! have none, and trust the node that they use. Each session here has one write in flight, so a
//! slow write holds up no other.

use std::cell::RefCell;

use bytes::Bytes;

use kvraft_kv::protocol::Response;
use kvraft_kv::{
    Command, OperationResult, Outcome, Refusal, SessionId, SessionStamp, StateMachine,
};
use kvraft_simplex::keys::ClientKey;

/// Maximum number of sessions that are kept for later writes.
const MAX_IDLE: usize = 256;

/// Sessions without a write in flight.
#[derive(Debug, Default)]
pub struct OwnSessions(RefCell<Vec<OwnSession>>);

#[derive(Debug)]
pub struct OwnSession {
    key: ClientKey,
    /// Stamp of its last write.
    stamp: SessionStamp,
}

impl OwnSessions {
    /// Signs a command in a session that `machine` knows, or in a new one. Returns `None` if it is
    /// not a plain command.
    pub fn sign(&self, command: &Bytes, machine: &StateMachine) -> Option<(OwnSession, Bytes)> {
        let operation = Command::decode_shared(command).ok()?.operation;
        let mut idle = std::iter::from_fn(|| self.0.borrow_mut().pop());
        let mut session = idle.find(|it| machine.has_session(it.stamp.id)).unwrap_or_else(|| {
            let key = ClientKey::new(rand::random());
            let (id, opened_at) = (SessionId(key.session()), machine.applied_index());
            OwnSession { key, stamp: SessionStamp { id, sequence: 0, acknowledged: 0, opened_at } }
        });
        session.stamp.acknowledged = session.stamp.sequence;
        session.stamp.sequence += 1;
        let command = Command { session: Some(session.stamp.clone()), operation };
        let signed = session.key.sign(&command.encode());
        Some((session, signed))
    }

    /// Keeps a session whose write has ended, and returns the response for the client.
    pub fn finish(&self, session: OwnSession, response: Response) -> Response {
        let expired = OperationResult::Refused(Refusal::SessionExpired);
        if let Response::Written(bytes) = &response
            && Outcome::decode(bytes).is_ok_and(|outcome| outcome.effect == expired)
        {
            // An earlier copy of the command may have been applied.
            return Response::Unknown("the cluster has forgotten this node's session".to_owned());
        }
        let mut idle = self.0.borrow_mut();
        if idle.len() < MAX_IDLE {
            idle.push(session);
        }
        response
    }
}
