//! Gives each request its place among the revisions.
//!
//! Most responses name that place. A write with an unknown outcome has no response, and the lock
//! service does not tell when it created a key. But no value is written to a key twice, so any
//! response that shows the value also shows the revision of its write. A write that no response
//! shows stays *open*: it may have happened at any revision that no other write has.

use std::collections::BTreeMap;

use super::findings::{Finding, Findings, Form, Rule};
use super::order::Order;
use super::version::{Version, each_item, satisfies};
use crate::history::log::{Answer, Log, Topic};
use crate::history::message::{Item, Range, Refusal, Request, Response};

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
    Placed { outcome: Answer<'a>, proof: Sighting<'a> },
    /// Step of a request that read a past revision.
    PastRead { answer: Answer<'a>, range: &'a Range, response: &'a Response },
    /// Response of an election, at a revision by which the keys that it rules out must be gone.
    /// `after` is a revision that the store had reached before the request.
    Election { answer: Answer<'a>, after: i64 },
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
        let request = &outcome.to.request;
        let is_open = request.waits() || matches!(outcome.response(), Response::Unknown { .. });
        for (key, value) in request.puts().filter(|(_, value)| !value.is_empty()) {
            let is_done = outcome.executed().any(|(it, _)| it.written() == Some((key, value)));
            match is_open || is_done {
                true => failures.remove(&(value, key)),
                false => failures.insert((value, key), outcome),
            };
        }
    }
    let acknowledged = acknowledged_revisions(answers);
    answers.retain(|answer| {
        let mut is_sound = true;
        each_item(*answer, |item| {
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
        schedule.add_elections(log, answers, order);
        schedule.place_open_writes();
        for (&(rev, _), sighting) in &schedule.sightings {
            if Version::of(sighting.item).is_deletion()
                && schedule.written.binary_search(&rev).is_err()
            {
                schedule.steps.push((rev, Step::Deletion(*sighting)));
            }
        }
        let only_reads = |step: &Step<'_>| match step {
            Step::Answered(answer) => !answer.is_change(),
            Step::Placed { .. } | Step::Deletion(_) => false,
            Step::PastRead { .. } | Step::Election { .. } => true,
        };
        schedule.steps.sort_by_cached_key(|(rev, step)| (*rev, only_reads(step)));
        schedule
    }

    fn add(&mut self, answer: Answer<'a>) {
        match (&answer.to.request, answer.response()) {
            (Request::Watch(_), _) => {}
            // The header of an observer's message may be newer than the value.
            (Request::Observe { .. }, Response::Leader(item)) => {
                self.steps.push((item.modified, Step::Answered(answer)));
            }
            _ => self.steps.push((answer.rev(), Step::Answered(answer))),
        }
        for (step, response) in answer.executed() {
            if let Request::Range(range) = step
                && range.at != 0
            {
                self.steps.push((range.at, Step::PastRead { answer, range, response }));
            }
        }
        each_item(answer, |item| {
            let sighting = Sighting { item, by: answer };
            self.sightings.entry((item.modified, &item.key)).or_insert(sighting);
        });
    }

    /// A campaign names the revision at which it began to wait, and a refusal names none. So the
    /// next linearizable request tells how far the store had come.
    fn add_elections(&mut self, log: &'a Log, answers: &[Answer<'a>], order: &Order<'a>) {
        let outcomes = log.exchanges.iter().map(|it| it.outcome());
        let stamped = Vec::from_iter(outcomes.filter(|it| it.is_linearizable() && !it.is_error()));
        for &answer in answers {
            let rev = match answer.response() {
                Response::Leader(_) => Some(answer.rev()),
                Response::Elected { .. }
                | Response::Refused {
                    reason: Some(Refusal::NotLeader | Refusal::NoLeader), ..
                } => {
                    let next = stamped.partition_point(|it| it.to.called < answer.reply.at);
                    stamped.get(next).map(|it| it.rev())
                }
                _ => continue,
            };
            let after = order.before(answer.to.called.line).map_or(0, |(rev, _)| rev);
            self.steps.extend(rev.map(|rev| (rev, Step::Election { answer, after })));
        }
    }

    fn place_open_writes(&mut self) {
        let mut writers: BTreeMap<(&str, &str), Vec<usize>> = BTreeMap::new();
        for (index, write) in self.open.iter().enumerate() {
            for put in write.outcome.to.request.puts() {
                writers.entry(put).or_default().push(index);
            }
        }
        let mut placed = Vec::new();
        let mut newest = BTreeMap::new();
        for (&(rev, key), &proof) in &self.sightings {
            let item = proof.item;
            let before = newest.insert(key, item);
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
            let of_value = |value| writers.get(&(key, value)).into_iter().flatten().filter(fits);
            let keepers = of_value("").filter(|index| {
                before.is_some_and(|it| {
                    repeats_value(&self.open[**index].outcome.to.request, it, item)
                })
            });
            let candidates = of_value(&*item.value).chain(keepers);
            if let Some(index) = candidates.min_by_key(|index| self.open[**index].until) {
                let write = &mut self.open[*index];
                write.is_placed = true;
                self.steps.push((rev, Step::Placed { outcome: write.outcome, proof }));
                placed.push(rev);
            }
        }
        self.written.extend(placed);
        self.written.sort();
    }
}

/// True if `request` keeps the value of the version `before`, and so would make `item`.
fn repeats_value(request: &Request, before: &Item, item: &Item) -> bool {
    let Request::Txn { compare, success, .. } = request else { return false };
    let ([(_, guard)], [Request::Put(put)]) = (&compare[..], &success[..]) else { return false };
    let lease = if put.keeps_lease { before.lease } else { put.lease };
    satisfies(Some(Version::of(before)), guard) && item.value == before.value && item.lease == lease
}

fn open_write<'a>(outcome: Answer<'a>, order: &Order<'a>) -> Option<OpenWrite<'a>> {
    let until = match (&outcome.to.request, outcome.response()) {
        (_, Response::Unknown { .. }) => i64::MAX,
        (request, Response::Refused { .. }) if request.waits() => i64::MAX,
        (Request::Lock { .. }, _)
        | (Request::Unlock { .. } | Request::Resign { .. }, Response::Done) => outcome.rev(),
        _ => return None,
    };
    let after = order.before(outcome.to.called.line).map_or(0, |(rev, _)| rev);
    Some(OpenWrite { outcome, after, until, is_placed: false })
}
