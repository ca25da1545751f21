//! A Raft node that lies on purpose, to show what Raft does not protect against.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use kvraft_consensus::raft::{Message, Raft};
use kvraft_core_api::{CommandCheck, Config, Lie, Payload, Signer};
use kvraft_kv::{Command, Operation, RequestOp};
use kvraft_types::NodeId;

/// Filter for the messages of one node. Raft has no signatures, so it signs and checks nothing.
pub struct RaftLiar {
    lies: BTreeSet<Lie>,
    /// Shortest election timeout.
    timeout: Duration,
}

impl RaftLiar {
    pub fn new(lies: BTreeSet<Lie>, config: &Config) -> RaftLiar {
        RaftLiar { lies, timeout: config.election_timeout.start }
    }
}

impl Signer<Raft> for RaftLiar {
    fn sign(&mut self, _: Message) -> Option<Message> {
        None
    }

    fn verify(&mut self, _: &Raft, _: &Message, _: CommandCheck) -> Result<bool, String> {
        Ok(true)
    }

    fn delay(&self) -> Duration {
        if self.lies.contains(&Lie::AnswerLate) { self.timeout * 9 / 10 } else { Duration::ZERO }
    }

    fn outgoing(&mut self, to: NodeId, mut message: Message) -> Vec<Message> {
        let tells = |lie| self.lies.contains(&lie);
        match &mut message {
            Message::AppendEntries { entries, .. }
                if tells(Lie::ProposeNothing) && !entries.is_empty() =>
            {
                return Vec::new();
            }
            Message::AppendEntries { entries, .. } if tells(Lie::Equivocate) => {
                for entry in entries {
                    if let Payload::Command(command) = &mut entry.payload
                        && let Some(forged) = forge(command, to)
                    {
                        *command = forged;
                    }
                }
            }
            Message::RequestVoteReply { granted, .. } | Message::PreVoteReply { granted, .. } => {
                *granted |= tells(Lie::ForgetVotes);
            }
            _ => {}
        }
        vec![message]
    }
}

/// Returns a command that writes another value on node `to`; `None` if it is not a plain command.
fn forge(command: &[u8], to: NodeId) -> Option<Bytes> {
    let (mut command, forged) = (Command::decode(command).ok()?, format!("forged for node {to}"));
    match &mut command.operation {
        Operation::Put { value, .. } | Operation::CompareAndSwap { value, .. } => {
            *value = forged.into();
        }
        Operation::Transaction(transaction) => {
            for step in transaction.success.iter_mut().chain(&mut transaction.failure) {
                if let RequestOp::Put(put) = step {
                    put.value = forged.clone().into();
                }
            }
        }
        _ => return None,
    }
    Some(command.encode())
}
