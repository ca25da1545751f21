//! Checks that the revisions of all keys form one order, which agrees with real time.

use super::findings::{Findings, Rule};
use super::versions::Versions;
use crate::explanation::describe_operation;
use crate::history::log::{Answer, Request, Response};
use crate::history::{Call, History, Operation, TxnAction};

/// Response that names the store's revision. `called` and `ended` are lines.
#[derive(Clone, Copy)]
struct Stamp<'a> {
    rev: u64,
    /// True if the request certainly created this revision.
    is_change: bool,
    called: u64,
    ended: u64,
    source: Source<'a>,
}

#[derive(Clone, Copy)]
enum Source<'a> {
    History(&'a Operation),
    Log(&'a Answer<'a>),
}

fn of_operation(operation: &Operation) -> Option<Stamp<'_>> {
    let is_change = match &operation.call {
        Call::Read | Call::Delete => false,
        Call::Write(_) | Call::Append(_) | Call::Release(_) => true,
        Call::Cas { old, new } => old.is_some() || new.is_some(),
        Call::Txn(steps) => {
            steps.iter().any(|it| matches!(it.deed, TxnAction::Write(_) | TxnAction::Append(_)))
        }
        // A fencing token can be older than the call that returns it.
        Call::Acquire(_) => return None,
        Call::Grant(_) | Call::KeepAlive | Call::Revoke | Call::Watch { .. } => return None,
    };
    let (called, ended) = (operation.called.line, operation.ended?.line);
    let source = Source::History(operation);
    Some(Stamp { rev: operation.outcome.rev()?, is_change, called, ended, source })
}

fn of_answer<'a>(answer: &'a Answer<'a>) -> Option<Stamp<'a>> {
    let (rev, is_change) = match (&answer.to.request, answer.response) {
        (Request::Txn { .. }, Response::Done { rev }) => (*rev, true),
        (_, Response::Mismatch { rev, .. } | Response::Listed { rev, .. }) => (*rev, false),
        // An event is committed, but it may be of any age. It only binds later requests.
        (_, Response::Events { events }) => {
            let (rev, source) = (events.last()?.0.modified, Source::Log(answer));
            return Some(Stamp { rev, is_change: false, called: 0, ended: answer.at.line, source });
        }
        _ => return None,
    };
    let (called, ended) = (answer.to.called.line, answer.at.line);
    Some(Stamp { rev, is_change, called, ended, source: Source::Log(answer) })
}

pub(super) fn check(history: &History, versions: &Versions<'_>, findings: &mut Findings) {
    let describe = |stamp: &Stamp<'_>| match stamp.source {
        Source::History(operation) => describe_operation(history, operation, true, true),
        Source::Log(answer) => answer.to_string(),
    };
    let mut stamps: Vec<_> = history.operations.iter().filter_map(of_operation).collect();
    stamps.extend(versions.answers.iter().filter_map(of_answer));
    stamps.sort_by_key(|stamp| stamp.ended);
    // Each of these responses has a higher revision than all before it.
    let mut highest: Vec<&Stamp<'_>> = Vec::new();
    for stamp in &stamps {
        let before = highest[..highest.partition_point(|it| it.ended < stamp.called)].last();
        if let Some(before) = before
            && (stamp.rev < before.rev || (stamp.rev == before.rev && stamp.is_change))
        {
            let verb = if stamp.is_change { "created" } else { "saw" };
            let why = format!(
                "The second request began after the store had reached revision {}, but it {verb} \
                 revision {}.",
                before.rev, stamp.rev
            );
            findings.add(Rule::RevisionOrder, [*before, stamp].map(describe), why);
            break;
        }
        if highest.last().is_none_or(|it| it.rev < stamp.rev) {
            highest.push(stamp);
        }
    }
    stamps.retain(|stamp| stamp.is_change);
    stamps.sort_by_key(|stamp| stamp.rev);
    if let Some(pair) = stamps.windows(2).find(|pair| pair[0].rev == pair[1].rev) {
        let why = "Both requests changed the store, but they received the same revision.";
        findings.add(Rule::SharedRevision, pair.iter().map(describe), why);
    }
}
