//! Checks that a Simplex node's explanations are true and suffice, by the rules of the paper.
//!
//! The oracle reads only states and messages. It counts votes and quorums itself.

use std::collections::{BTreeMap, BTreeSet};

use kvraft_core_api::{Consensus, Status};
use kvraft_simplex::requests::Request;
use kvraft_simplex::{Block, Digest, Kind, Message, Simplex, Statement, View, Vote};
use kvraft_types::NodeId;

use super::super::reason::{Obstacle, Reason};
use crate::stepper::entry_text::write_text;
use crate::stepper::frame::node_list;
use crate::stepper::tests::decision::{Decision, Ground, ground, subsets};
use crate::stepper::tests::replay::{Move, Oracle};

type Signers = BTreeMap<Statement, BTreeSet<NodeId>>;

#[derive(Default)]
pub struct Memory {
    nodes: BTreeMap<NodeId, Knowledge>,
    /// Writes that clients have sent.
    writes: BTreeSet<String>,
    /// Blocks in which a liar has put a write that no client had sent by then, with that write.
    forgeries: BTreeMap<Digest, String>,
}

/// Messages that one node has sent and received.
#[derive(Default)]
struct Knowledge {
    ever: Signers,
    since_start: Signers,
    /// Its own statements before the latest move, and those that this move has added.
    signed: BTreeSet<Statement>,
    newly_signed: BTreeSet<Statement>,
    blocks: BTreeMap<Digest, Block>,
    /// Views that the nodes have named, for each of its rounds of reads.
    answers: BTreeMap<Digest, BTreeSet<NodeId>>,
}

impl Knowledge {
    fn add(&mut self, vote: Vote) {
        self.ever.entry(vote.statement).or_default().insert(vote.signer);
        self.since_start.entry(vote.statement).or_default().insert(vote.signer);
    }

    fn see(&mut self, message: &Message) {
        message.votes().for_each(|vote| self.add(vote));
        self.blocks.extend(message.blocks().iter().map(|it| (it.hash(), it.clone())));
    }
}

impl Memory {
    /// Returns the write in a proposal that no client has sent.
    fn forgery(&self, message: &Message) -> Option<String> {
        let Message::Propose { block, .. } = message else { return None };
        self.forgeries.get(&block.hash()).cloned()
    }

    fn facts<'a>(&'a self, made: &'a Move<'a, Simplex>, id: NodeId) -> Facts<'a> {
        Facts {
            made,
            memory: self,
            known: &self.nodes[&id],
            old: made.before.core(id).unwrap().status(),
            new: made.after.core(id).unwrap().status(),
            received: made.received_by(id),
            sent: made.sent_by(id),
        }
    }
}

impl Oracle<Simplex> for Memory {
    fn observe(&mut self, made: &Move<'_, Simplex>) {
        if made.is_command("propose") {
            self.writes.extend(made.command[2..].iter().cloned());
        }
        let lie =
            made.command.last().filter(|it| made.is_command("lie") && !self.writes.contains(*it));
        if let Some(write) = lie {
            let blocks = made.after.network.sent.iter().flat_map(|it| it.message.blocks());
            self.forgeries.extend(blocks.map(|block| (block.hash(), write.clone())));
        }
        for id in made.after.node_ids() {
            let received = made.received_by(id).filter(|(_, it)| self.forgery(it).is_none());
            let known = self.nodes.entry(id).or_default();
            known.signed.append(&mut known.newly_signed);
            if made.has_restarted(id) {
                known.since_start.clear();
            }
            if let Some((from, message)) = received {
                known.see(message);
                if let Message::InView { nonce, .. } = message {
                    known.answers.entry(*nonce).or_default().insert(from);
                }
            }
            for (_, message) in made.sent_by(id) {
                let (Message::Vote(vote) | Message::Propose { vote, .. }) = message else {
                    continue;
                };
                known.add(*vote);
                known.blocks.extend(message.blocks().iter().map(|it| (it.hash(), it.clone())));
                if !known.signed.contains(&vote.statement) {
                    known.newly_signed.insert(vote.statement);
                }
            }
        }
    }

    fn is_true(&self, made: &Move<'_, Simplex>, id: NodeId, reason: &Reason) -> bool {
        self.facts(made, id).is_true(reason)
    }

