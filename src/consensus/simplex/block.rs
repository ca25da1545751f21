//! Blocks, and how they are stored in the log.
//!
//! # Problem
//! A node that was away must fetch what it missed from peers that may lie. And a proposer must
//! convince the voters that its block does not undo anything that is committed.
//!
//! # Rule
//! Each block carries its own [`Justification`]: the notarization of its parent, and a
//! nullification of every view between the two. A block's hash covers its justification and its
//! requests, so a certificate for one block vouches for all its ancestors.
//!
//! In the log, a block is a header followed by its commands. The term of these entries is the
//! block's view. The state machine sees the header as an entry without content.
//!
//! ```text
//!   index   1          2        3     4      5        6
//!   term    1          2        2     2      4        4
//!           members    header   x=1   y=2    header   x=3
//!           genesis    └─ block of view 2 ┘  └ block of view 4: notarization of 2,
//!                                                               nullification of 3
//! ```
//!
//! The founding entries, whose term is 1, are the *genesis*. It is finalized by definition.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use kvraft_core_api::{Entry, Payload};
use kvraft_types::LogIndex;
use serde::{Deserialize, Serialize};

use crate::requests::Request;
use crate::{Certificate, Digest, GENESIS, View};

/// First bytes of a header entry. The last one is the version of the format.
const MAGIC: &[u8] = b"simplex\x01";

/// Upper limit of views and indexes from peers, so that no sum overflows.
pub const MAX_NUMBER: u64 = 1 << 60;

/// First entry of a block.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Header {
    pub view: View,
    /// Index of this entry.
    pub index: LogIndex,
    pub justification: Justification,
    /// Nonces of the [reads](crate::reads) that this block orders.
    pub reads: Vec<Digest>,
}

impl Header {
    fn encode(&self) -> Vec<u8> {
        postcard::to_extend(self, MAGIC.to_vec()).expect("memory has room")
    }
}

/// Certificates that entitle a block to its place.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Justification {
    /// Notarization of the parent; `None` if the parent is the genesis.
    pub parent: Option<Certificate>,
    /// Nullification of each view between the parent's and the block's, ascending.
    pub skipped: Vec<Certificate>,
    /// Newest finalization that the proposer knew. A node that catches up commits with it as it
    /// goes.
    pub finalized: Option<Certificate>,
}

impl Justification {
    pub fn parent_view(&self) -> View {
        self.parent.as_ref().map_or(GENESIS, Certificate::view)
    }

    /// Returns all certificates, the newest first.
    pub fn certificates(&self) -> impl Iterator<Item = &Certificate> {
        self.skipped.iter().rev().chain(&self.parent).chain(&self.finalized)
    }
}

/// Batch of requests with its place in the chain. Clones share their memory.
#[derive(Clone, Serialize, Deserialize)]
#[serde(into = "EncodedBlock", try_from = "EncodedBlock")]
pub struct Block(Arc<Content>);

struct Content {
    encoded: EncodedBlock,
    header: Header,
    /// Identifier of each command.
    ids: Vec<Digest>,
    hash: Digest,
}

/// Block as it is sent. The receiver computes the hash, so a sender cannot claim a wrong one.
#[derive(Clone, Serialize, Deserialize)]
struct EncodedBlock {
    header: Bytes,
    commands: Vec<Bytes>,
}

impl Block {
    pub fn new(header: Header, commands: Vec<Bytes>) -> Block {
        let encoded = EncodedBlock { header: header.encode().into(), commands };
        Block::seal(header, encoded)
    }

    fn seal(header: Header, encoded: EncodedBlock) -> Block {
        let ids: Vec<_> = encoded.commands.iter().map(|it| Request::command_id(it)).collect();
        let parts = std::iter::once(&encoded.header[..]).chain(ids.iter().map(|id| &id.0[..]));
        let hash = Digest::of("block", parts);
        Block(Arc::new(Content { encoded, header, ids, hash }))
    }

