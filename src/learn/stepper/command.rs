//! The commands of a script.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use kvraft_core_api::MembershipChange;
use kvraft_types::known_bugs::{Bug, EnabledBug};
use kvraft_types::{NodeId, Term};

use crate::stepper::group::TICK_MILLIS;
use crate::stepper::limits;
use crate::stepper::machine::is_assignment;
use crate::stepper::network::Selection;
use crate::stepper::properties::Property;
use crate::stepper::setup::Setup;
use crate::stepper::visibility::{self, Part};

/// Form and effect of each command.
pub const COMMANDS: &[(&str, &str)] = &[
    ("cluster SIZE [OPTION=VALUE...]", "starts a new cluster"),
    ("propose NODE WRITE...", "sends a client's writes, such as x=1 or x+=1"),
    ("retry NODE [CLIENT]", "sends the write of that client again, or of the latest one"),
    ("read NODE", "sends a client's read"),
    ("deliver [FROM TO [nth=N]]", "delivers a link's messages, or all until none is left"),
    ("drop [FROM TO [nth=N]]", "loses messages"),
    ("duplicate [FROM TO [nth=N]]", "copies messages"),
    ("hold [FROM TO [nth=N]]", "delays messages until release"),
    ("release", "puts the delayed messages in flight again"),
    ("reverse [FROM TO]", "reverses the order of messages"),
    ("timeout NODE", "advances the time to this node's timer, and fires only that"),
    ("campaign NODE", "starts an election at once, without a pre-vote"),
    ("elapse MILLISECONDS", "lets time pass, and delivers nothing"),
    ("run MILLISECONDS", "lets time pass, and delivers everything"),
    ("next", "finishes a disk write, delivers the oldest message, or waits for a timer"),
    ("crash NODE", "stops a node, which keeps only its disk"),
    ("restart NODE", "starts a node from its disk"),
    ("persist NODE", "finishes a node's disk writes, with disks=by-hand"),
    ("partition 1,2|3,4,5", "loses all further messages between the sides"),
    ("cut FROM TO", "loses all further messages in one direction"),
    ("heal", "ends partitions and cuts"),
    ("join NODE", "starts a new node with an empty disk"),
    ("member LEADER add|promote|demote|remove NODE...", "changes the members"),
    ("transfer LEADER [NODE]", "hands the leadership over"),
    ("snapshot NODE", "replaces the applied entries with a snapshot"),
    ("hint NODE", "tells a follower that its leader has exited"),
    ("lie FROM TO [nth=N] WRITE", "makes the sender replace the write in its messages"),
    ("forge FROM TO KIND NUMBER...", "delivers a message that no node has sent"),
    ("challenge PROPERTY", "asks the student to break it; the rest of the script is the solution"),
    ("hide PART...", "hides parts of the page from the next step on"),
    ("reveal PART...", "shows them again"),
    ("quietly COMMAND; COMMAND...", "runs the commands as one step"),
    ("expect-break COMMAND", "fails unless the command breaks a property"),
    ("status", "lists the nodes in the output of a golden test"),
    ("messages", "lists the messages there"),
];

const CLUSTER_OPTIONS: &str = "bug=NAME, logs=2,2|2|3, disks=by-hand, reads=by-lease, \
    pre-vote=off, keep=ENTRIES, chunk=BYTES, show=PROPERTY,..., core=simplex";

const COMMENTS: &str = "a comment begins with #";

/// Highest term and other number in an option.
const MAX_OPTION: u64 = 1000;

/// Words of one command. They are parsed when it runs, because a word such as `leader` depends on
/// the commands before it.
pub type Words = Vec<String>;

pub enum Line {
    Cluster(Cluster),
    Challenge(Property),
    Hide(BTreeSet<Part>),
    Reveal(BTreeSet<Part>),
    Quietly(Vec<Words>),
    Command(Words),
}

#[derive(Default)]
pub struct Cluster {
    pub size: u64,
    pub setup: Setup,
    pub logs: Vec<Vec<Term>>,
    pub bug: Option<Bug>,
    pub is_simplex: bool,
    /// Properties that the page lists. `None` for all.
    pub shown: Option<Vec<Property>>,
}

