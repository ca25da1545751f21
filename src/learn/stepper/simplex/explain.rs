//! Reasons for one step of a Simplex core.
//!
//! The core's effects and its new state give each decision. This module only collects the facts
//! behind it.

use std::collections::{BTreeMap, BTreeSet};

use kvraft_core_api::{Effect, Input, Payload, Refusal};
use kvraft_simplex::requests::Request;
use kvraft_simplex::{Block, Certificate, Digest, Kind, Message, Simplex, Statement, View, Voters};
use kvraft_types::NodeId;

use super::reason::{Obstacle, Reason};
use crate::stepper::entry_text::{content, write_text};
use crate::stepper::stepped_core::Transition;

type Step<'a> = Transition<'a, Simplex>;

#[derive(Clone, Default)]
pub struct Notes {
    /// Nodes whose vote for a statement this node has seen.
    signers: BTreeMap<Statement, BTreeSet<NodeId>>,
    /// Nonce of its latest round of reads.
    nonce: Option<Digest>,
}

/// Returns the reasons in the order in which the core has acted on them.
pub fn reasons(step: &Step, notes: &mut Notes) -> Vec<Reason> {
    if let Input::Receive { message, .. } = step.input {
        for vote in message.votes() {
            notes.signers.entry(vote.statement).or_default().insert(vote.signer);
        }
    }
    let mut reasons = Vec::from_iter(input(step, notes));
    reasons.extend(new_view(step));
    reasons.extend(withheld_notarize(step));
    reasons.extend(withheld_finalize(step));
    let proofs = step.core.evidence().filter(|it| step.old_core.evidence().all(|old| old != *it));
    reasons.extend(proofs.map(|it| Reason::ProvesLie(Box::new(*it))));
    reasons.extend(step.effects.iter().filter_map(|it| effect(step, it, notes)));
    for (_, message) in step.sent() {
        if let Message::WhichView { nonce } = message {
            notes.nonce = Some(*nonce);
        }
    }
    reasons
}

fn has_sent(step: &Step, is_wanted: impl Fn(&Message) -> bool) -> bool {
    step.sent().any(|(_, message)| is_wanted(message))
}

fn input(step: &Step, notes: &Notes) -> Option<Reason> {
    let is_refused =
        |it: &Effect<_>| matches!(it, Effect::Refuse { .. } | Effect::PeerRejected { .. });
    let orders_read = |message: &Message| match message {
        Message::Requests { requests, .. } => {
            requests.iter().any(|it| matches!(it, Request::Read(_)))
        }
        _ => false,
    };
    match step.input {
        _ if step.effects.iter().any(is_refused) => None,
        Input::Read { .. } => Some(Reason::HoldsRead),
        Input::Propose(_) => Some(Reason::KeepsRequest),
        Input::Elapsed if has_sent(step, |it| matches!(it, Message::Progress(_))) => {
            Some(Reason::Repeats)
        }
        Input::Elapsed if has_sent(step, orders_read) => Some(Reason::OrdersRead),
        Input::Receive { from, message } if *from != step.after.id => {
            receive(step, *from, message, notes)
        }
        _ => None,
    }
}

fn receive(step: &Step, from: NodeId, message: &Message, notes: &Notes) -> Option<Reason> {
    Some(match message {
        Message::Requests { requests, .. } => Reason::GetsRequests { from, count: requests.len() },
        Message::Propose { block, .. } => Reason::GetsProposal {
            from,
            view: block.view(),
            block: block.hash(),
            writes: block.commands().iter().map(write_text).collect(),
        },
        Message::Vote(vote) => {
            // A certificate on the disk outlives the notes.
            let stored = step.old_core.hard_state().certificates;
            let certificate = stored.iter().find(|it| it.statement == vote.statement);
            let voters = Voters::new(&step.after.configuration.voters);
            Reason::Counts {
                from,
                statement: vote.statement,
                signers: certificate
                    .map_or_else(|| notes.signers[&vote.statement].clone(), signers),
                quorum: voters.quorum(),
                voters: voters.count(),
            }
        }
        Message::Certificate(it) => {
            Reason::GetsCertificate { statement: it.statement, signers: signers(it) }
        }
        Message::Progress(_) => {
            let answers =
                |(to, it): (_, &Message)| to == from && matches!(it, Message::Certificate(_));
            Reason::GetsProgress { from, is_behind: step.sent().any(answers) }
        }
        Message::Fetch { .. } => Reason::IsAskedForBlocks { from },
        Message::Blocks { blocks, .. } => Reason::GetsBlocks { from, count: blocks.len() },
        Message::Evidence(_) => Reason::GetsEvidence { from },
        Message::WhichView { .. } => Reason::TellsView { from, view: step.before.term },
        Message::InView { view, .. } => Reason::LearnsView { from, view: *view },
        // Scripts for this core take no snapshots.
        _ => return None,
    })
}

