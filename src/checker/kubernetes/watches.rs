//! Checks each watch stream, message by message.

use std::collections::BTreeMap;
use std::ops::Range;

use super::findings::{Findings, Rule};
use super::symptom::Symptom;
use super::versions::Versions;
use crate::history::log::{Answer, Item, Log, Request, Response};

pub(super) fn check(log: &Log, versions: &Versions<'_>, findings: &mut Findings) {
    let (mut compactions, mut reads) = (BTreeMap::new(), Vec::new());
    for outcome in log.exchanges.values().map(|it| it.outcome()) {
        match (&outcome.to.request, outcome.response) {
            (Request::Compact { at }, _) => drop(compactions.insert(*at, outcome)),
            (Request::Range { at: at @ 1.., .. }, Response::Listed { .. }) => {
                while reads.pop_if(|(earlier, _)| *earlier >= *at).is_some() {}
                reads.push((*at, outcome));
            }
            _ => {}
        }
    }
    for watch in log.exchanges.values() {
        let Request::Watch { from, to, start } = &watch.request else { continue };
        let mut stream = Stream {
            versions,
            reads: &reads,
            compaction: compactions.get(start).copied(),
            keys: from.as_str()..to.as_str(),
            start: *start,
            received: BTreeMap::new(),
            progress: Vec::new(),
        };
        watch.answers().for_each(|answer| stream.receive(answer, findings));
        stream.check_complete(findings);
    }
}

