//! A group that a script drives by hand, and the trace of what happens in it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::error::Error;
use std::fmt::Write as _;
use std::time::Duration;

use bytes::Bytes;
use kvraft_core_api::{Config, Consensus, Input, Payload, Proposal};
use kvraft_simplex::{Block, Digest, Message, Statement, View, Vote, Voters};
use kvraft_types::known_bugs::EnabledBug;
use kvraft_types::{Instant, NodeId, RequestId};

use crate::disk::Disk;
use crate::node::{Action, Node};
use crate::properties::{Properties, Violation};

pub type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// Settings of a group.
#[derive(Clone, Copy, Default)]
pub struct Setup {
    pub bugs: EnabledBug,
    /// Node without a core. The script signs its votes.
    pub liar: Option<NodeId>,
    /// True if a write completes only on the command `persist`.
    pub has_manual_disks: bool,
    pub snapshot_every: Option<u64>,
}

pub struct Group {
    setup: Setup,
    now: Instant,
    nodes: BTreeMap<NodeId, Node>,
    in_flight: VecDeque<(NodeId, NodeId, Message)>,
    /// Nodes that exchange no messages with the others.
    pub isolated: BTreeSet<NodeId>,
    pub voters: Voters,
    properties: Properties,
    /// First violated property.
    pub violation: Option<Violation>,
    /// Every block and vote so far, which the liar may use. A block's position gives its name.
    pub blocks: Vec<Block>,
    pub votes: BTreeSet<Vote>,
    /// Nonce of the last round of reads.
    pub last_nonce: Option<Digest>,
    names: Vec<Digest>,
    requests: BTreeMap<RequestId, String>,
    views: BTreeMap<NodeId, View>,
    /// Events since the last command, each with the nodes at which it happened.
    trace: Vec<(Vec<NodeId>, String)>,
}

impl Group {
    pub fn new(count: u64, setup: Setup) -> Group {
        let disk = Disk::founding(count);
        let voters = Voters::new(&disk.configuration.voters);
        let node = |id: NodeId| {
            let mut config = Config::new(id, id.0 << 32);
            config.bugs = setup.bugs;
            config.keep_entries = 0;
            (id, Node::new(config, disk.clone(), setup.snapshot_every.unwrap_or(u64::MAX)))
        };
        let mut properties = Properties::new(voters.clone(), setup.liar.into_iter().collect());
        properties.judges_votes = setup.bugs == EnabledBug::none();
        let mut group = Group {
            setup,
            now: Instant::default(),
            nodes: voters.iter().filter(|id| Some(*id) != setup.liar).map(node).collect(),
            in_flight: VecDeque::new(),
            isolated: BTreeSet::new(),
            voters,
            properties,
            violation: None,
            blocks: Vec::new(),
            votes: BTreeSet::new(),
            last_nonce: None,
            names: Vec::new(),
            requests: BTreeMap::new(),
            views: BTreeMap::new(),
            trace: Vec::new(),
        };
        for id in group.honest() {
            group.with(id, |node, now| {
                node.start(now);
                node.complete_disk_work(now);
            });
        }
        group.in_flight.clear();
        group.trace.clear();
        group
    }

    pub fn honest(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    pub fn liar(&self) -> Outcome<NodeId> {
        Ok(self.setup.liar.ok_or("the group has no liar")?)
    }

    /// Lets `act` work on a node, and records what the node does.
    pub fn with(&mut self, id: NodeId, act: impl FnOnce(&mut Node, Instant)) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        act(node, self.now);
        while !self.setup.has_manual_disks && node.has_disk_work() {
            node.complete_disk_work(self.now);
        }
        let (actions, view) =
            (std::mem::take(&mut node.actions), node.core.as_ref().map(|it| it.status().term));
        if let Some(view) = view.filter(|view| self.views.insert(id, *view) != Some(*view)) {
            self.note(id, format!("in view {view}"));
        }
        for action in actions {
            if let Err(violation) = self.properties.check(id, &action) {
                self.violation.get_or_insert(violation);
            }
            self.record(id, action);
        }
    }

    fn record(&mut self, id: NodeId, action: Action) {
        let text = match action {
            Action::Sent { to, message } => return self.send(id, to, message),
            Action::Signed { vote, .. } => {
                self.votes.insert(vote);
                format!("signs {}", self.describe(vote.statement))
            }
            Action::Reached { state, entry: None } => {
                format!("installs the snapshot of index {}", state.index)
            }
            Action::Reached { entry: Some(entry), .. } => match &entry.payload {
                Payload::Command(command) => {
                    format!("applies {}/{} {}", entry.index, entry.term, command.escape_ascii())
                }
                _ => return,
            },
            Action::Wrote { ticket, index } => {
                format!("acknowledges {} at index {index}", self.requests[&ticket])
            }
            Action::Read { at, .. } => format!("serves the read at index {at}"),
            Action::Refused { ticket, why } => {
                format!("refuses {}: {why:?}", self.requests[&ticket])
            }
            Action::Rejected { from, why } => format!("rejects a message of {from}: {why}"),
            Action::Convicted(evidence) => {
                let [a, b] = evidence.votes.map(|vote| self.describe(vote.statement));
                format!("convicts {}, which signed {a} and {b}", evidence.culprit())
            }
        };
        self.note(id, text);
    }