fn signers(certificate: &Certificate) -> BTreeSet<NodeId> {
    certificate.signatures.keys().copied().collect()
}

/// Returns the certificates that are news to the node, which passes those on.
fn passed_on<'a>(step: &'a Step) -> impl Iterator<Item = &'a Certificate> {
    step.sent().filter_map(|(_, message)| match message {
        Message::Certificate(certificate) => Some(certificate),
        _ => None,
    })
}

fn new_view(step: &Step) -> Option<Reason> {
    let view = Some(step.after.term).filter(|view| *view > step.before.term)?;
    let opener = passed_on(step).find(|it| it.view().next() == view)?;
    Some(Reason::EntersView { view, statement: opener.statement, signers: signers(opener) })
}

fn own_statement(core: &Simplex, view: View, kind: Kind) -> Option<Statement> {
    core.hard_state().statements.into_iter().find(|it| (it.view(), it.kind()) == (view, kind))
}

fn withheld_notarize(step: &Step) -> Option<Reason> {
    let Input::Receive { message: Message::Propose { block, .. }, .. } = step.input else {
        return None;
    };
    let view = block.view();
    let earlier = own_statement(step.old_core, view, Kind::Notarize).and_then(|it| it.block());
    let obstacle = match earlier {
        _ if view < step.after.term => Obstacle::HasLeftView { view },
        Some(block) => Obstacle::HasVoted { view, block },
        None if own_statement(step.core, view, Kind::Notarize).is_some() => return None,
        None => Obstacle::LacksAncestor,
    };
    Some(Reason::DoesNotNotarize { block: block.hash(), obstacle })
}

fn withheld_finalize(step: &Step) -> Option<Reason> {
    let is_notarization = |it: &&Certificate| it.statement.kind() == Kind::Notarize;
    let mut views = passed_on(step).filter(is_notarization).map(Certificate::view);
    let view = views.find(|view| (step.before.term..step.after.term).contains(view))?;
    own_statement(step.old_core, view, Kind::Nullify).map(|_| Reason::DoesNotFinalize { view })
}

fn blocks_in_log<'a>(step: &'a Step) -> impl Iterator<Item = Block> + 'a {
    step.log.entries.chunk_by(|a, b| a.term == b.term).filter_map(Block::from_entries)
}

fn effect(step: &Step, effect: &Effect<Simplex>, notes: &Notes) -> Option<Reason> {
    Some(match effect {
        Effect::Send { message: Message::Sign(statement), .. } => signature(step, *statement)?,
        Effect::Send { to, message: Message::Fetch { view, .. }, .. } => {
            Reason::Fetches { peer: *to, view: *view }
        }
        Effect::Apply { entries, .. } => {
            let writes = entries.iter().filter(|it| matches!(it.payload, Payload::Command(_)));
            let writes = Vec::from_iter(writes.map(content));
            (!writes.is_empty()).then_some(Reason::Applies { writes })?
        }
        Effect::ServeRead { at, .. } => {
            let has_nonce =
                |it: Block| notes.nonce.is_some_and(|own| it.header().reads.contains(&own));
            let is_by_block =
                blocks_in_log(step).filter(|it| it.last_index() <= *at).any(has_nonce);
            Reason::AnswersRead { index: *at, is_by_block }
        }
        Effect::Refuse { why: Refusal::Invalid(why), .. } => {
            Reason::RefusesRequest { why: Some(why.clone()) }
        }
        Effect::Refuse { .. } => Reason::RefusesRequest { why: None },
        Effect::PeerRejected { from, why } => Reason::Invalid { from: *from, why: why.clone() },
        _ => return None,
    })
}

/// Explains a new statement. After a restart, a node signs its old ones again.
fn signature(step: &Step, statement: Statement) -> Option<Reason> {
    if own_statement(step.old_core, statement.view(), statement.kind()).is_some() {
        return None;
    }
    Some(match statement {
        Statement::Propose { view, block } => {
            let proposed = blocks_in_log(step).find(|it| it.view() == view);
            let has_requests = proposed.is_some_and(|it| it.requests().next().is_some());
            Reason::Proposes { view, block, has_requests }
        }
        Statement::Notarize { view, block } => Reason::Notarizes { view, block },
        Statement::Nullify { view } => {
            Reason::Nullifies { view, is_on_request: matches!(step.input, Input::Campaign) }
        }
        Statement::Finalize { view, block } => Reason::Finalizes { view, block },
    })
}