impl Cluster {
    /// Returns the settings with the bug, and with explanations.
    pub fn full_setup(&self) -> Setup {
        let bugs = self.bug.map_or(EnabledBug::none(), EnabledBug::with);
        Setup { bugs, explains: true, ..self.setup }
    }
}

pub enum Command {
    Node(NodeId, NodeAction),
    Join(NodeId),
    Deliver(Selection),
    Tamper(Selection, Tampering),
    Forge(NodeId, NodeId, Vec<String>),
    Release,
    Partition(Vec<BTreeSet<NodeId>>),
    Cut(NodeId, NodeId),
    Heal,
    Elapse { ticks: u64, delivers: bool },
    Next,
    Status,
    Messages,
}

pub enum NodeAction {
    Propose(Vec<String>),
    Retry(Option<String>),
    Read,
    Timeout,
    Campaign,
    Hint,
    Crash,
    Restart,
    Persist,
    Snapshot,
    Change(Vec<MembershipChange>),
    Transfer(Option<NodeId>),
}

pub enum Tampering {
    Drop,
    Duplicate,
    Hold,
    Reverse,
    Lie(String),
}

impl Line {
    pub fn parse(text: &str) -> Result<Line, String> {
        let unclosed = || format!("a quote is not closed in `{text:.40}`; {COMMENTS}");
        let split = |text| shlex::split(text).ok_or_else(unclosed);
        let mut commands = split_at_semicolons(text).map(split).collect::<Result<Vec<_>, _>>()?;
        commands.retain(|words| !words.is_empty());
        let first = commands.first().ok_or("a command is missing")?;
        Ok(match &Vec::from_iter(first.iter().map(String::as_str))[..] {
            ["quietly", _, ..] => {
                commands[0].remove(0);
                Line::Quietly(commands)
            }
            _ if commands.len() > 1 => {
                return Err("a line has one command; begin it with `quietly` to run several".into());
            }
            ["cluster", size, options @ ..] => Line::Cluster(cluster(size, options)?),
            ["challenge", name] => Line::Challenge(property(name)?),
            ["hide", parts @ ..] => Line::Hide(visibility::parts(parts)?),
            ["reveal", parts @ ..] => Line::Reveal(visibility::parts(parts)?),
            _ => Line::Command(commands.remove(0)),
        })
    }

    pub fn commands(&self) -> &[Words] {
        match self {
            Line::Quietly(commands) => commands,
            Line::Command(words) => std::slice::from_ref(words),
            Line::Cluster(_) | Line::Challenge(_) | Line::Hide(_) | Line::Reveal(_) => &[],
        }
    }

    /// Refuses a write that is probably a typing error. A file may still contain one.
    pub fn check_typed(&self) -> Result<(), String> {
        let proposals = self.commands().iter().filter(|words| words[0] == "propose");
        match proposals.flat_map(|words| words.iter().skip(2)).find(|it| !is_assignment(it)) {
            Some(word) => Err(format!("`{word:.40}` is not a write; type one like x=1 or x+=1")),
            None => Ok(()),
        }
    }
}

/// Splits a line at each semicolon that is neither quoted nor part of a comment.
fn split_at_semicolons(line: &str) -> impl Iterator<Item = &str> {
    let mut quote = None;
    let mut previous = ' ';
    let mut is_escaped = false;
    let mut is_comment = false;
    line.split(move |character: char| {
        let is_plain = quote.is_none() && !is_escaped && !is_comment;
        let was_escaped = std::mem::take(&mut is_escaped);
        match character {
            '\\' if !was_escaped && quote != Some('\'') => is_escaped = true,
            '\'' | '"' if is_plain => quote = Some(character),
            '#' if is_plain && (previous.is_whitespace() || previous == ';') => is_comment = true,
            _ if !was_escaped && quote == Some(character) => quote = None,
            _ => {}
        }
        previous = character;
        is_plain && character == ';'
    })
}

impl Command {
    pub fn parse(words: &[String]) -> Result<Command, String> {
        command(&Vec::from_iter(words.iter().map(String::as_str)))
    }
}

