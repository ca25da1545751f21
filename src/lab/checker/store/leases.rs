//! Checks that each lease lives as long as the store has promised, and not much longer.
//!
//! A lease lives for its TTL from the *request* of its grant or last keep-alive. Every response
//! that shows it as gone must come after that, or after the request to revoke it. A new leader may
//! restart the TTL, and a store that cannot write cannot end a lease. So a lease is late only in a
//! calm period, while the store keeps acknowledging writes.

use std::collections::BTreeMap;

use super::findings::{Checked, Finding, Findings, Form, Rule};
use super::story::{key_name, lease_name};
use crate::explanation::format_time;
use crate::history::log::{Answer, Log, Topic};
use crate::history::message::{Id, Item, Refusal, Request, Response};

const SECOND: u64 = 1_000_000_000;
/// Time by which a lease may outlive its TTL. etcd looks for expired leases twice a second.
const MAX_LATENESS: u64 = 5 * SECOND / 2;
/// Time by which a healthy member may lag behind, in a response that is not linearizable.
pub(super) const MAX_LAG: u64 = SECOND;
/// Age up to which a lease is looked for in a list. It keeps the check linear.
const MAX_LISTED_AGE: u64 = 10 * SECOND;

/// All responses about one lease.
#[derive(Default)]
struct Lease<'a> {
    /// Outcomes of the requests that name it.
    outcomes: Vec<Answer<'a>>,
    /// Reads of the present that found one of its keys.
    keys: Vec<(&'a Item, Answer<'a>)>,
    /// Lists that have it.
    listed: Vec<Answer<'a>>,
}

/// Tells when the store was healthy.
struct Health<'a> {
    log: &'a Log,
    /// Beginning and end of each period in which writes were acknowledged without a pause.
    busy: Vec<(u64, u64)>,
}

impl<'a> Health<'a> {
    fn of(log: &'a Log, answers: &[Answer<'a>]) -> Health<'a> {
        let mut busy = vec![(0, 0)];
        for time in answers.iter().filter(|it| it.is_change()).map(|it| it.ended()) {
            match busy.last_mut() {
                Some((_, end)) if time.saturating_sub(*end) < MAX_LAG => *end = time,
                _ => busy.push((time, time)),
            }
        }
        Health { log, busy }
    }

    fn is_good(&self, from: u64, to: u64) -> bool {
        let begun = &self.busy[..self.busy.partition_point(|(start, _)| *start <= from)];
        self.log.is_calm(from, to) && begun.last().is_some_and(|(_, end)| to <= *end)
    }
}

/// `ended` has the leases whose keys have disappeared.
pub(super) fn check<'a>(
    log: &'a Log,
    answers: &[Answer<'a>],
    ended: &BTreeMap<Id, Answer<'a>>,
    findings: &mut Findings<'a>,
) {
    let mut leases: BTreeMap<Id, Lease<'a>> = BTreeMap::new();
    let mut lists = Vec::new();
    for outcome in log.exchanges.iter().map(|it| it.outcome()) {
        match (&outcome.to.request, outcome.response()) {
            (Request::Range(range), Response::Range { items, .. })
                if range.at == 0 && !range.stale =>
            {
                for item in items.iter().filter(|it| it.lease != Id::NONE) {
                    leases.entry(item.lease).or_default().keys.push((item, outcome));
                }
            }
            (_, Response::Leases(ids)) => {
                lists.push(outcome);
                ids.iter().for_each(|id| leases.entry(*id).or_default().listed.push(outcome));
            }
            (request, _) => {
                if let Some(id) = request.lease() {
                    leases.entry(id).or_default().outcomes.push(outcome);
                }
            }
        }
    }
    let health = &Health::of(log, answers);
    for (&id, lease) in &leases {
        let mut report = |checked: Checked<'a>| {
            findings.add_if_wrong(checked.map_err(|it| it.about(Topic::Lease(id))));
        };
        let grant =
            lease.outcomes.iter().rfind(|it| matches!(it.to.request, Request::Grant { .. }));
        match grant.map(|grant| (*grant, grant.response())) {
            Some((grant, Response::Lease { ttl, .. })) => {
                let life = Life { id, lease, grant, ttl: *ttl, health };
                lease.outcomes.iter().for_each(|it| report(life.check_fields(*it)));
                report(life.check_listed_once());
                let end = life.first_end(&lists, ended.get(&id).copied());
                report(end.map_or(Ok(()), |end| life.check_not_early(end)));
                report(life.check_not_late(end));
            }
            Some((_, Response::Unknown { .. })) => {}
            _ => report(lease.check_never_alive(id, grant.copied())),
        }
    }
}

