//! Expectations about a cluster, written as phrases.

use std::time::Duration;

use super::diagnostic::Diagnostic;
use super::spanned::{SpannedText, phrase};
use super::trigger::parse_count;
use kvraft_text::units::{parse_fraction, parse_positive_duration};
use kvraft_types::NodeId;

/// Kind of client operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationKind {
    Writes,
    /// Linearizable reads.
    Reads,
}

/// Expectation about a period: the whole run, a step while its fault lasts, or the time after that.
#[derive(Clone, Debug, PartialEq)]
pub enum Expectation {
    /// An operation called since the start of the period is answered within this time.
    Resume { calls: OperationKind, within: Duration },
    /// The time without any answer never exceeds this gap.
    GoOn { calls: OperationKind, gap: Duration },
    /// No operation called in the period is answered in it: each is refused, or its outcome is
    /// unknown.
    Cease { calls: OperationKind },
    /// At least this many operations are answered.
    Some { calls: OperationKind, least: u64 },
    /// The number of elections is in this range.
    Elections { least: u64, most: u64 },
    /// A leader is elected within this time.
    NewLeader { within: Duration },
    /// This node leads at the end of the period.
    Leads { node: NodeId },
    /// This node wins no election.
    NotElected { node: NodeId },
    /// Within this time, there is a leader and every member follows it closely.
    Ready { within: Duration },
    /// There are this many voters at the end of the period.
    Voters { count: u64 },
    /// This alert begins to fire within this time.
    Alert { name: String, within: Duration },
    /// No alert with the severity `page` fires.
    NothingPages,
    /// 99 % of the calls of a named client, or else of the workload, take less than this.
    Latency { client: Option<String>, below: Duration },
    /// Less than this share of those calls fails.
    Errors { client: Option<String>, below: f64 },
    /// All replicas reach the same state in the end.
    ReplicasEqual,
    /// The responses to the clients are linearizable, and no acknowledged write is lost.
    Verdict,
}

#[derive(Clone, Copy)]
enum ExpectationKind {
    Resume(OperationKind),
    NeverStop(OperationKind),
    Cease(OperationKind),
    Some(OperationKind),
    NoElection,
    AtMost,
    AtLeast,
    NewLeader,
    Leads,
    NotElected,
    Ready,
    Voters,
    Alert,
    NothingPages,
    Latency,
    Errors,
    ReplicasEqual,
    Verdict,
}

const PHRASES: &[(&str, ExpectationKind)] = &[
    ("writes resume within TIME", ExpectationKind::Resume(OperationKind::Writes)),
    ("reads resume within TIME", ExpectationKind::Resume(OperationKind::Reads)),
    ("writes never stop for TIME", ExpectationKind::NeverStop(OperationKind::Writes)),
    ("reads never stop for TIME", ExpectationKind::NeverStop(OperationKind::Reads)),
    ("no write is acknowledged", ExpectationKind::Cease(OperationKind::Writes)),
    ("no read is answered", ExpectationKind::Cease(OperationKind::Reads)),
    ("at least N writes", ExpectationKind::Some(OperationKind::Writes)),
    ("at least N reads", ExpectationKind::Some(OperationKind::Reads)),
    ("no election", ExpectationKind::NoElection),
    ("at most N elections", ExpectationKind::AtMost),
    ("at least N elections", ExpectationKind::AtLeast),
    ("a new leader within TIME", ExpectationKind::NewLeader),
    ("node NODE leads", ExpectationKind::Leads),
    ("node NODE is not elected", ExpectationKind::NotElected),
    ("ready within TIME", ExpectationKind::Ready),
    ("N voters", ExpectationKind::Voters),
    ("alert NAME fires within TIME", ExpectationKind::Alert),
    ("nothing pages", ExpectationKind::NothingPages),
    ("p99 latency below TIME", ExpectationKind::Latency),
    ("p99 latency of CLIENT below TIME", ExpectationKind::Latency),
    ("errors below SHARE", ExpectationKind::Errors),
    ("errors of CLIENT below SHARE", ExpectationKind::Errors),
    ("all replicas are equal", ExpectationKind::ReplicasEqual),
    ("the verdict holds", ExpectationKind::Verdict),
];

