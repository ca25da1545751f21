//! State of the exploration: all nodes, the messages between them, the history, and the remaining
//! events.
//!
//! # Compact states
//! Millions of worlds consist of a few thousand different node states. So each node state, message
//! and history has a number ([`Interner`]), and a world is a short row of numbers. The real core
//! handles each event in each node state only once. After that the result is looked up.

use std::collections::HashMap;

use kvraft_consensus::raft::Message;
use kvraft_consensus::raft::canonical::{FAR, LATE, NOW};
use kvraft_consensus::{Configuration, Entry, Payload, Role};
use kvraft_types::{LogIndex, NodeId, RequestId, Term};

use crate::raft::log::Log;
use crate::spec::bounds::{Bounds, Elections, Network};
use crate::spec::disk::Disk;
use crate::spec::history::History;
use crate::spec::interner::Interner;
use crate::spec::node::{Event, Node, NodeFacts, Outcome, SnapshotRegistry, apply_event};
use crate::spec::properties::{self, State};

/// Number of events of each kind that may still happen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventBudget {
    pub elections: u8,
    pub proposals: u8,
    pub crashes: u8,
    pub losses: u8,
    pub repeats: u8,
    pub reads: u8,
    pub snapshots: u8,
    pub changes: u8,
}

impl EventBudget {
    fn to_words(self) -> [u32; 2] {
        let EventBudget { elections: e, proposals: p, crashes: c, losses: l, .. } = self;
        let EventBudget { repeats: r, reads: q, snapshots: s, changes: m, .. } = self;
        [[e, p, c, l], [r, q, s, m]].map(u32::from_le_bytes)
    }

    fn from_words(words: &[u32]) -> EventBudget {
        let mut bytes = words.iter().flat_map(|word| word.to_le_bytes());
        let mut next = || bytes.next().unwrap_or_default();
        EventBudget {
            elections: next(),
            proposals: next(),
            crashes: next(),
            losses: next(),
            repeats: next(),
            reads: next(),
            snapshots: next(),
            changes: next(),
        }
    }
}

/// State of the exploration. See the [module](self). All numbers except those in `left` refer to a
/// [`StateSpace`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct World {
    pub nodes: Vec<u32>,
    pub history: u32,
    pub budget: EventBudget,
    /// Messages in flight. Grouped by link, oldest first, if the network keeps their order;
    /// otherwise sorted.
    pub messages: Vec<u32>,
}

impl World {
    /// Writes the world as a row of numbers.
    pub fn write(&self, row: &mut Vec<u32>) {
        row.clear();
        row.extend(&self.nodes);
        row.push(self.history);
        row.extend(self.budget.to_words());
        row.extend(&self.messages);
    }

    pub fn read(row: &[u32], nodes: usize) -> World {
        World {
            nodes: row[..nodes].to_vec(),
            history: row[nodes],
            budget: EventBudget::from_words(&row[nodes + 1..nodes + 3]),
            messages: row[nodes + 3..].to_vec(),
        }
    }
}

/// Possible next event. Nodes and messages are given by their position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A message arrives.
    Deliver(usize),
    Lose(usize),
    Persist(usize),
    Crash(usize),
    Campaign(usize),
    /// An election timeout elapses, and the node begins a pre-vote.
    ElectionTimeout(usize),
    Propose(usize),
    /// A heartbeat is due, or a candidate repeats its requests.
    Repeat(usize),
    /// In addition, responses to the leader are overdue.
    ResponseTimeout(usize),
    /// A leader has not heard from a quorum for an election timeout.
    QuorumTimeout(usize),
    Read(usize),
    /// A membership change is requested: node, and position in the menu.
    Change(usize, usize),
    Snapshot(usize),
}

/// Violation of a property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PropertyViolation {
    pub property: String,
    pub why: String,
}

/// Name under which a node that stops itself is reported.
const CORE_INVARIANT: &str = "An invariant of the core";

impl PropertyViolation {
    /// Returns true if a node stopped itself or rejected a message. No property was violated then.
    pub fn is_core_invariant(&self) -> bool {
        self.property == CORE_INVARIANT
    }
}

/// Stored result of an event for a node state.
struct CachedStep {
    node: u32,
    sent: Vec<u32>,
    outcome: Outcome,
    broken: Option<PropertyViolation>,
}

