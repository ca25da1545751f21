//! The result of one step, for display.

use std::collections::{BTreeMap, BTreeSet};

use kvraft_types::{LogIndex, NodeId, Term};
use serde::Serialize;

use crate::stepper::properties::{Property, Violation};
use crate::stepper::visibility::Part;

/// One step. It holds only the nodes and messages that are new since the previous frame.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Frame {
    /// Line of a script that repeats exactly this step.
    pub command: String,
    /// Paragraphs of the comment before the command.
    pub note: Vec<String>,
    /// Parts of the page that are hidden from this step on, if the script changes them here.
    pub hidden: Option<BTreeSet<Part>>,
    /// The new cluster, if this step starts one.
    pub cluster: Option<ClusterView>,
    /// Property to break, if a challenge begins here. The later frames are its solution.
    pub goal: Option<Property>,
    pub millis: u64,
    pub sentences: Vec<Sentence>,
    /// Nodes that took part in the step.
    pub nodes: Vec<NodeView>,
    /// Clients that have sent a request or got an answer in this step.
    pub clients: Vec<ClientView>,
    pub sent: Vec<MessageView>,
    /// Numbers of the messages that arrived in this step.
    pub delivered: Vec<u64>,
    pub in_flight: Vec<u64>,
    pub held: Vec<u64>,
    pub partition: Vec<BTreeSet<NodeId>>,
    pub cuts: BTreeSet<(NodeId, NodeId)>,
    /// Properties that this step is the first to break.
    pub violations: Vec<Violation>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ClusterView {
    pub core: &'static str,
    /// The core's word for a term.
    pub term_name: &'static str,
    /// Each property that the lesson has introduced, with its meaning. All others are checked too.
    pub properties: Vec<(Property, &'static str)>,
    /// Rule that a known bug switches off.
    pub rule_off: Option<&'static str>,
}

/// Something that happened, with its reason.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Sentence {
    pub text: String,
    /// Chapter that holds the rule.
    pub chapter: Option<&'static str>,
    #[serde(skip)]
    pub weight: Weight,
}

/// Importance of a sentence. A quiet step keeps only its most important ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    Routine,
    Detail,
    Notable,
}

impl Sentence {
    pub fn routine(chapter: impl Into<Option<&'static str>>, text: impl Into<String>) -> Sentence {
        Sentence { weight: Weight::Routine, ..Sentence::detail(chapter, text) }
    }

    pub fn detail(chapter: impl Into<Option<&'static str>>, text: impl Into<String>) -> Sentence {
        Sentence { text: text.into(), chapter: chapter.into(), weight: Weight::Detail }
    }

    pub fn notable(chapter: impl Into<Option<&'static str>>, text: impl Into<String>) -> Sentence {
        Sentence { weight: Weight::Notable, ..Sentence::detail(chapter, text) }
    }
}

/// State of a node. For one that is down, this is the content of its disk.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct NodeView {
    pub id: NodeId,
    pub role: String,
    pub term: Term,
    pub vote: Option<NodeId>,
    /// Name of its timer, and the time in milliseconds at which that expires.
    pub timer: Option<(&'static str, u64)>,
    /// Last entry that the log has discarded.
    pub discarded: LogIndex,
    /// Term and content of each entry after `discarded`.
    pub log: Vec<(Term, String)>,
    /// Entries of `log` that are no-ops or members.
    pub without_write: Vec<LogIndex>,
    pub commit: LogIndex,
    /// Values of its state machine, such as `x=1`.
    pub values: Vec<String>,
    pub durable: LogIndex,
    pub is_writing: bool,
    pub members: String,
    /// A leader's match index and next index for each other member.
    pub progress: BTreeMap<NodeId, (LogIndex, LogIndex)>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ClientView {
    pub name: String,
    /// Node that has its latest request.
    pub node: NodeId,
    /// `None` for a read.
    pub write: Option<String>,
    /// `waiting`, `done`, `failed` or `unknown`.
    pub state: &'static str,
    pub answer: String,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct MessageView {
    pub number: u64,
    pub from: NodeId,
    pub to: NodeId,
    /// Short name, for an arrow in a diagram.
    pub label: String,
    /// Content of the message, as a sentence of the sender.
    pub text: String,
    /// True if it has a client's write, about which the sender could lie.
    pub has_write: bool,
}

/// Formats nodes as "node 1" or "nodes 1, 2 and 3".
pub fn node_list(ids: impl IntoIterator<Item = NodeId>) -> String {
    let ids: Vec<_> = ids.into_iter().map(|id| id.to_string()).collect();
    match &ids[..] {
        [] => "no node".to_owned(),
        [only] => format!("node {only}"),
        [others @ .., last] => format!("nodes {} and {last}", others.join(", ")),
    }
}

/// Formats indexes as "entry 3" or "entries 3–5".
pub fn entry_range(first: LogIndex, last: LogIndex) -> String {
    if first == last { format!("entry {last}") } else { format!("entries {first}–{last}") }
}
