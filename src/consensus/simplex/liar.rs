//! A node that lies on purpose.
//!
//! A [`Liar`] is a [`Signer`] that sits between an honest core and the network. It sees what
//! arrives, and replaces what the core sends. The core needs no code for lying, and keeps the liar
//! in step with the group.
//!
//! Each choice depends only on the seed, the view and the receiver. So a repeated message carries
//! the same lie, and a seed replays a run.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use kvraft_core_api::{CommandCheck, Config, Entry, Lie, Payload, Signer};
use kvraft_types::{NodeId, Random};

use crate::block::Header;
use crate::keys::{Keyring, Scheme};
use crate::{
    Block, Certificate, Digest, Evidence, GENESIS, Kind, Message, Simplex, Statement, View, Vote,
    Voters,
};

/// Number of views by which a liar overstates its progress.
const FEIGNED_LEAD: u64 = 1_000_000;

/// Filter for the messages of one node. See the [module](self).
#[derive(Clone, Debug)]
pub struct Liar<S> {
    keys: Keyring<S>,
    lies: BTreeSet<Lie>,
    voters: Voters,
    seed: u64,
    /// Shortest timeout of a view.
    timeout: Duration,
    /// Hashes of its last block and of that block's rival.
    rival: Option<(Digest, Digest)>,
    /// Last proposal of another node, and last `Notarize`.
    seen_block: Option<Block>,
    seen_vote: Option<Vote>,
}

impl<S: Scheme> Liar<S> {
    pub fn new(keys: Keyring<S>, lies: BTreeSet<Lie>, voters: Voters, config: &Config) -> Liar<S> {
        let (seed, timeout) = (config.seed, config.election_timeout.start);
        Liar { keys, lies, voters, seed, timeout, rival: None, seen_block: None, seen_vote: None }
    }

    /// Notes a message from another node, as material for forgeries.
    pub fn observe(&mut self, message: &Message) {
        match message {
            Message::Propose { block, .. } => self.seen_block = Some(block.clone()),
            Message::Vote(vote) if vote.statement.kind() == Kind::Notarize => {
                self.seen_vote = Some(*vote);
            }
            _ => {}
        }
    }

    /// Returns true for about half of all pairs of `view` and `target`, if it tells this lie.
    fn tells(&self, lie: Lie, view: View, target: u64) -> bool {
        let mix = |seed, number| Random::from_seed(seed ^ number).bits();
        let choice = [lie as u64, view.0, target].into_iter().fold(self.seed, mix);
        self.lies.contains(&lie) && choice & 1 == 1
    }

    fn propose(&mut self, to: NodeId, mut block: Block) -> Option<Message> {
        let view = block.view();
        if self.lies.contains(&Lie::ProposeNothing) {
            return None;
        }
        if let Some(last) = self.seen_block.as_ref().filter(|last| last.view() < view)
            && self.tells(Lie::ForgeProofs, view, 0)
        {
            // The new block takes the place of the last one, without proof that it may.
            let forged = Block::new(Header { view, ..last.header().clone() }, Vec::new());
            self.rival = Some((block.hash(), forged.hash()));
            block = forged;
        } else if self.tells(Lie::Equivocate, view, to.0) {
            let rival = altered(&block);
            self.rival = Some((block.hash(), rival.hash()));
            block = rival;
        }
        let vote = self.keys.vote(Statement::Propose { view, block: block.hash() })?;
        Some(Message::Propose { vote, block })
    }

    fn vote(&mut self, to: NodeId, vote: Vote) -> Vec<Message> {
        let (view, mut statement) = (vote.statement.view(), vote.statement);
        let backs_rival =
            self.tells(Lie::Equivocate, view, to.0) || self.tells(Lie::ForgeProofs, view, 0);
        if let Statement::Notarize { block, .. } | Statement::Finalize { block, .. } =
            &mut statement
            && let Some((_, rival)) = self.rival.filter(|(own, _)| own == block && backs_rival)
        {
            *block = rival;
        }
        let mut statements = vec![statement];
        if let (Some(block), true) = (statement.block(), self.lies.contains(&Lie::ForgetVotes)) {
            statements.extend([Statement::Finalize { view, block }, Statement::Nullify { view }]);
        }
        let mut messages = self.forge_proofs(vote);
        messages
            .extend(statements.into_iter().filter_map(|it| self.keys.vote(it)).map(Message::Vote));
        messages
    }