fn command(words: &[&str]) -> Result<Command, String> {
    let (&name, arguments) = words.split_first().ok_or("a command is missing")?;
    let selection = |words: &[&str]| match words {
        [] => Ok(Selection::default()),
        [from, to, nth @ ..] if nth.len() <= 1 => {
            let position = |word: &&str| {
                let digits = word.strip_prefix("nth=").ok_or_else(|| usage(name))?;
                number(digits, "a position", 1..=limits::MESSAGES as u64).map(|it| it as usize)
            };
            let nth = nth.first().map(position).transpose()?;
            Ok(Selection { link: Some((node(from)?, node(to)?)), nth })
        }
        _ => Err(usage(name)),
    };
    Ok(match (name, arguments) {
        ("deliver", _) => Command::Deliver(selection(arguments)?),
        ("drop", _) => Command::Tamper(selection(arguments)?, Tampering::Drop),
        ("duplicate", _) => Command::Tamper(selection(arguments)?, Tampering::Duplicate),
        ("hold", _) => Command::Tamper(selection(arguments)?, Tampering::Hold),
        ("reverse", [] | [_, _]) => Command::Tamper(selection(arguments)?, Tampering::Reverse),
        ("lie", [link @ .., text]) if !link.is_empty() => {
            Command::Tamper(selection(link)?, Tampering::Lie(write(text)?))
        }
        ("forge", [from, to, rest @ ..]) => {
            Command::Forge(node(from)?, node(to)?, rest.iter().map(|it| it.to_string()).collect())
        }
        ("release", []) => Command::Release,
        ("partition", [_, ..]) => Command::Partition(sides(&arguments.join(" "))?),
        ("cut", [from, to]) => Command::Cut(node(from)?, node(to)?),
        ("heal", []) => Command::Heal,
        ("elapse" | "run", [time]) => {
            let millis = number(time, "a time in milliseconds", TICK_MILLIS..=limits::MILLIS)?;
            Command::Elapse { ticks: millis.div_ceil(TICK_MILLIS), delivers: name == "run" }
        }
        ("next", []) => Command::Next,
        ("status", []) => Command::Status,
        ("messages", []) => Command::Messages,
        ("join", [id]) => Command::Join(node(id)?),
        (_, [id, rest @ ..]) => {
            let action = node_action(name, rest)?;
            Command::Node(node(id)?, action)
        }
        _ => return Err(usage(name)),
    })
}

fn node_action(name: &str, arguments: &[&str]) -> Result<NodeAction, String> {
    Ok(match (name, arguments) {
        ("propose", [_, ..]) => {
            NodeAction::Propose(arguments.iter().map(|it| write(it)).collect::<Result<_, _>>()?)
        }
        ("retry", [] | [_]) => NodeAction::Retry(arguments.first().map(ToString::to_string)),
        ("read", []) => NodeAction::Read,
        ("timeout", []) => NodeAction::Timeout,
        ("campaign", []) => NodeAction::Campaign,
        ("hint", []) => NodeAction::Hint,
        ("crash", []) => NodeAction::Crash,
        ("restart", []) => NodeAction::Restart,
        ("persist", []) => NodeAction::Persist,
        ("snapshot", []) => NodeAction::Snapshot,
        ("member", [_, ..]) => {
            NodeAction::Change(arguments.chunks(2).map(change).collect::<Result<_, _>>()?)
        }
        ("transfer", []) => NodeAction::Transfer(None),
        ("transfer", [to]) => NodeAction::Transfer(Some(node(to)?)),
        _ => return Err(usage(name)),
    })
}

pub fn is_command(name: &str) -> bool {
    command_names().any(|known| known == name)
}

fn command_names() -> impl Iterator<Item = &'static str> {
    COMMANDS.iter().filter_map(|(form, _)| form.split(' ').next())
}

/// Returns the form of a command, or all commands if there is none of this name.
pub fn usage(name: &str) -> String {
    let names = Vec::from_iter(command_names()).join(", ");
    match command_names().position(|known| known == name) {
        Some(at) => format!("expected a line of the form `{}`", COMMANDS[at].0),
        None => format!("`{name:.40}` is not a command; choose one of {names}; {COMMENTS}"),
    }
}

fn number(word: &str, what: &str, range: RangeInclusive<u64>) -> Result<u64, String> {
    word.trim().parse().ok().filter(|number| range.contains(number)).ok_or_else(|| {
        format!("expected {what} from {} to {}, found `{word:.40}`", range.start(), range.end())
    })
}