/// All numbered values, and the stored results.
pub struct StateSpace {
    pub bounds: Bounds,
    pub nodes: Interner<Node>,
    pub messages: Interner<(NodeId, NodeId, Message)>,
    pub histories: Interner<History>,
    facts: Vec<NodeFacts>,
    /// Sender and receiver of each message, and the term of responses that matter only in their own
    /// term.
    envelopes: Vec<(usize, usize, Option<Term>)>,
    known: HashMap<(u32, u32), usize>,
    answers: Vec<CachedStep>,
    library: SnapshotRegistry,
}

impl StateSpace {
    pub fn new(bounds: Bounds) -> StateSpace {
        StateSpace {
            bounds,
            nodes: Interner::new(),
            messages: Interner::new(),
            histories: Interner::new(),
            facts: Vec::new(),
            envelopes: Vec::new(),
            known: HashMap::new(),
            answers: Vec::new(),
            library: SnapshotRegistry::default(),
        }
    }

    /// Returns the number of events that a real core has handled.
    pub fn steps(&self) -> usize {
        self.answers.len()
    }

    pub fn facts(&self, world: &World, position: usize) -> &NodeFacts {
        &self.facts[world.nodes[position] as usize]
    }

    /// Returns the initial world.
    pub fn initial_world(&mut self) -> World {
        let Bounds { voters, spare, setup, logs, budget: left, .. } = self.bounds.clone();
        let members = (1..=voters).map(NodeId).collect();
        let configuration = Configuration { voters: members, ..Configuration::default() };
        let logs: Vec<&str> = logs.map(|logs| logs.split('|').collect()).unwrap_or_default();
        let terms = logs.iter().flat_map(|log| log.split(',')).filter_map(|t| t.parse().ok());
        let newest = Term(terms.max().unwrap_or_default());
        let mut nodes = Vec::new();
        for id in 1..=voters + spare {
            let mut disk = Disk::default();
            if id <= voters {
                let past = logs.get(id as usize - 1).copied().unwrap_or_default();
                disk.log = initial_log(&configuration, past);
                // All nodes know the latest term.
                disk.hard_state.term = newest;
            }
            nodes.push(self.node(Node::new(NodeId(id), &setup, disk)));
        }
        let (history, _) = self.histories.intern(History::default());
        World { nodes, history, budget: left, messages: Vec::new() }
    }

    fn node(&mut self, node: Node) -> u32 {
        let facts = node.facts();
        let (number, new) = self.nodes.intern(node);
        if new {
            self.facts.push(facts);
        }
        number
    }

    fn message(&mut self, from: NodeId, to: NodeId, message: Message) -> u32 {
        let concerns = match &message {
            Message::RequestVoteReply { term, .. }
            | Message::AppendEntriesReply { term, .. }
            | Message::InstallSnapshotReply { term, .. } => Some(*term),
            _ => None,
        };
        let (number, new) = self.messages.intern((from, to, message));
        if new {
            let position = |id: NodeId| id.0 as usize - 1;
            self.envelopes.push((position(from), position(to), concerns));
        }
        number
    }

    /// Returns all possible next events.
    pub fn actions(&self, world: &World) -> Vec<Action> {
        let mut actions = Vec::new();
        let Bounds { network, .. } = self.bounds;
        for (at, message) in world.messages.iter().enumerate() {
            let link = |number: &u32| {
                let (from, to, _) = self.envelopes[*number as usize];
                (from, to)
            };
            let behind = at > 0 && link(&world.messages[at - 1]) == link(message);
            if network == Network::InOrder && behind {
                continue;
            }
            actions.push(Action::Deliver(at));
            if world.budget.losses > 0 {
                actions.push(Action::Lose(at));
            }
        }
        for position in 0..world.nodes.len() {
            self.actions_of_node(world, position, &mut actions);
        }
        actions
    }