impl<'a> Lease<'a> {
    /// Returns the responses that show the lease as alive after their request began.
    fn signs_of_life(&self) -> impl Iterator<Item = Answer<'a>> {
        let shows_life = |answer: &&Answer<'a>| match answer.response() {
            Response::Lease { ttl, .. } | Response::TimeToLive { granted: ttl, .. } => *ttl > 0,
            Response::Txn { .. } => answer.executed().any(|(step, _)| step.lease().is_some()),
            _ => !answer.is_error(),
        };
        let reads = self.keys.iter().map(|(_, read)| read);
        self.outcomes.iter().filter(shows_life).chain(reads).chain(&self.listed).copied()
    }

    fn check_never_alive(&self, id: Id, refusal: Option<Answer<'a>>) -> Checked<'a> {
        let Some(sign) = self.signs_of_life().next() else { return Ok(()) };
        let why = format!("The response shows {}, which was never granted.", lease_name(id));
        Err(Finding::new(Rule::LeaseResponse, refusal.into_iter().chain([sign]), why))
    }
}

/// Lease whose grant was acknowledged.
struct Life<'l, 'a> {
    id: Id,
    lease: &'l Lease<'a>,
    grant: Answer<'a>,
    /// In seconds.
    ttl: i64,
    health: &'l Health<'a>,
}

