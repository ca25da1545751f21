//! Checks of a message that need nothing but the list of voters.
//!
//! A message that fails them changes nothing, and is reported as
//! [`Effect::PeerRejected`](kvraft_core_api::Effect::PeerRejected). No honest node sends one.
//! Signatures are checked before, by [`keys`](crate::keys).

use kvraft_types::NodeId;
use kvraft_types::known_bugs::ByzantineBug;

use crate::block::MAX_NUMBER;
use crate::message::with_notarizations;
use crate::proposal::{MAX_BLOCK_BYTES, may_carry_requests};
use crate::{Block, Certificate, GENESIS, Kind, Message, Simplex, Statement, View, Vote};

/// Returns an error with the formatted text unless `condition` holds.
macro_rules! require {
    ($condition:expr, $($text:tt)*) => {
        if !$condition {
            return Err(format!($($text)*));
        }
    };
}

impl Simplex {
    pub(crate) fn validate(&self, from: NodeId, message: &Message) -> Result<(), String> {
        require!(self.voters.contains(from), "node {from} is not a voter");
        message.certificates().try_for_each(|it| self.validate_certificate(it))?;
        message.blocks().iter().try_for_each(|block| self.validate_block(block))?;
        match message {
            Message::Sign(_) => Err("a node signs only what its own core asks for".into()),
            Message::Requests { requests, .. } => {
                let size = requests.iter().map(|request| request.size()).max().unwrap_or(0);
                require!(size <= MAX_BLOCK_BYTES, "a request of {size} bytes fits in no block");
                Ok(())
            }
            Message::Propose { vote, block } => {
                let (view, proposer) = (block.view(), self.voters.proposer(block.view()));
                require!(from == proposer, "the proposer of view {view} is node {proposer}");
                let statement = Statement::Propose { view, block: block.hash() };
                require!(vote.statement == statement, "the proposal is signed for another block");
                validate_vote(from, vote)
            }
            Message::Vote(vote) => {
                let is_proposal = vote.statement.kind() == Kind::Propose;
                require!(!is_proposal || from == self.id(), "the proposal has no block");
                validate_vote(from, vote)
            }
            Message::Blocks { blocks, notarization } => {
                for (block, proof) in with_notarizations(blocks, notarization) {
                    let view = block.view();
                    let statement = Statement::Notarize { view, block: block.hash() };
                    let is_proven = proof.as_ref().is_some_and(|it| it.statement == statement);
                    require!(is_proven, "the block of view {view} lacks its notarization");
                }
                Ok(())
            }
            Message::Fetch { from, .. } => validate_number("index", from.0),
            Message::SnapshotOffer(offer) => validate_number("index", offer.index.0),
            Message::FetchSnapshot { offset, .. } => validate_number("offset", *offset),
            Message::Evidence(evidence) => {
                let culprit = evidence.culprit();
                require!(self.voters.contains(culprit), "the accused node {culprit} is no voter");
                require!(evidence.is_contradiction(), "the evidence shows no contradiction");
                Ok(())
            }
            Message::Certificate(_)
            | Message::Progress(_)
            | Message::Snapshot { .. }
            | Message::WhichView { .. }
            | Message::InView { .. } => Ok(()),
        }
    }

    fn validate_certificate(&self, certificate: &Certificate) -> Result<(), String> {
        let Certificate { statement, signatures } = certificate;
        validate_view(statement.view())?;
        require!(statement.kind() != Kind::Propose, "a proposal has no certificate");
        for signer in signatures.keys() {
            require!(self.voters.contains(*signer), "signer {signer} of {statement} is no voter");
        }
        let (count, quorum) = (signatures.len(), self.voters.quorum());
        require!(count >= quorum, "{statement} has {count} signatures, but needs {quorum}");
        Ok(())
    }

    /// Checks the third rule of [safety](crate#why-it-is-safe): a block skips only nullified views.
    fn validate_block(&self, block: &Block) -> Result<(), String> {
        let (view, justification) = (block.view(), block.justification());
        validate_view(view)?;
        let is = |it: &Option<Certificate>, kind| it.iter().all(|it| it.statement.kind() == kind);
        let parent = justification.parent_view();
        require!(
            is(&justification.parent, Kind::Notarize) && parent < view,
            "the block of view {view} has no notarized parent in an earlier view"
        );
        let between = (parent.0 + 1..view.0).map(|view| Statement::Nullify { view: view.into() });
        require!(
            justification.skipped.iter().map(|it| it.statement).eq(between)
                || self.has_bug(ByzantineBug::SkipUnproven),
            "the block of view {view} follows view {parent} without a nullification of each view \
             between them"
        );
        let finalized = justification.finalized.as_ref().map_or(GENESIS, Certificate::view);
        require!(
            is(&justification.finalized, Kind::Finalize) && finalized <= parent,
            "the block of view {view} shows no finalization of an ancestor"
        );
        let bytes = block.request_bytes();
        let limit = if may_carry_requests(view, finalized) { MAX_BLOCK_BYTES } else { 0 };
        require!(
            bytes <= limit,
            "the block of view {view} has {bytes} bytes of requests; the limit is {limit}"
        );
        Ok(())
    }
}

fn validate_vote(from: NodeId, vote: &Vote) -> Result<(), String> {
    require!(vote.signer == from, "the vote is that of node {}", vote.signer);
    validate_view(vote.statement.view())
}

fn validate_view(view: View) -> Result<(), String> {
    require!(view > GENESIS, "view {view} precedes the first view");
    validate_number("view", view.0)
}

fn validate_number(what: &str, number: u64) -> Result<(), String> {
    require!(number <= MAX_NUMBER, "{what} {number} is implausibly large");
    Ok(())
}
