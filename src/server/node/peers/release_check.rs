//! The warning about a peer whose program is too old to run beside this one.
//!
//! Peers do not name their releases, and an operator may hold back the version of the state machine
//! that they report. So a node asks each peer a [question](WireFormat::release_question) that only
//! the supported releases answer. Silence counts only while messages travel in both directions.
//!
//! The node goes on working with such a peer. That is safe, because the state machine keeps a
//! version that both programs know, but requests and repairs may fail or wait.

use std::time::Duration;

use super::Peers;
use crate::peer::WireFormat;
use kvraft_kv::version::LARGE_REQUESTS_VERSION;
use kvraft_replica::PeerMessage;
use kvraft_types::{Instant, NodeId};

/// Minimum time between two questions to a peer.
const QUESTION_INTERVAL: Duration = Duration::from_millis(500);

/// Number of unanswered questions in a row that a slow or lossy link does not explain.
const QUESTIONS_BEFORE_WARNING: u64 = 10;

/// Number of further questions until the warning is repeated: five minutes or more.
const QUESTIONS_BETWEEN_WARNINGS: u64 = 600;

/// True if a program older than 0.1.5 can run this version of the state machine. At a later one it
/// stops by itself, and says why.
pub(crate) fn allows_old_releases(machine_version: u16) -> bool {
    machine_version < LARGE_REQUESTS_VERSION
}

/// Questions to one peer.
#[derive(Debug, Default)]
pub(super) struct ReleaseCheck {
    next_question: Instant,
    /// Number of messages that the link had sent at the last question.
    sent_before: u64,
    unanswered: u64,
}

impl ReleaseCheck {
    /// Notes a question, and returns true if the earlier ones call for a warning. `sent` is the
    /// number of messages that the link has sent, or `None` while it has no connection.
    fn ask(&mut self, now: Instant, sent: Option<u64>) -> bool {
        self.next_question = now + QUESTION_INTERVAL;
        let Some(sent) = sent.filter(|sent| *sent > self.sent_before) else { return false };
        self.sent_before = sent;
        self.unanswered += 1;
        self.unanswered % QUESTIONS_BETWEEN_WARNINGS == QUESTIONS_BEFORE_WARNING
    }
}

impl<C: WireFormat> Peers<C> {
    /// Looks at a message of the core of `from`, and asks or warns if that is due. Returns true if
    /// it has warned.
    pub(crate) fn check_release(
        &mut self,
        now: Instant,
        from: NodeId,
        message: &C::Message,
    ) -> bool {
        let Some(question) = C::release_question() else { return false };
        let member = self.peers.get_mut(&from).filter(|peer| peer.ends_at.is_none());
        let Some(peer) = member else { return false };
        if C::is_release_answer(message) {
            peer.release.unanswered = 0;
        }
        if now < peer.release.next_question {
            return false;
        }
        let sent = peer.link.connected.get().then(|| peer.link.sent_messages.get());
        let is_too_old = peer.release.ask(now, sent);
        if is_too_old {
            tracing::warn!(
                peer = %from,
                "node {from} seems to run a release before 0.1.5, which cannot be upgraded node by \
                 node: stop the whole cluster, replace the programs of all nodes, and start it \
                 again. The data is safe"
            );
        }
        self.send(now, from, PeerMessage::Consensus(question));
        is_too_old
    }
}
