//! Messages between nodes. Each may be lost, delayed, duplicated, or a lie.

use kvraft_core_api::{CoreMessage, MessageSummary, SnapshotChunk};
use kvraft_types::LogIndex;
use serde::{Deserialize, Serialize};

use crate::catch_up::Progress;
use crate::requests::Request;
use crate::snapshot::SnapshotOffer;
use crate::{Block, Certificate, Digest, Evidence, Statement, View, Vote};

/// Message from one node to another. The transport identifies the sender.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// Request of a core to its own driver, which signs the statement and returns it as a
    /// [`Message::Vote`] from the node itself. It never crosses the network.
    Sign(Statement),
    /// Requests of clients, for whichever node proposes next.
    Requests {
        /// The sender's commit index, up to which none of the requests was committed for it.
        committed: LogIndex,
        requests: Vec<Request>,
    },
    /// Block of a view's proposer, with its signed [`Statement::Propose`].
    Propose { vote: Vote, block: Block },
    /// The sender's own vote.
    Vote(Vote),
    /// Certificate that the sender has formed or received.
    Certificate(Certificate),
    /// The sender's progress, sent once per heartbeat interval. The receiver answers with the
    /// certificates that the sender lacks.
    Progress(Progress),
    /// Request for the blocks from index `from` on that lead to the notarized block of `view`.
    Fetch { from: LogIndex, view: View },
    /// Response to [`Message::Fetch`].
    Blocks {
        /// Consecutive blocks; none if the sender lacks them.
        blocks: Vec<Block>,
        /// Notarization of the last block. Each other block is notarized in its child's header.
        notarization: Option<Certificate>,
    },
    /// Response to [`Message::Fetch`] for blocks that the sender has discarded.
    SnapshotOffer(SnapshotOffer),
    /// Request for the chunk at `offset` of the snapshot of `index`.
    FetchSnapshot { index: LogIndex, offset: u64 },
    /// Response to [`Message::FetchSnapshot`].
    Snapshot { index: LogIndex, offset: u64, chunk: SnapshotChunk },
    /// Proof that a node has lied.
    Evidence(Box<Evidence>),
    /// Question for the receiver's current view, which begins a round of [reads](crate::reads).
    WhichView { nonce: Digest },
    /// Response to [`Message::WhichView`].
    InView { nonce: Digest, view: View },
}

impl CoreMessage for Message {
    fn log_bytes(&self) -> usize {
        self.blocks().iter().map(Block::size).sum()
    }

    fn summary(&self) -> MessageSummary {
        match self {
            Message::Requests { .. } | Message::Propose { .. } | Message::Blocks { .. } => {
                MessageSummary::Bulk
            }
            Message::Snapshot { chunk, .. } => {
                MessageSummary::SnapshotChunk { bytes: chunk.data.len(), is_last: chunk.done }
            }
            _ => MessageSummary::Urgent,
        }
    }
}

impl Message {
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_stdvec(self).expect("memory has room")
    }

    /// Decodes a message; returns `None` if `bytes` are truncated, too long or otherwise malformed.
    pub fn decode(bytes: &[u8]) -> Option<Message> {
        postcard::take_from_bytes(bytes).ok().filter(|(_, rest)| rest.is_empty()).map(|it| it.0)
    }

    /// Returns the blocks in the message.
    pub fn blocks(&self) -> &[Block] {
        match self {
            Message::Propose { block, .. } => std::slice::from_ref(block),
            Message::Blocks { blocks, .. } => blocks,
            _ => &[],
        }
    }

    /// Returns the certificates in the message, including those in its blocks.
    pub fn certificates(&self) -> impl Iterator<Item = &Certificate> {
        let own = match self {
            Message::Certificate(certificate) => Some(certificate),
            Message::Blocks { notarization, .. } => notarization.as_ref(),
            _ => None,
        };
        self.blocks().iter().flat_map(|block| block.justification().certificates()).chain(own)
    }

    /// Returns every vote in the message. The driver must verify them all.
    pub fn votes(&self) -> impl Iterator<Item = Vote> + '_ {
        let own = match self {
            Message::Propose { vote, .. } | Message::Vote(vote) => std::slice::from_ref(vote),
            Message::Evidence(evidence) => &evidence.votes,
            _ => &[],
        };
        own.iter().copied().chain(self.certificates().flat_map(Certificate::votes))
    }
}

/// Pairs each block of a [`Message::Blocks`] with the certificate that should notarize it.
pub(crate) fn with_notarizations<'a>(
    blocks: &'a [Block],
    last: &'a Option<Certificate>,
) -> impl Iterator<Item = (&'a Block, &'a Option<Certificate>)> {
    let children = blocks.iter().skip(1).map(|child| &child.justification().parent);
    blocks.iter().zip(children.chain([last]))
}