impl<'a> Life<'_, 'a> {
    /// Returns the end of a TTL that begins at `time`.
    fn deadline(&self, time: u64) -> u64 {
        time.saturating_add(self.ttl.unsigned_abs().saturating_mul(SECOND))
    }

    fn was_healthy_until(&self, answer: Answer<'a>) -> bool {
        self.health.is_good(self.grant.began(), answer.ended())
    }

    /// Returns the grant and the keep-alives that were acknowledged, or may have arrived.
    fn renewals(&self) -> impl DoubleEndedIterator<Item = Answer<'a>> {
        self.lease.outcomes.iter().copied().filter(|it| match it.response() {
            Response::Lease { ttl, .. } => *ttl > 0,
            _ => matches!(it.to.request, Request::KeepAlive { .. }),
        })
    }

    /// Returns the latest time at which the TTL may have begun, as seen by `answer`.
    fn latest_renewal(&self, answer: Answer<'a>) -> (u64, Answer<'a>) {
        let earlier = self.renewals().filter(|it| it.to.called < answer.reply.at);
        let others = earlier.filter(|it| it.line() != answer.line());
        let times = others.map(|it| (if it.is_error() { u64::MAX } else { it.ended() }, it));
        times.max_by_key(|(time, _)| *time).unwrap_or((u64::MAX, self.grant))
    }

    /// Returns the first response that shows the lease as gone.
    fn first_end(&self, lists: &[Answer<'a>], of_keys: Option<Answer<'a>>) -> Option<Answer<'a>> {
        let settled = self.grant.ended().saturating_add(MAX_LAG);
        let is_reliable =
            |answer: Answer<'a>| answer.began() > settled && self.was_healthy_until(answer);
        let shows_end = |answer: &&Answer<'a>| match answer.response() {
            _ if answer.to.called < self.grant.reply.at => false,
            Response::Refused { reason: Some(Refusal::LeaseNotFound), .. } => true,
            Response::Lease { ttl, .. } => *ttl <= 0,
            Response::Refused { reason: Some(Refusal::SessionExpired), .. }
            | Response::TimeToLive { granted: 0, .. } => self.was_healthy_until(**answer),
            _ => false,
        };
        let lists = lists[lists.partition_point(|it| it.began() <= settled)..].iter();
        let omission = lists.take_while(|it| it.began() - settled < MAX_LISTED_AGE).find(|list| {
            is_reliable(**list) && self.lease.listed.iter().all(|it| it.line() != list.line())
        });
        let ends = self.lease.outcomes.iter().filter(shows_end).chain(omission).copied();
        ends.chain(of_keys).min_by_key(|it| it.line())
    }

    fn check_not_early(&self, end: Answer<'a>) -> Checked<'a> {
        let renewal = self.renewals().rfind(|it| !it.is_error()).unwrap_or(self.grant);
        let from = self.grant.began();
        let until = self.deadline(renewal.began());
        let may_revoke = |it: &Answer<'a>| {
            matches!(it.to.request, Request::Revoke { .. })
                && !matches!(it.response(), Response::Refused { .. })
                && it.to.called < end.reply.at
        };
        if end.ended() >= until
            || self.lease.outcomes.iter().any(may_revoke)
            || self.health.log.next_wrong_clock(from).is_some_and(|time| time <= end.ended())
        {
            return Ok(());
        }
        let why = format!(
            "Line {} shows that {} had ended. But it had to live until {}, and no client had \
             revoked it.",
            end.line(),
            lease_name(self.id),
            format_time(until)
        );
        let finding = Finding::new(Rule::EarlyEnd, [self.grant, renewal, end], why);
        Err(finding.with_form(Form::EarlyEnd { from, until }))
    }

    fn check_not_late(&self, end: Option<Answer<'a>>) -> Checked<'a> {
        let name = || lease_name(self.id);
        for sign in self.lease.signs_of_life().filter(|it| self.was_healthy_until(*it)) {
            if let Some(end) = end.filter(|it| it.ended().saturating_add(MAX_LAG) < sign.began()) {
                let why = format!("The store showed {} as alive after it had ended.", name());
                return Err(Finding::new(Rule::LateEnd, [end, sign], why));
            }
            let is_late = |time| sign.began().saturating_sub(self.deadline(time)) > MAX_LATENESS;
            if !is_late(self.grant.ended()) {
                continue;
            }
            let (renewed, renewal) = self.latest_renewal(sign);
            if is_late(renewed) {
                let due = format_time(self.deadline(renewed));
                let why =
                    format!("Without any fault, {} was alive long after its end at {due}.", name());
                return Err(Finding::new(Rule::LateEnd, [renewal, sign], why));
            }
        }
        Ok(())
    }

    fn check_listed_once(&self) -> Checked<'a> {
        match self.lease.listed.windows(2).find(|pair| pair[0].line() == pair[1].line()) {
            Some(pair) => Err(self.wrong(pair[0], "lists the lease twice")),
            None => Ok(()),
        }
    }

    fn wrong(&self, answer: Answer<'a>, flaw: impl std::fmt::Display) -> Finding<'a> {
        Finding::new(Rule::LeaseResponse, [self.grant, answer], format!("The response {flaw}."))
    }

    fn check_fields(&self, answer: Answer<'a>) -> Checked<'a> {
        let wrong = |flaw: &str| Err(self.wrong(answer, flaw));
        match (&answer.to.request, answer.response()) {
            (_, Response::Lease { lease, .. } | Response::TimeToLive { lease, .. })
                if *lease != self.id =>
            {
                wrong(&format!("names {}", lease_name(*lease)))
            }
            (_, Response::Lease { error, .. }) if !error.is_empty() => wrong("has an error text"),
            (Request::Grant { ttl, .. }, Response::Lease { .. }) if self.ttl < *ttl => {
                wrong("grants less time than the request asked for")
            }
            (_, Response::Lease { ttl, .. } | Response::TimeToLive { granted: ttl, .. })
                if ![0, self.ttl].contains(ttl) =>
            {
                wrong(&format!(
                    "gives the lease {ttl} s in all, but the grant gave it {} s",
                    self.ttl
                ))
            }
            (_, Response::TimeToLive { granted: 0, ttl, keys, .. }) => match (*ttl, keys.len()) {
                (-1, 0) => Ok(()),
                _ => wrong("has a time or keys, but no granted TTL"),
            },
            (Request::TimeToLive { keys: wanted, .. }, Response::TimeToLive { ttl, keys, .. }) => {
                self.check_time_left(answer, *ttl)?;
                self.check_keys(answer, *wanted, keys)
            }
            _ => Ok(()),
        }
    }

    fn check_time_left(&self, answer: Answer<'a>, left: i64) -> Checked<'a> {
        let acknowledged =
            self.renewals().rfind(|it| !it.is_error() && it.reply.at < answer.to.called);
        let Some(renewal) = acknowledged.filter(|_| self.was_healthy_until(answer)) else {
            return Ok(());
        };
        let least =
            self.deadline(renewal.began()).checked_sub(answer.ended()).map(|it| it / SECOND);
        let latest = self.deadline(self.latest_renewal(answer).0.saturating_add(MAX_LAG));
        let most = (latest.saturating_sub(answer.began()) / SECOND).cast_signed().min(self.ttl);
        if left > most || least.is_some_and(|least| left < least.cast_signed()) {
            let least = least.unwrap_or_default();
            let why = format!("The lease had between {least} and {most} s left, not {left} s.");
            return Err(Finding::new(Rule::LeaseResponse, [renewal, answer], why));
        }
        Ok(())
    }

    fn check_keys(&self, answer: Answer<'a>, are_wanted: bool, keys: &[String]) -> Checked<'a> {
        let attached = || self.lease.outcomes.iter().flat_map(|it| it.to.request.puts());
        for (index, key) in keys.iter().enumerate() {
            if !are_wanted || keys[..index].contains(key) || attached().all(|(it, _)| it != key) {
                return Err(self.wrong(answer, format!("has a key too many: {}", key_name(key))));
            }
        }
        if !are_wanted || !self.was_healthy_until(answer) {
            return Ok(());
        }
        let reads = || self.lease.keys.iter();
        let before = reads().filter(|(_, it)| it.ended().saturating_add(MAX_LAG) < answer.began());
        for (item, first) in before.filter(|(item, _)| !keys.contains(&item.key)) {
            let again = reads().find(|(same, it)| same == item && it.to.called > answer.reply.at);
            if let Some((_, again)) = again {
                let why = format!(
                    "The lease's keys lack {}, which both reads found.",
                    key_name(&item.key)
                );
                return Err(Finding::new(Rule::LeaseKeys, [*first, *again, answer], why));
            }
        }
        Ok(())
    }
}