fn node(word: &str) -> Result<NodeId, String> {
    number(word, "a node", 1..=limits::NODES).map(NodeId)
}

fn write(word: &str) -> Result<String, String> {
    let is_half = word.starts_with(['=', '+']) && word.contains('=') || word.ends_with('=');
    match word.chars().count() {
        _ if is_half => {
            Err(format!("`{word:.40}` is not a write; type one without spaces, as x=1"))
        }
        1..=limits::WRITE_CHARS => Ok(word.to_owned()),
        _ => Err(format!("a write has 1 to {} characters", limits::WRITE_CHARS)),
    }
}

fn property(name: &str) -> Result<Property, String> {
    Property::ALL.iter().copied().find(|it| it.slug() == name).ok_or_else(|| {
        let names: Vec<_> = Property::ALL.iter().map(|it| it.slug()).collect();
        format!("`{name:.40}` is not a property; choose one of {}", names.join(", "))
    })
}

fn change(words: &[&str]) -> Result<MembershipChange, String> {
    Ok(match *words {
        ["add", id] => {
            MembershipChange::AddLearner { node: node(id)?, address: format!("unix:/{id}") }
        }
        ["promote", id] => MembershipChange::Promote { node: node(id)? },
        ["demote", id] => MembershipChange::Demote { node: node(id)? },
        ["remove", id] => MembershipChange::Remove { node: node(id)? },
        _ => return Err(usage("member")),
    })
}

fn sides(text: &str) -> Result<Vec<BTreeSet<NodeId>>, String> {
    let mut seen = BTreeSet::new();
    let mut member = |word| match node(word)? {
        id if seen.insert(id) => Ok(id),
        id => Err(format!("node {id} is named twice; {}", usage("partition"))),
    };
    text.split('|').map(|side| side.split(',').map(&mut member).collect()).collect()
}

fn cluster(size: &str, options: &[&str]) -> Result<Cluster, String> {
    let size = number(size, "a number of nodes", 1..=limits::NODES)?;
    let mut cluster = Cluster { size, ..Cluster::default() };
    let setup = &mut cluster.setup;
    for option in options {
        match option.split_once('=').unwrap_or_default() {
            ("bug", name) => cluster.bug = Some(crate::stepper::raft::known_bug(name)?),
            ("logs", all) => cluster.logs = all.split('|').map(terms).collect::<Result<_, _>>()?,
            ("disks", "by-hand") => setup.manual_disks = true,
            ("reads", "by-lease") => setup.leases = true,
            ("pre-vote", "off") => setup.skips_pre_vote = true,
            ("show", "none") => cluster.shown = Some(Vec::new()),
            ("show", names) => {
                cluster.shown = Some(names.split(',').map(property).collect::<Result<_, _>>()?);
            }
            ("keep", count) => setup.keep_entries = number(count, "a number", 0..=MAX_OPTION)?,
            ("chunk", size) => setup.chunk = Some(number(size, "a size", 1..=MAX_OPTION)? as usize),
            ("core", name @ ("raft" | "simplex")) => cluster.is_simplex = name == "simplex",
            _ => return Err(format!("`{option:.40}` is not one of the options {CLUSTER_OPTIONS}")),
        }
    }
    if cluster.logs.len() as u64 > size {
        return Err(format!("{size} nodes have at most {size} logs"));
    }
    let of_cores = options.iter().filter(|option| !option.starts_with("show=")).count();
    if cluster.is_simplex && (of_cores > 1 || size < 4) {
        return Err(
            "core=simplex needs at least 4 nodes, and takes only the option show".to_owned()
        );
    }
    Ok(cluster)
}

fn terms(log: &str) -> Result<Vec<Term>, String> {
    let words = log.split(',').filter(|word| !word.is_empty());
    let terms = words.map(|word| number(word, "a term", 1..=MAX_OPTION).map(Term));
    let terms: Vec<Term> = terms.collect::<Result<_, _>>()?;
    match terms.is_sorted() && (terms.len() as u64) < limits::ENTRIES {
        true => Ok(terms),
        false => Err(format!("a log has up to {} terms, which never decrease", limits::ENTRIES)),
    }
}