    fn actions_of_node(&self, world: &World, position: usize, actions: &mut Vec<Action>) {
        let (facts, left) = (self.facts(world, position), world.budget);
        let leads = facts.role == Role::Leader;
        if facts.writes {
            actions.push(Action::Persist(position));
        }
        if left.crashes > 0 {
            actions.push(Action::Crash(position));
        }
        // At the beginning all nodes are interchangeable, so node 1 is the first candidate.
        let alike = left == self.bounds.budget && self.bounds.is_symmetric();
        if left.elections > 0 && facts.may_campaign && (position == 0 || !alike) {
            actions.push(match self.bounds.elections {
                Elections::OnRequest => Action::Campaign(position),
                Elections::ByTimeout => Action::ElectionTimeout(position),
            });
        }
        if left.proposals > 0 && leads {
            actions.push(Action::Propose(position));
        }
        if left.repeats > 0 && (leads || facts.role.is_candidate()) {
            actions.push(Action::Repeat(position));
            if leads {
                actions.push(Action::ResponseTimeout(position));
                actions.push(Action::QuorumTimeout(position));
            }
        }
        if left.reads > 0 && (leads || self.bounds.follower_reads && facts.knows_leader) {
            actions.push(Action::Read(position));
        }
        if left.changes > 0 && leads {
            let menu = 0..self.bounds.allowed_changes.len();
            actions.extend(menu.map(|change| Action::Change(position, change)));
        }
        if left.snapshots > 0 && facts.machine.len() as u64 > facts.log.snapshot.index.0 {
            actions.push(Action::Snapshot(position));
        }
    }

    /// Returns the world after `action`, and the violation if there was one.
    pub fn act(&mut self, world: &World, action: Action) -> (World, Option<PropertyViolation>) {
        let mut next = world.clone();
        let left = &mut next.budget;
        let take = |count: &mut u8| *count -= 1;
        match action {
            Action::Deliver(_) | Action::Persist(_) => {}
            Action::Lose(_) => take(&mut left.losses),
            Action::Crash(_) => take(&mut left.crashes),
            Action::Campaign(_) | Action::ElectionTimeout(_) => take(&mut left.elections),
            Action::Propose(_) => take(&mut left.proposals),
            Action::Repeat(_) | Action::ResponseTimeout(_) | Action::QuorumTimeout(_) => {
                take(&mut left.repeats)
            }
            Action::Read(_) => take(&mut left.reads),
            Action::Change(..) => take(&mut left.changes),
            Action::Snapshot(_) => take(&mut left.snapshots),
        }
        let number = |total: u8, left: u8| u32::from(total - left);
        let total = self.bounds.budget;
        let (position, code) = match action {
            Action::Lose(at) => {
                next.messages.remove(at);
                return (next, None);
            }
            Action::Deliver(at) => {
                let message = world.messages[at];
                if self.bounds.network == Network::InOrder {
                    next.messages.remove(at);
                }
                (self.envelopes[message as usize].1, message)
            }
            Action::Persist(position) => (position, code(1, 0)),
            Action::Crash(position) => (position, code(2, 0)),
            Action::Campaign(position) => (position, code(3, 0)),
            Action::Repeat(position) => (position, code(4, 0)),
            Action::ResponseTimeout(position) => (position, code(4, 1)),
            Action::QuorumTimeout(position) | Action::ElectionTimeout(position) => {
                (position, code(4, 2))
            }
            Action::Propose(position) => {
                (position, code(5, number(total.proposals, next.budget.proposals)))
            }
            Action::Read(position) => {
                let ticket = number(total.reads, next.budget.reads);
                let history = self.histories.get(next.history).with_read(RequestId(ticket.into()));
                next.history = self.histories.intern(history).0;
                (position, code(6, ticket))
            }
            Action::Change(position, change) => (position, code(7, change as u32)),
            Action::Snapshot(position) => (position, code(8, 0)),
        };
        let broken = self.step_node(&mut next, position, code);
        (next, broken)
    }

    fn event(&self, code: u32) -> Event {
        let argument = code & 0x00ff_ffff;
        match code >> 24 {
            1 => Event::Persist,
            2 => Event::Crash,
            3 => Event::Campaign,
            4 => Event::Clock([NOW, LATE, FAR][argument as usize]),
            5 => Event::Propose(argument.into()),
            6 => Event::Read(RequestId(argument.into())),
            7 => Event::Change(self.bounds.allowed_changes[argument as usize].clone()),
            8 => Event::TakeSnapshot,
            _ => {
                let (from, _, message) = &**self.messages.get(code);
                Event::Receive { from: *from, message: message.clone() }
            }
        }
    }

