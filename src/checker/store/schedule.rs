//! Gives each request its place among the revisions.
//!
//! Most responses name that place. A write with an unknown outcome has no response, and the lock
//! service does not tell when it created a key. But no value is written to a key twice, so any
//! response that shows the value also shows the revision of its write. A write that no response
//! shows stays *open*: it may have happened at any revision that no other write has.

use std::collections::BTreeMap;

use super::findings::{Finding, Findings, Form, Rule};
use super::order::Order;
use super::version::{Version, each_item};
use crate::history::log::{Answer, Log, Topic};
use crate::history::message::{Item, Refusal, Request, Response};

/// First response that shows a version of a key, or its deletion.
#[derive(Clone, Copy)]
pub(super) struct Sighting<'a> {
    pub item: &'a Item,
    pub by: Answer<'a>,
}

/// Request that may have changed keys at an unknown revision.
#[derive(Clone, Copy)]
pub(super) struct OpenWrite<'a> {
    pub outcome: Answer<'a>,
    /// The revision is higher than this one.
    pub after: i64,
    /// The revision is at most this one.
    pub until: i64,
    /// True if a response has shown the revision of its puts.
    pub is_placed: bool,
}

#[derive(Clone, Copy)]
pub(super) enum Step<'a> {
    /// Request with its response, which changed the store or did not.
    Answered(Answer<'a>),
    /// Write whose revision only another response shows.
    Placed { outcome: Answer<'a>, proof: Answer<'a> },
    /// Deletion that a watch received, at a revision without a known write.
    Deletion(Sighting<'a>),
}

pub(super) struct Schedule<'a> {
    /// Steps with their revisions, in the order in which they happened.
    pub steps: Vec<(i64, Step<'a>)>,
    /// Ascending revisions of all writes among the steps.
    pub written: Vec<i64>,
    pub sightings: BTreeMap<(i64, &'a str), Sighting<'a>>,
    pub open: Vec<OpenWrite<'a>>,
}

/// Returns the keys and values that a request puts if it succeeds.
pub(super) fn puts(request: &Request) -> impl Iterator<Item = (&str, &str)> {
    request.steps().iter().filter_map(|step| match step {
        Request::Put { key, value, .. } => Some((key.as_str(), value.as_str())),
        Request::Lock { key, .. } => Some((key.as_str(), "")),
        _ => None,
    })
}

fn acknowledged_revisions(answers: &[Answer<'_>]) -> Vec<i64> {
    let mut revisions =
        Vec::from_iter(answers.iter().filter(|it| it.is_change()).map(|it| it.rev()));
    revisions.sort();
    revisions.dedup();
    revisions
}

/// Reports and removes the responses that show the value of a failed write. They would violate
/// most other rules, too.
pub(super) fn remove_effects_of_failures<'a>(
    log: &'a Log,
    answers: &mut Vec<Answer<'a>>,
    findings: &mut Findings<'a>,
) {
    // The last attempt counts, because a client repeats only a write that has failed.
    let mut failures = BTreeMap::new();
    for outcome in log.exchanges.iter().map(|it| it.outcome()) {
        let has_failed = !matches!(outcome.to.request, Request::Lock { .. })
            && matches!(
                outcome.response(),
                Response::Refused { .. } | Response::Txn { succeeded: false, .. }
            );
        for (key, value) in puts(&outcome.to.request) {
            match has_failed {
                true => failures.insert((value, key), outcome),
                false => failures.remove(&(value, key)),
            };
        }
    }
    let acknowledged = acknowledged_revisions(answers);
    answers.retain(|answer| {
        let mut is_sound = true;
        each_item(answer.response(), &mut |item| {
            if acknowledged.binary_search(&item.modified).is_err()
                && let Some(failure) = failures.get(&(&*item.value, &*item.key))
            {
                findings.add(effect_of_failure(*failure, Sighting { item, by: *answer }));
                is_sound = false;
            }
        });
        is_sound
    });
}

fn effect_of_failure<'a>(failure: Answer<'a>, Sighting { item, by }: Sighting<'a>) -> Finding<'a> {
    let (rule, noun) = match failure.to.request {
        Request::Txn { .. } => (Rule::FailedTransaction, "transaction"),
        _ => (Rule::FailedWrite, "write"),
    };
    let is_compacted =
        matches!(failure.response(), Response::Refused { reason: Some(Refusal::Compacted), .. });
    let why = format!("A failed {noun} took effect: the response has {}.", Version::of(item));
    Finding::new(rule, [failure, by], why)
        .about(Topic::key(&item.key))
        .with_form(is_compacted.then_some(Form::EffectOfCompactedRead))
}

impl<'a> Schedule<'a> {
    pub fn of(log: &'a Log, answers: &[Answer<'a>], order: &Order<'a>) -> Schedule<'a> {
        let mut schedule = Schedule {
            steps: Vec::new(),
            written: acknowledged_revisions(answers),
            sightings: BTreeMap::new(),
            open: log.exchanges.iter().filter_map(|it| open_write(it.outcome(), order)).collect(),
        };
        for &answer in answers.iter().filter(|it| !it.is_error()) {
            schedule.add(answer);
        }
        schedule.place_open_writes();
        for (&(rev, _), sighting) in &schedule.sightings {
            if Version::of(sighting.item).is_deletion()
                && schedule.written.binary_search(&rev).is_err()
            {
                schedule.steps.push((rev, Step::Deletion(*sighting)));
            }
        }
        let only_reads = |step: &Step<'_>| matches!(step, Step::Answered(it) if !it.is_change());
        schedule.steps.sort_by_cached_key(|(rev, step)| (*rev, only_reads(step)));
        schedule
    }

    fn add(&mut self, answer: Answer<'a>) {
        let request = &answer.to.request;
        match request {
            Request::Range(range) if range.at != 0 => {
                self.steps.push((range.at, Step::Answered(answer)));
            }
            Request::Watch(_) => {}
            _ => self.steps.push((answer.rev(), Step::Answered(answer))),
        }
        if !matches!(request, Request::Range(range) if range.keys_only) {
            each_item(answer.response(), &mut |item| {
                let sighting = Sighting { item, by: answer };
                self.sightings.entry((item.modified, &item.key)).or_insert(sighting);
            });
        }
    }

    fn place_open_writes(&mut self) {
        let mut writers: BTreeMap<(&str, &str), Vec<usize>> = BTreeMap::new();
        for (index, write) in self.open.iter().enumerate() {
            for put in puts(&write.outcome.to.request) {
                writers.entry(put).or_default().push(index);
            }
        }
        let mut placed = Vec::new();
        for (&(rev, key), Sighting { item, by }) in &self.sightings {
            let is_taken = self.written.binary_search(&rev).is_ok() || placed.last() == Some(&rev);
            if is_taken || Version::of(item).is_deletion() {
                continue;
            }
            let fits = |index: &&usize| {
                let write = &self.open[**index];
                !write.is_placed && write.after < rev && rev <= write.until
            };
            // A client may request one lock several times with one lease. The request that ends
            // first leaves the most for later revisions.
            let candidates = writers.get(&(key, &*item.value)).into_iter().flatten().filter(fits);
            if let Some(index) = candidates.min_by_key(|index| self.open[**index].until) {
                let write = &mut self.open[*index];
                write.is_placed = true;
                self.steps.push((rev, Step::Placed { outcome: write.outcome, proof: *by }));
                placed.push(rev);
            }
        }
        self.written.extend(placed);
        self.written.sort();
    }
}

fn open_write<'a>(outcome: Answer<'a>, order: &Order<'a>) -> Option<OpenWrite<'a>> {
    let until = match (&outcome.to.request, outcome.response()) {
        (Request::Lock { .. }, Response::Refused { .. }) | (_, Response::Unknown { .. }) => {
            i64::MAX
        }
        (Request::Lock { .. }, _) | (Request::Unlock { .. }, Response::Done) => outcome.rev(),
        _ => return None,
    };
    let after = order.before(outcome.to.called.line).map_or(0, |(rev, _)| rev);
    Some(OpenWrite { outcome, after, until, is_placed: false })
}
