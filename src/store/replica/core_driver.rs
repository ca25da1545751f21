//! The boundary of the consensus core: its steps are recorded, and its messages wait for the disk
//! and are [signed and verified](super::byzantine).

use std::collections::{BTreeMap, VecDeque};

use crate::PeerMessage;
use crate::byzantine::check_command;
use crate::context::{Context, invalid};
use crate::recorder::Recorder;
use kvraft_core_api::{Consensus, Effect, Input, Signer};
use kvraft_kv::protocol::unsupported;
use kvraft_types::{Instant, NodeId, WriteId};

pub struct CoreDriver<C: Consensus> {
    pub core: C,
    pub recorder: Option<Box<dyn Recorder<C>>>,
    pub signer: Option<Box<dyn Signer<C>>>,
    /// Messages that wait until a write is durable.
    held: BTreeMap<WriteId, Vec<(NodeId, C::Message)>>,
    /// Messages that have passed the signer, and the times until which it delays them.
    signed: VecDeque<(Instant, NodeId, C::Message)>,
}

impl<C: Consensus> CoreDriver<C> {
    pub fn new(cx: &mut Context<C>, core: C) -> Self {
        publish_view(cx, &core);
        let (held, signed) = Default::default();
        CoreDriver { core, recorder: None, signer: None, held, signed }
    }

    pub fn step(&mut self, cx: &mut Context<C>, input: Input<C>) -> Vec<Effect<C>> {
        self.recorder.iter_mut().for_each(|recorder| recorder.before(&self.core, cx.now, &input));
        let before = self.core.checkpoint();
        let effects = self.core.step(cx.now, input);
        self.core.assert_invariants(&before);
        self.recorder.iter_mut().for_each(|recorder| recorder.after(&effects));
        publish_view(cx, &self.core);
        effects
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.signed.front().map(|(due, ..)| *due).into_iter().chain(self.core.next_deadline()).min()
    }

    /// Returns true if a peer's message is to be handled. Fails if no correct member sends it.
    pub fn verify(&mut self, message: &PeerMessage<C::Message>) -> Result<bool, String> {
        match (message, &mut self.signer) {
            _ if !C::FAULT_MODEL.capabilities().signatures => Ok(true),
            (PeerMessage::Consensus(it), Some(signer)) => {
                signer.verify(&self.core, it, check_command)
            }
            (PeerMessage::Consensus(_), None) => Err("this node has no keys to verify it".into()),
            // Only a quorum of equal hashes has any effect.
            (PeerMessage::StateHash { .. }, _) => Ok(true),
            (PeerMessage::RepairRequest { .. } | PeerMessage::RepairReply { .. }, _) => Ok(true),
            _ => Err(unsupported("forwards, upgrades and unverified snapshots")),
        }
    }

    /// Proposes the writes of this turn as one batch, except those with invalid signatures.
    pub fn propose(&self, cx: &mut Context<C>) {
        let mut batch = std::mem::take(&mut cx.proposals);
        if let Some(signer) = &self.signer {
            let commands: Vec<_> = batch.iter().map(|proposal| &proposal.command).collect();
            for at in signer.find_forged(&self.core, &commands).into_iter().rev() {
                let refusal = invalid("the signature of the write is invalid");
                cx.finish(batch.remove(at).ticket, refusal);
            }
        }
        if !batch.is_empty() {
            cx.inputs.push_back(Input::Propose(batch));
        }
    }

    pub fn hold(&mut self, until: WriteId, to: NodeId, message: C::Message) {
        self.held.entry(until).or_default().push((to, message));
    }

    /// Returns the messages of the first write, if that is durable.
    pub fn release(&mut self, durable: WriteId) -> Option<Vec<(NodeId, C::Message)>> {
        Some(self.held.first_entry().filter(|entry| *entry.key() <= durable)?.remove())
    }

    /// Sends a message of the core. With a message to itself, the core asks for a signature.
    pub fn send(&mut self, cx: &mut Context<C>, to: NodeId, message: C::Message) {
        match &mut self.signer {
            Some(signer) if to == cx.id => {
                let signed = signer.sign(message);
                cx.inputs.extend(signed.map(|message| Input::Receive { from: to, message }));
            }
            Some(signer) => {
                let (due, messages) = (cx.now + signer.delay(), signer.outgoing(to, message));
                self.signed.extend(messages.into_iter().map(|message| (due, to, message)));
            }
            None if to == cx.id && cx.capabilities().signatures => {}
            None => cx.send(to, PeerMessage::Consensus(message)),
        }
    }

    pub fn send_signed(&mut self, cx: &mut Context<C>) {
        while let Some((_, to, message)) = self.signed.pop_front_if(|(due, ..)| *due <= cx.now) {
            cx.send(to, PeerMessage::Consensus(message));
        }
    }
}

fn publish_view<C: Consensus>(cx: &mut Context<C>, core: &C) {
    cx.leader = core.leader();
    // Without a stable leader, each member passes its own clients' writes to its own core.
    let has_stable_leader = C::FAULT_MODEL.capabilities().stable_leader;
    cx.proposal_target = if has_stable_leader { cx.leader } else { Some(cx.id) };
    cx.term = core.checkpoint().term;
}