/// Parses an expectation.
pub fn parse(text: SpannedText<'_>) -> Result<Expectation, Diagnostic> {
    let (kind, arguments) = phrase(text, "expectation", PHRASES)?;
    let argument = arguments.last().copied().unwrap_or(text);
    let name = (arguments.len() > 1).then(|| arguments[0].text.to_owned());
    let time = || argument.parse(parse_positive_duration);
    let count = || argument.parse(parse_count);
    Ok(match kind {
        ExpectationKind::Resume(calls) => Expectation::Resume { calls, within: time()? },
        ExpectationKind::NeverStop(calls) => Expectation::GoOn { calls, gap: time()? },
        ExpectationKind::Cease(calls) => Expectation::Cease { calls },
        ExpectationKind::Some(calls) => Expectation::Some { calls, least: count()? },
        ExpectationKind::NoElection => Expectation::Elections { least: 0, most: 0 },
        ExpectationKind::AtMost => Expectation::Elections { least: 0, most: count()? },
        ExpectationKind::AtLeast => Expectation::Elections { least: count()?, most: u64::MAX },
        ExpectationKind::NewLeader => Expectation::NewLeader { within: time()? },
        ExpectationKind::Leads => Expectation::Leads { node: NodeId(count()?) },
        ExpectationKind::NotElected => Expectation::NotElected { node: NodeId(count()?) },
        ExpectationKind::Ready => Expectation::Ready { within: time()? },
        ExpectationKind::Voters => Expectation::Voters { count: count()? },
        ExpectationKind::Alert => {
            Expectation::Alert { name: name.unwrap_or_default(), within: time()? }
        }
        ExpectationKind::NothingPages => Expectation::NothingPages,
        ExpectationKind::Latency => Expectation::Latency { client: name, below: time()? },
        ExpectationKind::Errors => match argument.parse(parse_fraction)? {
            0.0 => return Err(argument.error("no share is below 0%; write 0.001%")),
            below => Expectation::Errors { client: name, below },
        },
        ExpectationKind::ReplicasEqual => Expectation::ReplicasEqual,
        ExpectationKind::Verdict => Expectation::Verdict,
    })
}

impl Expectation {
    /// Returns the kind of operations that the expectation concerns.
    pub fn calls(&self) -> Option<OperationKind> {
        match self {
            Expectation::Resume { calls, .. }
            | Expectation::GoOn { calls, .. }
            | Expectation::Cease { calls }
            | Expectation::Some { calls, .. } => Some(*calls),
            _ => None,
        }
    }

    /// Returns the time limit after the start of the period.
    pub fn within(&self) -> Option<Duration> {
        match self {
            Expectation::Resume { within, .. }
            | Expectation::NewLeader { within }
            | Expectation::Alert { within, .. }
            | Expectation::Ready { within } => Some(*within),
            _ => None,
        }
    }

    /// Returns the node that the expectation names.
    pub fn node(&self) -> Option<NodeId> {
        match self {
            Expectation::Leads { node } | Expectation::NotElected { node } => Some(*node),
            _ => None,
        }
    }

    pub fn needs_alerts(&self) -> bool {
        matches!(self, Expectation::Alert { .. } | Expectation::NothingPages)
    }

    /// Returns true if the expectation can only apply to the whole run.
    pub fn is_of_the_whole(&self) -> bool {
        matches!(self, Expectation::ReplicasEqual | Expectation::Verdict)
    }
}

impl OperationKind {
    pub fn words(self) -> (&'static str, &'static str) {
        match self {
            OperationKind::Writes => ("write", "acknowledged"),
            OperationKind::Reads => ("read", "answered"),
        }
    }
}
