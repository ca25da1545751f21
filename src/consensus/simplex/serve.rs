//! Answering a peer that asks for blocks ([`catch_up`](crate::catch_up)).
//!
//! Uncommitted blocks are in memory. Committed ones are read from the log, with at most one read
//! per peer in flight.

use std::collections::BTreeMap;

use kvraft_core_api::{Effect, Entry};
use kvraft_types::{LogIndex, NodeId};
use serde::{Deserialize, Serialize};

use crate::{Block, Certificate, Message, Simplex, View};

/// Maximum number of blocks in one answer. The receiver must verify two certificates for each,
/// however small the block is. If that outlasted its timeout, it would ask the next peer, and spend
/// its time on copies of one answer.
const BLOCKS_PER_ANSWER: usize = 32;

/// For each peer: the index that it has asked for, and the entries read so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct LogReads(BTreeMap<NodeId, (LogIndex, Vec<Entry>)>);

impl Simplex {
    pub(crate) fn serve(&mut self, peer: NodeId, from: LogIndex, view: View) {
        if from <= self.snapshots.compacted {
            self.offer_snapshot(peer);
        } else if from > self.chain.committed_index {
            self.serve_uncommitted(peer, from, view);
        } else if !self.log_reads.0.contains_key(&peer) {
            self.read_for(peer, from, Vec::new());
        }
    }

    fn serve_uncommitted(&mut self, peer: NodeId, from: LogIndex, view: View) {
        let branch = self.notarized_branch(view).or_else(|| self.parent_branch().ok());
        let (mut blocks, mut bytes) = (Vec::new(), 0);
        let missing = branch.into_iter().flatten().filter(|block| block.first_index() >= from);
        for block in missing.take(BLOCKS_PER_ANSWER) {
            bytes += block.size();
            if !blocks.is_empty() && bytes > self.config.max_message_bytes {
                break;
            }
            blocks.push(block);
        }
        let last = blocks.last().map(Block::view);
        let notarization = last.and_then(|view| self.certificates.notarizations.get(&view));
        self.send_blocks(peer, blocks, notarization.cloned());
    }

    fn read_for(&mut self, peer: NodeId, asked: LogIndex, entries: Vec<Entry>) {
        let (from, to) = (asked + entries.len() as u64, self.chain.committed_index);
        self.effect(Effect::ReadLog { from, to, max_bytes: self.config.max_message_bytes });
        self.log_reads.0.insert(peer, (asked, entries));
    }

    pub(crate) fn log_read_for_peers(&mut self, from: LogIndex, read: &[Entry]) {
        let waits = |_: &NodeId, (asked, entries): &mut (LogIndex, Vec<Entry>)| {
            *asked + entries.len() as u64 == from
        };
        let waiting: Vec<_> = self.log_reads.0.extract_if(.., waits).collect();
        for (peer, (asked, mut entries)) in waiting {
            let committed = self.chain.committed_index;
            entries.extend(read.iter().take_while(|entry| entry.index <= committed).cloned());
            let (Some(first), Some(last), false) =
                (entries.first(), entries.last(), read.is_empty())
            else {
                self.send_blocks(peer, Vec::new(), None);
                continue;
            };
            // A block is complete, and its notarization known, once the next header is read.
            if first.term == last.term && last.index < committed {
                self.read_for(peer, asked, entries);
            } else {
                self.serve_entries(peer, &entries);
            }
        }
    }

    fn serve_entries(&mut self, peer: NodeId, entries: &[Entry]) {
        let views = entries.chunk_by(|a, b| a.term == b.term);
        let blocks = views.take(BLOCKS_PER_ANSWER).map(Block::from_entries);
        // An index inside a block, which only a liar asks for, yields nothing.
        let mut blocks: Vec<Block> = blocks.collect::<Option<_>>().unwrap_or_default();
        let newest = self.certificates.notarizations.get(&self.chain.committed_view);
        let notarization = match (blocks.last(), newest) {
            (Some(last), Some(newest)) if newest.statement.block() == Some(last.hash()) => {
                Some(newest.clone())
            }
            _ => blocks.pop().and_then(|next| next.justification().parent.clone()),
        };
        self.send_blocks(peer, blocks, notarization);
    }

    fn send_blocks(&mut self, peer: NodeId, blocks: Vec<Block>, notarization: Option<Certificate>) {
        let message = match notarization.is_some() && !blocks.is_empty() {
            true => Message::Blocks { blocks, notarization },
            false => Message::Blocks { blocks: Vec::new(), notarization: None },
        };
        self.send(peer, message);
    }
}