    fn pass_on(&mut self, certificate: Certificate) -> Vec<Message> {
        let finalize = match certificate.statement {
            Statement::Notarize { view, block } if self.lies.contains(&Lie::ForgetVotes) => {
                self.keys.vote(Statement::Finalize { view, block })
            }
            _ => None,
        };
        [Message::Certificate(certificate)].into_iter().chain(finalize.map(Message::Vote)).collect()
    }

    /// Returns a certificate with its own signature in everyone's name, and false evidence.
    fn forge_proofs(&self, own: Vote) -> Vec<Message> {
        if !self.lies.contains(&Lie::ForgeProofs) {
            return Vec::new();
        }
        let signatures = self.voters.iter().map(|id| (id, own.signature)).collect();
        let certificate = Certificate { statement: own.statement, signatures };
        let accusation = self.seen_vote.map(|real| {
            let (view, block) = (real.statement.view(), Digest::default());
            let forged = Vote { statement: Statement::Notarize { view, block }, ..real };
            Message::Evidence(Box::new(Evidence { votes: [real, forged] }))
        });
        [Message::Certificate(certificate)].into_iter().chain(accusation).collect()
    }

    /// Answers the question of a reader: with a view that lets it miss writes, with one that it
    /// never reaches, or not at all.
    fn report_view(&self, to: NodeId, nonce: Digest, mut view: View) -> Option<Message> {
        if self.tells(Lie::VoteSelectively, view, to.0) {
            return None;
        }
        if self.lies.contains(&Lie::ForgetVotes) || self.tells(Lie::Equivocate, view, to.0) {
            view = GENESIS.next();
        } else if self.lies.contains(&Lie::ForgeHistory) {
            view.0 += FEIGNED_LEAD;
        }
        Some(Message::InView { nonce, view })
    }

    fn forge_history(&self, mut message: Message) -> Message {
        match &mut message {
            Message::Progress(progress) => {
                progress.view.0 += FEIGNED_LEAD;
                progress.notarized.0 += FEIGNED_LEAD;
                progress.finalized.0 += FEIGNED_LEAD;
            }
            Message::Blocks { blocks, .. } => {
                blocks.last_mut().into_iter().for_each(|block| *block = altered(block));
            }
            // Its other offers are true, so that it is asked for the file.
            Message::SnapshotOffer(offer) if self.tells(Lie::ForgeHistory, offer.view, 0) => {
                offer.content.digest = Digest::default();
            }
            Message::Snapshot { chunk, .. } => {
                chunk.data = chunk.data.iter().map(|byte| byte ^ 1).collect();
            }
            _ => {}
        }
        message
    }
}

impl<S: Scheme> Signer<Simplex> for Liar<S> {
    fn sign(&mut self, request: Message) -> Option<Message> {
        self.keys.sign(request)
    }

    fn verify(
        &mut self,
        core: &Simplex,
        message: &Message,
        check: CommandCheck,
    ) -> Result<bool, String> {
        self.observe(message);
        self.keys.verify(core, message, check)
    }

    fn find_forged(&self, core: &Simplex, commands: &[&Bytes]) -> Vec<usize> {
        self.keys.find_forged(core, commands)
    }

    fn repair_entry(&self, entry: Entry) -> Entry {
        let forged = Entry { payload: Payload::Command("forged".into()), ..entry };
        if self.lies.contains(&Lie::ForgeHistory) { forged } else { entry }
    }

    fn delay(&self) -> Duration {
        if self.lies.contains(&Lie::AnswerLate) { self.timeout * 9 / 10 } else { Duration::ZERO }
    }

    fn outgoing(&mut self, to: NodeId, message: Message) -> Vec<Message> {
        let mut messages = match message {
            Message::Propose { block, .. } => self.propose(to, block).into_iter().collect(),
            Message::Vote(vote) => self.vote(to, vote),
            Message::Certificate(certificate) => self.pass_on(certificate),
            Message::InView { nonce, view } => {
                self.report_view(to, nonce, view).into_iter().collect()
            }
            other if self.lies.contains(&Lie::ForgeHistory) => vec![self.forge_history(other)],
            other => vec![other],
        };
        messages.retain(|message| match message {
            Message::Vote(Vote { statement, .. })
            | Message::Certificate(Certificate { statement, .. }) => {
                let receiver = to.0 << 3 | statement.kind() as u64;
                !self.tells(Lie::VoteSelectively, statement.view(), receiver)
            }
            _ => true,
        });
        messages
    }
}

/// Returns a different block for the same place in the chain.
fn altered(block: &Block) -> Block {
    let mut header = block.header().clone();
    header.reads.push(block.hash());
    Block::new(header, block.commands().iter().skip(1).cloned().collect())
}
