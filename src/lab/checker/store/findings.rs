//! The first violation of each rule, with its explanation.

use std::collections::BTreeMap;

use crate::explanation::{CitedStep, Explanation, describe_operation};
use crate::history::log::{Answer, Topic};
use crate::history::message::Request;
use crate::history::{History, HistoryPosition, Key, Operation};
use crate::judge::{Property, Subject, SubjectVerdict, Violation};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    FailedTransaction,
    FailedWrite,
    RevisionOrder,
    SharedRevision,
    Header,
    Compare,
    Steps,
    Value,
    Metadata,
    Count,
    Refusal,
    EventOrder,
    FalseEvent,
    MissingEvent,
    SplitRevision,
    PreviousValue,
    Progress,
    WatchMessage,
    EarlyEnd,
    LateEnd,
    LeaseKeys,
    LeaseResponse,
    Lock,
}

impl Rule {
    fn property(self) -> Property {
        use Rule::*;
        match self {
            FailedTransaction | Compare | Steps => Property::Transactions,
            RevisionOrder | SharedRevision | Header | Metadata | Refusal => Property::Revisions,
            FailedWrite | Value | Count => Property::Linearizability,
            EventOrder | FalseEvent | MissingEvent | SplitRevision | PreviousValue | Progress
            | WatchMessage => Property::Watches,
            EarlyEnd | LateEnd | LeaseKeys | LeaseResponse => Property::Leases,
            Lock => Property::Locks,
        }
    }
}

/// Form of a violation that is narrow enough to point to one bug of a store. A rule reports its
/// first violation of each form, and its first one of none, so that a known bug hides no other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Form {
    /// A transaction took effect, although it failed because it read a compacted revision.
    EffectOfCompactedRead,
    /// A stream went back and delivered changes again, outside a calm period.
    RepeatedEvent,
    /// A watch skipped a deletion at its first revision, which may have been compacted.
    MissingFirstDeletion,
    /// A progress notification has changed places with events.
    EarlyProgress,
    /// A watch from a future revision received an earlier event or notification.
    BeforeStart,
    /// A slow watch skipped changes that were compacted.
    StarvedWatch,
    /// A client received a lock after its lease had ended while it waited.
    LockAfterExpiry,
    /// A lease ended, although it had to live between these times.
    EarlyEnd { from: u64, until: u64 },
}

/// Step of a story.
#[derive(Clone, Copy)]
pub(super) enum Evidence<'a> {
    Answer(Answer<'a>),
    Operation(&'a Operation),
}

impl<'a> From<Answer<'a>> for Evidence<'a> {
    fn from(answer: Answer<'a>) -> Evidence<'a> {
        Evidence::Answer(answer)
    }
}

impl Evidence<'_> {
    /// Returns the place in a story. A stream may be much older than its message.
    fn position(self) -> HistoryPosition {
        match self {
            Evidence::Answer(it)
                if matches!(it.to.request, Request::Watch(_) | Request::Observe { .. }) =>
            {
                it.reply.at
            }
            Evidence::Answer(it) => it.to.called,
            Evidence::Operation(it) => it.called,
        }
    }
}

pub(super) struct Finding<'a> {
    pub rule: Rule,
    form: Option<Form>,
    topic: Option<Topic<'a>>,
    evidence: Vec<Evidence<'a>>,
    why: String,
}

impl<'a> Finding<'a> {
    /// The last of `evidence` is the wrong response, whose request names the violation.
    pub fn new(
        rule: Rule,
        evidence: impl IntoIterator<Item = impl Into<Evidence<'a>>>,
        why: impl Into<String>,
    ) -> Finding<'a> {
        let evidence = evidence.into_iter().map(Into::into).collect();
        Finding { rule, form: None, topic: None, evidence, why: why.into() }
    }

    pub fn with_form(self, form: impl Into<Option<Form>>) -> Finding<'a> {
        Finding { form: form.into(), ..self }
    }

    pub fn about(self, topic: Topic<'a>) -> Finding<'a> {
        Finding { topic: Some(topic), ..self }
    }

    fn keys(&self, indexes: &BTreeMap<&Key, usize>) -> Vec<usize> {
        let index = |topic: Topic<'_>| indexes.get(&topic.to_key()).copied();
        let mut keys = match (self.topic.and_then(index), self.evidence.last()) {
            (Some(key), _) => vec![key],
            (_, Some(Evidence::Answer(it))) => {
                Topic::all_of(&it.to.request).flat_map(index).collect()
            }
            (_, Some(Evidence::Operation(it))) => vec![it.key],
            (None, None) => Vec::new(),
        };
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// `by_end` has the index of the operation that ends on each line.
    fn explain(mut self, history: &History, by_end: &BTreeMap<u64, usize>) -> Violation {
        self.evidence.sort_by_key(|it| it.position());
        self.evidence.dedup_by_key(|it| it.position());
        let mut story = Explanation { lines: Vec::new(), why: self.why, cited: Vec::new() };
        let mut part = Vec::new();
        for (number, evidence) in (1..).zip(self.evidence) {
            let text = match evidence {
                Evidence::Operation(operation) => {
                    part.extend(operation.ended.map(|ended| by_end[&ended.line]));
                    story.cited.push(CitedStep::of(number, operation));
                    describe_operation(history, operation, true, true)
                }
                Evidence::Answer(answer) => {
                    // A client ends its operation right after the last response.
                    let next = by_end.get(&answer.line().saturating_add(1));
                    let is_its_own = |index: &&usize| {
                        let operation = &history.operations[**index];
                        operation.node == answer.to.node && operation.called < answer.to.called
                    };
                    part.extend(next.filter(is_its_own));
                    let called = evidence.position();
                    let ended = Some(answer.reply.at);
                    story.cited.push(CitedStep { number, process: None, called, ended });
                    answer.to_string()
                }
            };
            story.lines.push(format!("{number}. {text}"));
        }
        part.sort_unstable();
        Violation::new(self.rule.property(), part, story)
    }
}

#[derive(Default)]
pub(super) struct Findings<'a>(BTreeMap<(Rule, Option<Form>), Finding<'a>>);

impl<'a> Findings<'a> {
    /// Keeps a violation, unless its rule already has one of this form.
    pub fn add(&mut self, finding: Finding<'a>) {
        self.0.entry((finding.rule, finding.form)).or_insert(finding);
    }

    pub fn add_if_wrong(&mut self, checked: Checked<'a>) {
        if let Err(finding) = checked {
            self.add(finding);
        }
    }

    /// `all_keys` names the violation of a request without keys.
    pub fn into_subjects(
        self,
        history: &History,
        indexes: &BTreeMap<&Key, usize>,
        all_keys: usize,
    ) -> Vec<(Subject, Option<Form>)> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let operations = history.operations.iter().enumerate();
        let by_end = operations.filter_map(|(index, it)| Some((it.ended?.line, index))).collect();
        let subject = |finding: Finding<'_>| {
            let mut keys = finding.keys(indexes);
            if keys.is_empty() {
                keys.push(all_keys);
            }
            let form = finding.form;
            let violation = finding.explain(history, &by_end);
            (Subject { keys, verdict: SubjectVerdict::Violated(Box::new(violation)) }, form)
        };
        self.0.into_values().map(subject).collect()
    }
}

pub(super) type Checked<'a> = Result<(), Finding<'a>>;
