//! A replica serves nothing from a state that is older than its start.
//!
//! # The problem
//! A restarted replica has only its last snapshot, and a new member has nothing. Until it has
//! replayed the log, it would report existing keys as missing. It would also decide from old
//! rights, and serve protected keys if it has not reached `auth enable` yet.
//!
//! # The rule
//! The replica makes one linearizable read when it starts, and passes the barrier once it has
//! applied that read's index. Its state then contains everything that was committed before the
//! start. Until then, it treats a stale read as a linearizable one.
//!
//! The local log cannot give that index: a follower may apply entries before they are on its disk.

use super::context::Context;
use kvraft_core_api::{Consensus, Input};
use kvraft_types::known_bugs::HostBug;
use kvraft_types::{LogIndex, RequestId};

/// Progress of the first read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum StartBarrier {
    #[default]
    Unknown,
    Requested(RequestId),
    At(LogIndex),
}

impl StartBarrier {
    /// Takes the index of a confirmed read. A client's read serves as well as the replica's own.
    pub fn confirm(&mut self, at: LogIndex) {
        *self = match *self {
            StartBarrier::At(known) => StartBarrier::At(known.min(at)),
            _ => StartBarrier::At(at),
        };
    }

    pub(super) fn is_passed(&self, cx: &Context<impl Consensus>) -> bool {
        matches!(*self, StartBarrier::At(at) if at <= cx.state.index())
            || cx.options.consensus.bugs.is(HostBug::ServesWhileReplaying)
    }

    pub(super) fn request(&mut self, cx: &mut Context<impl Consensus>) {
        if *self == StartBarrier::Unknown && cx.proposal_target.is_some() {
            let request_id = cx.pending.next_id();
            *self = StartBarrier::Requested(request_id);
            cx.inputs.push_back(Input::Read { ticket: request_id });
        }
    }
}
