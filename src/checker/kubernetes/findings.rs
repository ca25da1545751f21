//! The first violation of each rule, with its explanation.

use std::collections::BTreeMap;
use std::fmt;

use super::symptom::Symptom;
use crate::explanation::{Explanation, describe_position};
use crate::history::log::{Answer, Item, Request, Response, Write};
use crate::judge::{Property, Violation};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    FailedTransaction,
    UnwrittenValue,
    RevisionOrder,
    SharedRevision,
    Compare,
    Range,
    Count,
    EventOrder,
    FalseEvent,
    MissingEvent,
    MissingAtCompaction,
    SplitRevision,
    PreviousValue,
    ProgressBeforeEvent,
    ProgressBeforeStart,
}

impl Rule {
    fn property(self) -> Property {
        use Rule::*;
        match self {
            FailedTransaction | Compare => Property::Transactions,
            RevisionOrder | SharedRevision => Property::Revisions,
            UnwrittenValue | Range | Count => Property::Linearizability,
            EventOrder | FalseEvent | MissingEvent | MissingAtCompaction | SplitRevision
            | PreviousValue | ProgressBeforeEvent | ProgressBeforeStart => Property::Watches,
        }
    }
}

#[derive(Default)]
pub(super) struct Findings(BTreeMap<(Rule, Option<Symptom>), Explanation>);

impl Findings {
    /// Records a violation without a symptom, unless the rule already has one.
    pub fn add(
        &mut self,
        rule: Rule,
        evidence: impl IntoIterator<Item = impl fmt::Display>,
        why: impl fmt::Display,
    ) {
        self.add_with(rule, None, evidence, why);
    }

    /// Records a violation, unless the rule already has one with this symptom.
    pub fn add_with(
        &mut self,
        rule: Rule,
        symptom: Option<Symptom>,
        evidence: impl IntoIterator<Item = impl fmt::Display>,
        why: impl fmt::Display,
    ) {
        self.0.entry((rule, symptom)).or_insert_with(|| {
            let mut lines: Vec<String> = evidence.into_iter().map(|it| it.to_string()).collect();
            lines.dedup();
            let lines = (1..).zip(lines).map(|(number, line)| format!("{number}. {line}"));
            Explanation { lines: lines.collect(), why: why.to_string() }
        });
    }

    pub fn violations(self) -> impl Iterator<Item = (Violation, Option<Symptom>)> {
        self.0.into_iter().map(|((rule, symptom), story)| {
            (Violation { property: rule.property(), part: Vec::new(), story }, symptom)
        })
    }
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Item { key, value, modified, created, version } = self;
        let key = key.escape_debug();
        match value {
            None => write!(f, "the deletion of `{key}` at revision {modified}"),
            Some(value) => write!(
                f,
                "`{key}` = `{}` (revision {modified}, created at {created}, version {version})",
                value.escape_debug()
            ),
        }
    }
}

impl fmt::Display for Answer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let request = match &self.to.request {
            Request::Txn { writes, flaw } => {
                let step = |Write { key, expect, delete }: &Write| match (delete, self.to.id) {
                    (true, _) => format!("delete `{key}` if its mod_revision is {expect}"),
                    (false, id) => format!("put `{key}` = `{id}` if its mod_revision is {expect}"),
                };
                let steps: Vec<String> = writes.iter().map(step).chain(flaw.clone()).collect();
                format!("a transaction ({})", steps.join("; "))
            }
            Request::Range { from, to, at, limit } => {
                let at = if *at > 0 { format!(" at revision {at}") } else { String::new() };
                let limit = if *limit > 0 { format!(" with limit {limit}") } else { String::new() };
                format!("a read of [{from}, {to}){at}{limit}")
            }
            Request::Watch { from, to, start } => {
                format!("a watch of [{from}, {to}) from revision {start}")
            }
            Request::Compact { at } => format!("a compaction at revision {at}"),
        };
        let node = self.to.node.map_or_else(String::new, |node| format!(" on node {node}"));
        write!(f, "{request} began{node} {} and ", describe_position(self.to.called))?;
        let response = match self.response {
            Response::Unknown => return f.write_str("its outcome is unknown"),
            Response::Done { rev } => format!("succeeded (revision {rev})"),
            Response::Mismatch { rev, .. } => format!("did not match (revision {rev})"),
            Response::Listed { rev, .. } => format!("was answered (revision {rev})"),
            Response::Progress { rev } => format!("was notified of progress to revision {rev}"),
            Response::Failed { error } => format!("failed with `{error}`"),
            Response::Events { events } => match &events[..] {
                [(first, _), .., (last, _)] if first.modified != last.modified => {
                    format!("received revisions {} to {}", first.modified, last.modified)
                }
                [(first, _), ..] => format!("received revision {}", first.modified),
                [] => "received no events".to_owned(),
            },
        };
        write!(f, "{response} {}", describe_position(self.at))
    }
}