    pub fn send(&mut self, from: NodeId, to: NodeId, message: Message) {
        assert_eq!(Message::decode(&message.encode()).as_ref(), Some(&message));
        if let Message::WhichView { nonce } = message {
            self.last_nonce = Some(nonce);
        }
        for block in message.blocks() {
            if !self.blocks.contains(block) {
                self.blocks.push(block.clone());
                let commands = block.commands().iter().map(|it| format!(" {}", it.escape_ascii()));
                let reads = block.header().reads.iter().map(|_| " read".to_owned());
                let (name, content): (_, String) =
                    (self.name(block.hash()), commands.chain(reads).collect());
                let parent =
                    block.justification().parent.as_ref().and_then(|it| it.statement.block());
                let parent =
                    parent.map_or("the genesis".into(), |hash| self.name(hash).to_string());
                self.note(
                    from,
                    format!("proposes {name} = [{}] on {parent}", content.trim_start()),
                );
            }
        }
        if self.isolated.contains(&from) == self.isolated.contains(&to) {
            self.in_flight.push_back((from, to, message));
        }
    }

    pub fn request(&mut self, id: NodeId, command: Option<String>) {
        let bytes = command.clone().map(Bytes::from);
        let ticket = self.properties.begin(bytes.clone());
        self.requests.insert(ticket, command.unwrap_or("the read".into()));
        let input = match bytes {
            Some(command) => Input::Propose(vec![Proposal { ticket, command }]),
            None => Input::Read { ticket },
        };
        self.with(id, |node, now| node.step(now, input));
    }

    /// Delivers the messages that are in flight now, on the links that `is_chosen` selects.
    pub fn hop(&mut self, is_chosen: impl Fn(NodeId, NodeId) -> bool) {
        let (chosen, rest): (VecDeque<_>, _) =
            self.in_flight.drain(..).partition(|(from, to, _)| is_chosen(*from, *to));
        self.in_flight = rest;
        for (from, to, message) in chosen {
            self.with(to, |node, now| node.receive(now, from, message));
        }
    }

    pub fn deliver_all(&mut self) {
        while !self.in_flight.is_empty() && self.violation.is_none() {
            self.hop(|_, _| true);
        }
    }

    pub fn drop_all(&mut self) {
        self.in_flight.clear();
    }

    /// Lets time pass, and delivers every message at once.
    pub fn run(&mut self, time: Duration) {
        let end = self.now + time;
        self.deliver_all();
        while let Some((due, id)) = self.next_deadline().filter(|(due, _)| *due <= end) {
            self.now = self.now.max(due);
            self.with(id, |node, now| node.step(now, Input::Elapsed));
            self.deliver_all();
        }
        self.now = end;
    }

    /// Delivers the messages that are in flight now, after they have taken `delay`.
    pub fn hop_slowly(&mut self, delay: Duration) {
        let end = self.now + delay;
        let arriving = std::mem::take(&mut self.in_flight);
        while let Some((due, id)) = self.next_deadline().filter(|(due, _)| *due < end) {
            self.now = self.now.max(due);
            self.with(id, |node, now| node.step(now, Input::Elapsed));
        }
        self.now = end;
        for (from, to, message) in arriving {
            self.with(to, |node, now| node.receive(now, from, message));
        }
    }

    fn next_deadline(&self) -> Option<(Instant, NodeId)> {
        self.nodes.values().filter_map(|node| Some((node.deadline()?, node.id()))).min()
    }

    pub fn trace_status(&mut self) {
        for id in self.honest() {
            let text = self.nodes[&id].core.as_ref().map_or("down".into(), |core| {
                let status = core.status();
                format!(
                    "view {}, last {}, commit {}",
                    status.term, status.last_index, status.commit_index
                )
            });
            self.note(id, text);
        }
    }

    /// Returns the letter of a block. Blocks are named in the order of their first mention.
    fn name(&mut self, hash: Digest) -> char {
        if !self.names.contains(&hash) {
            self.names.push(hash);
        }
        ('a'..).zip(&self.names).find(|(_, known)| **known == hash).expect("it was added").0
    }

    pub fn block_named(&self, name: &str) -> Outcome<Block> {
        let hash = ('a'..).zip(&self.names).find(|(letter, _)| letter.to_string() == name);
        let block = self.blocks.iter().find(|block| Some(&block.hash()) == hash.map(|it| it.1));
        Ok(block.ok_or(format!("there is no block {name}"))?.clone())
    }

    fn describe(&mut self, statement: Statement) -> String {
        let block = statement.block().map(|hash| format!(", {}", self.name(hash)));
        format!("{:?}({}{})", statement.kind(), statement.view(), block.unwrap_or_default())
    }

    /// Adds an event to the trace, in one line with the same event at other nodes.
    fn note(&mut self, id: NodeId, text: String) {
        match self.trace.iter_mut().find(|(ids, known)| *known == text && !ids.contains(&id)) {
            Some((ids, _)) => ids.push(id),
            None => self.trace.push((vec![id], text)),
        }
    }

    pub fn take_trace(&mut self) -> String {
        let mut lines = String::new();
        for (mut ids, text) in self.trace.drain(..) {
            ids.sort();
            let ids: Vec<_> = ids.iter().map(NodeId::to_string).collect();
            writeln!(lines, "{}: {text}", ids.join(",")).expect("a string has room");
        }
        lines
    }
}