struct Stream<'a> {
    versions: &'a Versions<'a>,
    /// Successful reads of past revisions. Each is the oldest revision that was read from then on.
    reads: &'a [(u64, Answer<'a>)],
    /// Compaction at the revision `start`.
    compaction: Option<Answer<'a>>,
    keys: Range<&'a str>,
    start: u64,
    /// Message that delivered each revision and key.
    received: BTreeMap<(u64, &'a str), Answer<'a>>,
    /// Progress notifications with ascending revisions.
    progress: Vec<(u64, Answer<'a>)>,
}

impl<'a> Stream<'a> {
    fn receive(&mut self, answer: Answer<'a>, findings: &mut Findings) {
        match answer.response {
            Response::Progress { rev } if rev.saturating_add(1) < self.start => {
                let why = "The notification names a revision before the start of the watch. A \
                           client that resumes there receives changes that it did not ask for.";
                findings.add_with(
                    Rule::ProgressBeforeStart,
                    Some(Symptom::BeforeStart),
                    [answer],
                    why,
                );
            }
            Response::Progress { rev } if self.promise(*rev).is_none() => {
                self.progress.push((*rev, answer));
            }
            Response::Events { events } => {
                for (item, previous) in events {
                    self.check_position(answer, item, findings);
                    self.check_content(answer, item, previous.as_ref(), findings);
                    self.received.entry((item.modified, &item.key)).or_insert(answer);
                }
            }
            _ => {}
        }
    }

    /// Returns the first notification that covers a revision.
    fn promise(&self, rev: u64) -> Option<Answer<'a>> {
        self.progress.get(self.progress.partition_point(|it| it.0 < rev)).map(|it| it.1)
    }

    fn check_position(&self, answer: Answer<'a>, item: &Item, findings: &mut Findings) {
        let (rev, key) = (item.modified, item.key.as_str());
        let newest = self.received.last_key_value().map(|((rev, _), by)| (*rev, *by));
        if rev < self.start || !self.keys.contains(&key) {
            let why = format!("The watch did not ask for {item}.");
            let symptom = self.keys.contains(&key).then_some(Symptom::BeforeStart);
            findings.add_with(Rule::FalseEvent, symptom, [answer], why);
        } else if let Some(first) = self.received.get(&(rev, key)) {
            let why = format!("One stream delivered revision {rev} of `{key}` twice.");
            findings.add_with(
                Rule::EventOrder,
                Some(Symptom::RepeatedEvent),
                [*first, answer],
                why,
            );
        } else if let Some((newest, by)) = newest.filter(|it| it.0 > rev) {
            let why = format!("One stream delivered revision {rev} after revision {newest}.");
            findings.add(Rule::EventOrder, [by, answer], why);
        } else if let Some((_, by)) = newest.filter(|it| it.0 == rev && it.1.at != answer.at) {
            let why = format!("The changes of revision {rev} are split over two responses.");
            findings.add(Rule::SplitRevision, [by, answer], why);
        } else if let Some(promise) = self.promise(rev) {
            let symptom = Some(Symptom::EarlyProgress);
            findings.add_with(
                Rule::ProgressBeforeEvent,
                symptom,
                [promise, answer],
                early_progress(rev),
            );
        }
    }

    fn check_content(
        &self,
        answer: Answer<'a>,
        item: &Item,
        previous: Option<&Item>,
        findings: &mut Findings,
    ) {
        let (key, before) = (&item.key, item.modified.saturating_sub(1));
        let evidence = |rev| self.versions.proof(key, rev).chain([answer]);
        let actual = self.versions.last(key, item.modified).map(|it| &it.item);
        if actual != Some(item) {
            let actual = actual.map_or("none".to_owned(), Item::to_string);
            let why = format!("The watch received {item}, but the last change was {actual}.");
            return findings.add(Rule::FalseEvent, evidence(item.modified), why);
        }
        let Some(wrong) = self.versions.difference(key, before, previous) else { return };
        let why = format!("As the previous value, the watch received {wrong}.");
        if previous.is_some() {
            return findings.add(Rule::PreviousValue, evidence(before), why);
        }
        // A store omits a compacted value. Only a later read proves that it still had that one.
        let later = self.reads.get(self.reads.partition_point(|it| it.1.to.called < answer.at));
        if let Some((_, read)) = later.filter(|(at, _)| *at <= before) {
            let why = format!("{why} The read shows that it was not compacted.");
            findings.add(Rule::PreviousValue, evidence(before).chain([*read]), why);
        }
    }

    /// Looks for changes that the stream has passed, but never delivered.
    fn check_complete(&self, findings: &mut Findings) {
        let newest = self.received.last_key_value().map(|((rev, _), _)| *rev);
        let end = newest.max(self.progress.last().map(|it| it.0));
        let Some(end) = end.filter(|end| *end >= self.start) else { return };
        let keys = self.versions.by_key.range(self.keys.clone());
        for (rev, version) in keys.flat_map(|(_, all)| all.range(self.start..=end)) {
            let (item, proof) = (&version.item, version.proof);
            if self.received.contains_key(&(*rev, &item.key)) {
                continue;
            }
            let next = self.received.range((*rev, "")..).next().map(|(_, by)| *by);
            // Other clients compact without a line, so this symptom needs no known compaction.
            let is_first_deletion = *rev == self.start && item.value.is_none();
            let symptom = is_first_deletion.then_some(Symptom::MissingFirstDeletion);
            match (next, self.compaction.filter(|_| *rev == self.start)) {
                (Some(next), Some(compaction)) => {
                    let why = format!(
                        "The watch began at the revision of the compaction and was not refused, \
                         but it skipped {item}."
                    );
                    findings.add_with(
                        Rule::MissingAtCompaction,
                        symptom,
                        [proof, compaction, next],
                        why,
                    );
                }
                (Some(next), None) => {
                    let why = format!("The watch skipped {item}.");
                    findings.add_with(Rule::MissingEvent, symptom, [proof, next], why);
                }
                (None, compaction) => {
                    let symptom = compaction.and(symptom).or(Some(Symptom::EarlyProgress));
                    let evidence = [proof].into_iter().chain(self.promise(*rev));
                    findings.add_with(
                        Rule::ProgressBeforeEvent,
                        symptom,
                        evidence,
                        early_progress(*rev),
                    );
                }
            }
        }
    }
}

fn early_progress(rev: u64) -> String {
    format!(
        "The notification covers revision {rev}, which the watch had not received. A client that \
         resumes after the notification misses that change."
    )
}