    fn decisions(&self, made: &Move<'_, Simplex>, id: NodeId) -> Vec<Decision> {
        let facts = self.facts(made, id);
        let signatures = facts.known.newly_signed.iter().map(|it| facts.signature(*it));
        let others = [
            facts.vote_count(),
            facts.withheld_vote(),
            facts.new_view(),
            facts.withheld_finalize(),
            facts.fetch(),
            facts.served_read(),
        ];
        signatures.chain(others.into_iter().flatten()).chain(facts.commits()).collect()
    }
}

/// One node's part in a move.
struct Facts<'a> {
    made: &'a Move<'a, Simplex>,
    memory: &'a Memory,
    known: &'a Knowledge,
    old: Status,
    new: Status,
    received: Option<(NodeId, &'a Message)>,
    sent: Vec<(NodeId, &'a Message)>,
}

impl Facts<'_> {
    fn size(&self) -> usize {
        self.new.configuration.voters.len()
    }

    /// Two quorums must share more nodes than can lie, which is fewer than a third.
    fn quorum(&self) -> usize {
        let liars = (self.size() - 1) / 3;
        (self.size() + liars) / 2 + 1
    }

    fn proposer(&self, view: View) -> NodeId {
        NodeId(view.0 % self.size() as u64 + 1)
    }

    /// Returns the statements for which the node has seen the votes of a quorum.
    fn certified(&self) -> impl Iterator<Item = Statement> {
        self.known.ever.iter().filter(|(_, by)| by.len() >= self.quorum()).map(|(it, _)| *it)
    }

    fn has_signed(&self, view: View, kind: Kind) -> Option<Statement> {
        self.known.signed.iter().copied().find(|it| (it.view(), it.kind()) == (view, kind))
    }

    fn has_sent(&self, is_wanted: impl Fn(NodeId, &Message) -> bool) -> bool {
        self.sent.iter().any(|(to, message)| is_wanted(*to, message))
    }

    fn blocks_in_log(&self) -> Vec<Block> {
        let log = self.made.after.log(self.new.id);
        log.entries.chunk_by(|a, b| a.term == b.term).filter_map(Block::from_entries).collect()
    }

    fn signature(&self, statement: Statement) -> Decision {
        let view = statement.view();
        let (name, is_permitted, mut ground) = match statement {
            Statement::Propose { .. } => {
                ("proposes", self.proposer(view) == self.new.id, ground!["proposer of view {view}"])
            }
            Statement::Notarize { block, .. } => {
                let has_block = self.known.blocks.contains_key(&block);
                ("notarizes", has_block, ground!["first valid block of view {view}"])
            }
            Statement::Nullify { .. } if self.made.is_command("campaign") => {
                ("nullifies on request", true, ground!["on request"])
            }
            Statement::Nullify { .. } => {
                ("nullifies", view >= self.old.term, ground!["timer has expired", "view {view}"])
            }
            Statement::Finalize { block, .. } => {
                let is_notarized =
                    self.certified().any(|it| it == Statement::Notarize { view, block });
                let ground = ground!["quorum has notarized", "not signed Nullify({view})"];
                (
                    "finalizes",
                    is_notarized && self.has_signed(view, Kind::Nullify).is_none(),
                    ground,
                )
            }
        };
        ground.push(format!("signs {statement}"));
        let is_first = self.has_signed(view, statement.kind()).is_none();
        Decision::new(name, (is_permitted && is_first).then_some(ground))
    }

    fn vote_count(&self) -> Option<Decision> {
        let (_, Message::Vote(vote)) = self.received? else { return None };
        let statement = vote.statement;
        let mut signers = self.known.since_start[&statement].clone();
        // The node signs only after it has counted this vote.
        if self.known.newly_signed.contains(&statement) {
            signers.remove(&self.new.id);
        }
        let quorum = self.quorum();
        let size = self.size();
        // A restart loses single votes, but may keep a certificate.
        let all = subsets(&self.known.ever[&statement]).into_iter();
        let quorums = all.filter(|it| it.len() >= quorum).map(node_list);
        let mut grounds =
            Vec::from_iter(quorums.map(|nodes| ground!["{statement}", "a quorum ({nodes})"]));
        if signers.len() >= quorum {
            return Some(Decision::new("has a quorum", grounds));
        }
        let signers = node_list(signers);
        grounds.push(ground!["{statement}", "from {signers},", "{quorum} of the {size}"]);
        Some(Decision::new("lacks a quorum", grounds))
    }

    /// A node votes for the first valid proposal of its current view, once it has the ancestors.
    fn withheld_vote(&self) -> Option<Decision> {
        let (_, message @ Message::Propose { block, .. }) = self.received? else { return None };
        if let Some(write) = self.memory.forgery(message) {
            let ground = ground!["{write} lacks a client's signature"];
            let is_unchanged = self.old == self.new && self.sent.is_empty();
            return Some(Decision::new("rejects a forgery", is_unchanged.then_some(ground)));
        }
        let view = block.view();
        let is_vote = |it: &Statement| (it.view(), it.kind()) == (view, Kind::Notarize);
        if self.known.newly_signed.iter().any(is_vote) {
            return None;
        }
        let ground = match self.has_signed(view, Kind::Notarize).and_then(|it| it.block()) {
            _ if view < self.new.term => ground!["has left view {view}"],
            Some(earlier) => ground!["already voted for block {earlier} in view {view}"],
            None => ground!["lacks an earlier block"],
        };
        Some(Decision::new("does not vote", [ground]))
    }

    /// A certificate of any kind ends its view.
    fn new_view(&self) -> Option<Decision> {
        let view = self.new.term;
        let grounds =
            self.certified().filter(|it| it.view().next() == view).flat_map(|statement| {
                let quorums = subsets(&self.known.ever[&statement]).into_iter();
                let quorums = quorums.filter(|it| it.len() >= self.quorum()).map(node_list);
                quorums.map(move |nodes| ground!["enters view {view}", "({nodes})", "{statement}"])
            });
        (view > self.old.term).then(|| Decision::new("enters a view", grounds))
    }

    /// A node that has given up a view never finalizes it.
    fn withheld_finalize(&self) -> Option<Decision> {
        let view = self.old.term;
        self.has_signed(view, Kind::Nullify)?;
        let is_notarization = |it: Statement| (it.view(), it.kind()) == (view, Kind::Notarize);
        let passes_on = |_, it: &Message| it.certificates().any(|it| is_notarization(it.statement));
        let is_notarized = self.new.term > view && self.has_sent(passes_on);
        let ground = ground!["not sign Finalize", "has signed Nullify({view})"];
        is_notarized.then(|| Decision::new("does not finalize", [ground]))
    }

    fn fetch(&self) -> Option<Decision> {
        let view = self.sent.iter().find_map(|(_, message)| match message {
            Message::Fetch { view, .. } => Some(*view),
            _ => None,
        })?;
        let is_certified = self.certified().any(|it| it.view() == view && it.block().is_some());
        let ground = ground!["quorum has voted for a block of view {view}", "it lacks"];
        Some(Decision::new("fetches", is_certified.then_some(ground)))
    }

    /// A finalization commits its block and all ancestors.
    fn commits(&self) -> Vec<Decision> {
        let is_new = |it: &Block| {
            (self.old.commit_index.next()..=self.new.commit_index).contains(&it.last_index())
        };
        let blocks = self.blocks_in_log().into_iter().filter(is_new);
        let decision = |block: Block| {
            let is_final =
                self.certified().any(|it| it.kind() == Kind::Finalize && it.view() >= block.view());
            let mut ground: Ground = block.commands().iter().map(write_text).collect();
            ground.extend(ground!["applies", "quorum has finalized its block or a later one"]);
            Decision::new("commits", is_final.then_some(ground))
        };
        blocks.filter(|it| !it.commands().is_empty()).map(decision).collect()
    }

    fn served_read(&self) -> Option<Decision> {
        let has_quorum =
            self.known.answers.values().any(|others| others.len() + 1 >= self.quorum());
        let has_block = self.blocks_in_log().iter().any(|it| !it.header().reads.is_empty());
        let by_quorum =
            ground!["quorum has named", "after the read arrived", "committed or skipped"];
        let by_block = ground!["committed a block", "after the read arrived"];
        let grounds =
            has_quorum.then_some(by_quorum).into_iter().chain(has_block.then_some(by_block));
        self.made.has_served_read(self.new.id).then(|| Decision::new("serves a read", grounds))
    }

    /// Checks a reason about a received message.
    fn is_true_of(&self, sender: NodeId, message: &Message, reason: &Reason) -> bool {
        match (reason, message) {
            (Reason::GetsRequests { from, count }, Message::Requests { requests, .. }) => {
                (*from, *count) == (sender, requests.len())
            }
            (
                Reason::GetsProposal { from, view, block, writes },
                Message::Propose { block: sent, .. },
            ) => {
                (*from, *view, *block) == (sender, sent.view(), sent.hash())
                    && sender == self.proposer(*view)
                    && sent.commands().iter().map(write_text).eq(writes.iter().cloned())
            }
            (Reason::RejectsForgery { from, .. }, Message::Propose { .. }) => *from == sender,
            (Reason::DoesNotNotarize { block, obstacle }, Message::Propose { block: sent, .. }) => {
                let parent =
                    sent.justification().parent.as_ref().and_then(|it| it.statement.block());
                let has_parent =
                    parent.is_none_or(|it| self.blocks_in_log().iter().any(|own| own.hash() == it));
                *block == sent.hash() && (*obstacle != Obstacle::LacksAncestor || !has_parent)
            }
            (Reason::Counts { from, statement, .. }, Message::Vote(vote)) => {
                (*from, *statement) == (sender, vote.statement)
            }
            (Reason::GetsCertificate { statement, signers }, Message::Certificate(it)) => {
                *statement == it.statement
                    && signers.iter().eq(it.signatures.keys())
                    && signers.len() >= self.quorum()
            }
            (Reason::GetsProgress { from, is_behind }, Message::Progress(_)) => {
                let answers =
                    |to, it: &Message| to == sender && matches!(it, Message::Certificate(_));
                *from == sender && *is_behind == self.has_sent(answers)
            }
            (Reason::GetsBlocks { from, count }, Message::Blocks { blocks, .. }) => {
                (*from, *count) == (sender, blocks.len())
            }
            (Reason::IsAskedForBlocks { from }, Message::Fetch { .. }) => {
                *from == sender
                    && self.has_sent(|to, it| to == sender && matches!(it, Message::Blocks { .. }))
            }
            (Reason::TellsView { from, view }, Message::WhichView { nonce }) => {
                self.sent.contains(&(*from, &Message::InView { nonce: *nonce, view: *view }))
            }
            (Reason::LearnsView { from, view }, Message::InView { view: named, .. }) => {
                (*from, view) == (sender, named)
            }
            (Reason::GetsEvidence { from }, Message::Evidence(_)) => *from == sender,
            _ => false,
        }
    }

    fn is_true(&self, reason: &Reason) -> bool {
        let signs = |statement| self.known.newly_signed.contains(&statement);
        match reason {
            Reason::KeepsRequest => self.made.is_command("propose"),
            Reason::HoldsRead => self.new.pending_reads > self.old.pending_reads,
            Reason::RefusesRequest { .. } => self.old == self.new,
            &Reason::Proposes { view, block, has_requests } => {
                let is_loaded = self.known.blocks[&block].requests().next().is_some();
                signs(Statement::Propose { view, block }) && has_requests == is_loaded
            }
            &Reason::Notarizes { view, block } => signs(Statement::Notarize { view, block }),
            &Reason::Nullifies { view, .. } => signs(Statement::Nullify { view }),
            &Reason::Finalizes { view, block } => signs(Statement::Finalize { view, block }),
            Reason::DoesNotFinalize { view } => self.has_signed(*view, Kind::Nullify).is_some(),
            Reason::EntersView { view, statement, signers } => {
                *view <= self.new.term && signers.is_subset(&self.known.ever[statement])
            }
            Reason::Applies { writes } => writes.iter().all(|it| self.memory.writes.contains(it)),
            Reason::Repeats => self.has_sent(|_, it| matches!(it, Message::Progress(_))),
            Reason::Fetches { peer, .. } => {
                self.has_sent(|to, it| to == *peer && matches!(it, Message::Fetch { .. }))
            }
            Reason::OrdersRead => self.has_sent(|_, message| match message {
                Message::Requests { requests, .. } => {
                    requests.iter().any(|it| matches!(it, Request::Read(_)))
                }
                _ => false,
            }),
            Reason::AnswersRead { index, .. } => {
                self.made.has_served_read(self.new.id) && *index <= self.new.commit_index
            }
            Reason::ProvesLie(evidence) => {
                let has_seen =
                    |it| self.known.ever.get(it).is_some_and(|by| by.contains(&evidence.culprit()));
                evidence.votes.iter().all(|vote| has_seen(&vote.statement))
            }
            _ => {
                self.received.is_some_and(|(from, message)| self.is_true_of(from, message, reason))
            }
        }
    }
}