    /// Reads a block from all log entries of one term. Returns `None` if they are not a block.
    pub fn from_entries(entries: &[Entry]) -> Option<Block> {
        let mut payloads = entries.iter().map(|entry| match &entry.payload {
            Payload::Command(bytes) => Some(bytes.clone()),
            Payload::Noop | Payload::Configuration(_) => None,
        });
        let header = payloads.next()??;
        let encoded = EncodedBlock { header, commands: payloads.collect::<Option<_>>()? };
        let block = Block::try_from(encoded).ok()?;
        (block.view() == entries[0].term && block.first_index() == entries[0].index)
            .then_some(block)
    }

    /// Returns the block's log entries.
    pub fn entries(&self) -> impl Iterator<Item = Entry> + '_ {
        let payloads = std::iter::once(&self.0.encoded.header).chain(self.commands());
        payloads.zip(self.first_index().0..).map(|(bytes, index)| Entry {
            term: self.view(),
            index: LogIndex(index),
            payload: Payload::Command(bytes.clone()),
        })
    }

    pub fn hash(&self) -> Digest {
        self.0.hash
    }

    pub fn header(&self) -> &Header {
        &self.0.header
    }

    pub fn view(&self) -> View {
        self.0.header.view
    }

    pub fn justification(&self) -> &Justification {
        &self.0.header.justification
    }

    pub fn commands(&self) -> &[Bytes] {
        &self.0.encoded.commands
    }

    pub fn first_index(&self) -> LogIndex {
        self.0.header.index
    }

    pub fn last_index(&self) -> LogIndex {
        self.first_index() + self.commands().len() as u64
    }

    /// Returns the identifier and the log index of each request. Reads have the header's index.
    pub fn requests(&self) -> impl Iterator<Item = (Digest, LogIndex)> + '_ {
        let first = self.first_index();
        let reads = self.0.header.reads.iter().map(move |nonce| (Request::read_id(nonce), first));
        reads.chain(self.0.ids.iter().zip(1..).map(move |(id, offset)| (*id, first + offset)))
    }

    /// Returns the size of the requests, as it counts towards limits.
    pub fn request_bytes(&self) -> usize {
        let commands = self.commands().iter().map(|command| Entry::OVERHEAD + command.len());
        self.0.header.reads.len() * Entry::OVERHEAD + commands.sum::<usize>()
    }

    /// Returns an upper bound of the block's size in the log and in a message.
    pub fn size(&self) -> usize {
        Entry::OVERHEAD + self.0.encoded.header.len() + self.request_bytes()
    }
}

impl TryFrom<EncodedBlock> for Block {
    type Error = &'static str;

    fn try_from(encoded: EncodedBlock) -> Result<Block, &'static str> {
        let bytes = encoded.header.strip_prefix(MAGIC).ok_or("unknown format of a block")?;
        // Without the comparison, a liar could pad a header to any size by repeating a signature.
        let is_valid = |it: &Header| it.index.0 <= MAX_NUMBER && it.encode() == encoded.header;
        let header = postcard::from_bytes(bytes).ok().filter(is_valid);
        Ok(Block::seal(header.ok_or("malformed header of a block")?, encoded))
    }
}

impl From<Block> for EncodedBlock {
    fn from(block: Block) -> EncodedBlock {
        block.0.encoded.clone()
    }
}

impl PartialEq for Block {
    fn eq(&self, other: &Block) -> bool {
        self.0.hash == other.0.hash
    }
}

impl Eq for Block {}

impl Hash for Block {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash.hash(state);
    }
}

impl fmt::Debug for Block {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (view, parent) = (self.view(), self.justification().parent_view());
        let (first, last) = (self.first_index(), self.last_index());
        write!(f, "block {} of view {view} on {parent}, entries {first}–{last}", self.0.hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_has_only_one_encoding() {
        let justification = Justification::default();
        let header = Header { view: 2.into(), index: LogIndex(2), justification, reads: vec![] };
        let decode = |header: Vec<u8>| {
            Block::try_from(EncodedBlock { header: header.into(), commands: vec![] })
        };
        let bytes = header.encode();
        assert_eq!(decode(bytes.clone()), Ok(Block::new(header, vec![])));
        assert!(decode([&bytes[..], &[0]].concat()).is_err());
        // The view in two bytes instead of one.
        assert!(decode([MAGIC, &[0x82, 0], &bytes[MAGIC.len() + 1..]].concat()).is_err());
    }
}