    /// Returns the stored result of an event, or calculates it with the real core.
    fn cached_step(&mut self, node: u32, code: u32) -> usize {
        if let Some(known) = self.known.get(&(node, code)) {
            return *known;
        }
        let (before, event) = (self.nodes.get(node).clone(), self.event(code));
        let setup = self.bounds.setup;
        let outcome = apply_event(&before, &event, &setup, &mut self.library);
        let from = self.facts[node as usize].id;
        let sent = outcome.sent.iter().map(|(to, m)| self.message(from, *to, m.clone())).collect();
        let after = self.node(outcome.node.clone());
        let facts = [node, after].map(|number| &self.facts[number as usize]);
        let crashed = event == Event::Crash;
        let of_core = outcome.broken.as_ref().map(|why| PropertyViolation {
            property: CORE_INVARIANT.into(),
            why: format!("node {from}: {why}"),
        });
        let of_step = properties::ALL.iter().filter(|_| !crashed).find_map(|property| {
            let why = (property.of_step)(facts[0], facts[1])?;
            Some(PropertyViolation { property: name(property), why })
        });
        self.answers.push(CachedStep { node: after, sent, outcome, broken: of_step.or(of_core) });
        self.known.insert((node, code), self.answers.len() - 1);
        self.answers.len() - 1
    }

    fn step_node(
        &mut self,
        world: &mut World,
        position: usize,
        code: u32,
    ) -> Option<PropertyViolation> {
        let answer = self.cached_step(world.nodes[position], code);
        let CachedStep { node, sent, outcome, broken } = &self.answers[answer];
        world.nodes[position] = *node;
        if broken.is_some() {
            return broken.clone();
        }
        for message in sent {
            post(self.bounds.network, &self.envelopes, &mut world.messages, *message);
        }
        let (facts, history) = (&self.facts[*node as usize], self.histories.get(world.history));
        let answers_reads = !(outcome.served.is_empty() && outcome.refused.is_empty());
        let news = facts.role == Role::Leader && history.leader_of(facts.term).is_none()
            || facts.machine.len() > history.decided.len()
            || answers_reads && !history.reads.is_empty();
        if news {
            let next = history.after(facts, outcome);
            world.history = self.histories.intern(next).0;
        }
        // A response has no effect once its receiver has durably moved to a newer term.
        let (facts, nodes) = (&self.facts, &world.nodes);
        world.messages.retain(|message| {
            let (_, to, concerns) = self.envelopes[*message as usize];
            let receiver = nodes.get(to).map(|node| facts[*node as usize].durable_term);
            receiver.is_some_and(|term| concerns.is_none_or(|concerns| concerns >= term))
        });
        None
    }

    /// Checks all properties of a world.
    pub fn check(&self, world: &World) -> Option<PropertyViolation> {
        let nodes: Vec<&NodeFacts> = world.nodes.iter().map(|n| &self.facts[*n as usize]).collect();
        let state = State { nodes: &nodes, history: self.histories.get(world.history) };
        properties::ALL.iter().find_map(|property| {
            let why = (property.of_state)(&state)?;
            Some(PropertyViolation { property: name(property), why })
        })
    }
}

fn name(property: &properties::Property) -> String {
    format!("{} ({})", property.name, property.section)
}

fn code(kind: u32, argument: u32) -> u32 {
    kind << 24 | argument
}

/// Adds a message to those in flight.
fn post(
    network: Network,
    envelopes: &[(usize, usize, Option<Term>)],
    messages: &mut Vec<u32>,
    new: u32,
) {
    let link = |message: u32| {
        let (from, to, _) = envelopes[message as usize];
        (from, to)
    };
    let position = match network {
        Network::InOrder => messages.partition_point(|other| link(*other) <= link(new)),
        Network::Unreliable => messages.partition_point(|other| *other < new),
    };
    if network != Network::Unreliable || messages.get(position) != Some(&new) {
        messages.insert(position, new);
    }
}

/// Returns a log with the initial configuration, followed by entries with these terms.
fn initial_log(configuration: &Configuration, terms: &str) -> Log {
    let payload = Payload::Configuration(configuration.clone());
    let mut entries = vec![Entry { term: Term(1), index: LogIndex(1), payload }];
    for term in terms.split(',').filter_map(|term| term.parse().ok()) {
        let index = LogIndex(entries.len() as u64 + 1);
        let payload = Payload::Command(format!("old{index}/{term}").into_bytes().into());
        entries.push(Entry { term: Term(term), index, payload });
    }
    Log { entries, ..Log::default() }
}
