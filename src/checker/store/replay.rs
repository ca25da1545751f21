//! Runs each request on the model, and compares the responses.

use super::findings::{Checked, Finding, Findings, Form, Rule};
use super::schedule::{Schedule, Step};
use super::state::{Effects, KeyRef, State};
use super::story::key_name;
use super::version::{Version, describe, satisfies};
use crate::history::log::{Answer, Keys, Topic, lock_name};
use crate::history::message::{Expected, Header, Id, Item, Range, Request, Response};

/// Number of steps between two calls of `go_on`.
const STEPS_PER_POLL: usize = 4096;

/// Returns `None` if `go_on` has stopped the replay.
pub(super) fn run<'a>(
    Schedule { steps, written, sightings, open }: Schedule<'a>,
    findings: &mut Findings<'a>,
    go_on: &mut dyn FnMut() -> bool,
) -> Option<Effects<'a>> {
    let mut state = State::new(written, sightings, &open);
    for steps in steps.chunks(STEPS_PER_POLL) {
        go_on().then_some(())?;
        for (rev, step) in steps {
            state.rev = *rev;
            let state = &mut state;
            match *step {
                Step::Answered(answer) => {
                    Replay { state, findings, answer }.run(&answer.to.request, answer.response());
                }
                Step::Placed { outcome, proof } => {
                    Replay { state, findings, answer: outcome }.run_unanswered(proof);
                }
                Step::Deletion(sighting) => findings.add_if_wrong(state.accept_deletion(sighting)),
            }
        }
    }
    Some(state.effects)
}

/// Replay of one request. It applies every write even if the response is wrong, so that later
/// responses are not blamed for that.
struct Replay<'r, 'a> {
    state: &'r mut State<'a>,
    findings: &'r mut Findings<'a>,
    answer: Answer<'a>,
}

impl<'a> Replay<'_, 'a> {
    fn run(&mut self, request: &'a Request, response: &'a Response) {
        let checked = match (request, response) {
            (Request::Range(range), Response::Range { items, count, more }) => {
                self.read(range, items, *count, *more)
            }
            (
                Request::Put { key, value, lease, previous: wants_previous },
                Response::Put { previous, existed },
            ) => {
                let key = self.state.key(key);
                let previous = previous.as_deref().map_or(&[][..], std::slice::from_ref);
                let checked = self.check_previous(key, *wants_previous, previous, *existed);
                checked.and(self.state.put(key, value, *lease, self.answer))
            }
            (Request::Delete { key, previous: wanted }, Response::Delete { deleted, previous }) => {
                self.delete(key, *wanted, previous, *deleted)
            }
            (
                Request::Txn { compare, success, .. },
                Response::Txn { succeeded: true, responses },
            ) => self.check_matched(compare).and(self.run_steps(success, responses)),
            (Request::Txn { compare, failure, .. }, Response::Txn { responses, .. }) => {
                self.run_steps(failure, responses).and(self.check_mismatched(compare))
            }
            (Request::Revoke { lease }, _) => self.state.end_lease(*lease, self.answer),
            (Request::Lock { key, lease }, Response::Lock { key: returned }) => {
                self.check_lock(key, *lease, returned)
            }
            (Request::Unlock { key }, _) => {
                let key = self.state.key(key);
                self.expect_absent(key, Rule::Lock, "The unlock succeeded")
            }
            (Request::Range(_) | Request::Put { .. } | Request::Delete { .. }, _) => {
                Err(self
                    .wrong(Rule::Steps, format!("The response to {request} is of another kind.")))
            }
            _ => Ok(()),
        };
        self.findings.add_if_wrong(checked);
    }

    /// Applies a write of which only `proof` shows that it took effect.
    fn run_unanswered(&mut self, proof: Answer<'a>) {
        let request = &self.answer.to.request;
        if let Request::Txn { compare, .. } = request {
            let checked = self.check_matched(compare);
            self.findings.add_if_wrong(checked);
        }
        for step in request.steps() {
            let (key, value, lease) = match step {
                Request::Put { key, value, lease, .. } => (key, Some(value.as_str()), *lease),
                Request::Lock { key, lease } => (key, Some(""), *lease),
                Request::Delete { key, .. } => (key, None, Id::NONE),
                _ => continue,
            };
            let key = self.state.key(key);
            match value {
                Some(value) => self.findings.add_if_wrong(self.state.put(key, value, lease, proof)),
                None => self.state.delete_if_present(key, proof),
            }
        }
    }

    fn run_steps(
        &mut self,
        steps: &'a [Request],
        responses: &'a [(Header, Response)],
    ) -> Checked<'a> {
        let outer = self.answer.reply.header;
        let mut rev = outer.rev.saturating_sub(self.answer.is_change().into());
        for (step, (header, response)) in steps.iter().zip(responses) {
            if matches!(step, Request::Range(range) if range.at != 0) {
                continue;
            }
            self.run(step, response);
            if matches!(response, Response::Put { .. } | Response::Delete { deleted: 1.., .. }) {
                rev = outer.rev;
            }
            let is_right = [Header::at(rev), Header { rev, ..outer }].contains(header);
            if self.answer.to.has_headers && !is_right {
                let why = match header.rev {
                    same if same == rev => format!("The header of {step} names another sender."),
                    other => format!("The header of {step} has revision {other} instead of {rev}."),
                };
                self.findings.add(self.wrong(Rule::Header, why));
            }
        }
        if steps.len() != responses.len() {
            let why = format!(
                "The number of responses is {}, but that of the steps in this branch is {}.",
                responses.len(),
                steps.len()
            );
            return Err(self.wrong(Rule::Steps, why));
        }
        Ok(())
    }

    fn wrong(&self, rule: Rule, why: impl Into<String>) -> Finding<'a> {
        Finding::new(rule, [self.answer], why)
    }

    /// Returns the contradiction between a claim of the response and the model's key.
    fn contradiction(&self, rule: Rule, key: KeyRef<'a>, claim: &str) -> Finding<'a> {
        let actual = describe(key.name, self.state.get(key));
        let why = format!("{claim}, but at revision {} there was {actual}.", self.state.rev);
        let finding = Finding::new(rule, self.state.evidence(key, self.answer), why);
        if rule == Rule::Lock { finding } else { finding.about(Topic::key(key.name)) }
    }

    fn expect_absent(&mut self, key: KeyRef<'a>, rule: Rule, claim: &str) -> Checked<'a> {
        match self.state.accept_absence(key, self.answer)? {
            true => Ok(()),
            false => Err(self.contradiction(rule, key, claim)),
        }
    }

    /// Compares a key in the response with the model. `what` names its place in the response.
    fn observe(&mut self, key: KeyRef<'a>, found: Option<Version<'a>>, what: &str) -> Checked<'a> {
        let actual = self.state.get(key);
        if found == actual || (found.is_none() && self.state.accept_absence(key, self.answer)?) {
            self.state.confirm(key);
            return Ok(());
        }
        let has_right_value = found.map(|it| it.value) == actual.map(|it| it.value);
        let rule = if has_right_value { Rule::Metadata } else { Rule::Value };
        Err(self.contradiction(rule, key, &format!("{what} {}", describe(key.name, found))))
    }

    fn check_previous(
        &mut self,
        key: KeyRef<'a>,
        is_wanted: bool,
        previous: &'a [Item],
        existed: Option<bool>,
    ) -> Checked<'a> {
        if previous.len() > is_wanted.into() {
            let why = "The response has a previous value that the request did not ask for.";
            return Err(self.wrong(Rule::Value, why));
        }
        if is_wanted {
            let what = "As the previous value, the write returned";
            self.observe(key, previous.first().map(Version::of), what)?;
        }
        match existed {
            Some(false) => self.expect_absent(key, Rule::Value, "The write found no key"),
            Some(true) if !self.state.accept_presence(key, self.answer) => {
                Err(self.contradiction(Rule::Value, key, "The write found the key"))
            }
            _ => Ok(()),
        }
    }

    fn delete(
        &mut self,
        key: &'a str,
        wants_previous: bool,
        previous: &'a [Item],
        deleted: i64,
    ) -> Checked<'a> {
        let key = self.state.key(key);
        let checked = self.check_previous(key, wants_previous, previous, Some(deleted > 0));
        if deleted > 0 {
            self.state.delete(key, self.answer);
        }
        match deleted {
            0 | 1 => checked,
            _ => Err(self.wrong(Rule::Count, format!("The delete of one key counted {deleted}."))),
        }
    }

    fn check_matched(&mut self, compare: &'a [(String, Expected)]) -> Checked<'a> {
        let claim = "The transaction took effect";
        for (key, expected) in compare {
            let key = self.state.key(key);
            if *expected == Expected::Absent {
                self.expect_absent(key, Rule::Compare, claim)?;
            } else if !satisfies(self.state.get(key), expected) {
                return Err(self.contradiction(Rule::Compare, key, claim));
            }
            self.state.confirm(key);
        }
        Ok(())
    }

    fn check_mismatched(&mut self, compare: &'a [(String, Expected)]) -> Checked<'a> {
        let mut evidence = vec![self.answer];
        for (key, expected) in compare {
            let key = self.state.key(key);
            if !satisfies(self.state.get(key), expected) || self.state.doubt(key).exists() {
                return Ok(());
            }
            evidence.extend(self.state.evidence(key, self.answer));
        }
        let why = "The transaction did not match, but all its conditions held.";
        Err(Finding::new(Rule::Compare, evidence, why))
    }

    fn read(&mut self, range: &'a Range, items: &'a [Item], count: i64, more: bool) -> Checked<'a> {
        let limit = match range.limit {
            _ if range.count_only => 0,
            0 => usize::MAX,
            limit => limit,
        };
        let is_in_order =
            |a: &Item, b: &Item| a.key != b.key && (a.key > b.key) == range.descending;
        if items.len() > limit
            || !items.is_sorted_by(is_in_order)
            || items.iter().any(|item| !range.keys().contains(&item.key))
        {
            let keys = Vec::from_iter(items.iter().map(|item| key_name(&item.key))).join(", ");
            let why =
                format!("The keys are out of order, or exceed the range or its limit: {keys}.");
            return Err(self.wrong(Rule::Value, why));
        }
        let mut remaining = items.iter().peekable();
        let mut least = items.len() as i64;
        let mut most = least;
        for key in self.keys_to_read(range, items) {
            if items.len() == limit && remaining.peek().is_none() {
                let doubt = self.state.doubt(key);
                let exists = self.state.get(key).is_some();
                least += i64::from(exists && !doubt.delete && !doubt.expiry);
                most += i64::from(exists || doubt.put);
            } else {
                self.read_key(key, remaining.next_if(|it| it.key == key.name), range.keys_only)?;
            }
        }
        if !(least..=most).contains(&count) || more != (limit > 0 && count > items.len() as i64) {
            let why = format!(
                "The read returned count = {count} and more = {more}, but the range had {} at \
                 revision {}, of which the response has {}.",
                count.clamp(least, most),
                self.state.rev,
                items.len(),
            );
            return Err(self.wrong(Rule::Count, why));
        }
        Ok(())
    }

    /// Returns the keys of a range in the requested order, including any that the store invented.
    fn keys_to_read(&mut self, range: &'a Range, items: &'a [Item]) -> Vec<KeyRef<'a>> {
        if range.end.is_empty() {
            return vec![self.state.key(&range.key)];
        }
        for item in items {
            self.state.key(&item.key);
        }
        let mut keys = self.state.keys(range.keys());
        if range.descending {
            keys.reverse();
        }
        keys
    }

    fn read_key(
        &mut self,
        key: KeyRef<'a>,
        item: Option<&'a Item>,
        keys_only: bool,
    ) -> Checked<'a> {
        let mut found = item.map(Version::of);
        if let Some(found) = found.as_mut().filter(|_| keys_only) {
            if !found.value.is_empty() {
                return Err(self.wrong(Rule::Value, format!("The read returned a value: {found}.")));
            }
            found.value = self.state.get(key).map_or("", |it| it.value);
            // Without its value, a version does not reveal the open write that made it.
            if self.state.get(key) != Some(*found)
                && (!self.state.is_exact(key) || self.state.doubt(key).put)
            {
                return Ok(());
            }
        }
        self.observe(key, found, "The read returned")
    }

    /// Checks that the client's key exists, and that no key of the lock is older.
    fn check_lock(&mut self, key: &'a str, lease: Id, returned: &str) -> Checked<'a> {
        if returned != key {
            let why = format!("The lock's key is {}, not {}.", key_name(key), key_name(returned));
            return Err(self.wrong(Rule::Lock, why));
        }
        let own = self.state.key(key);
        let claim = "The client received the lock";
        if let Some(end) = self.state.effects.ended_leases.get(&lease) {
            let why = format!("{claim}, but its lease had ended, and its key was gone.");
            let has_waited = self.answer.to.called < end.reply.at;
            let finding = Finding::new(Rule::Lock, [*end, self.answer], why);
            return Err(finding.with_form(has_waited.then_some(Form::LockAfterExpiry)));
        }
        if !self.state.accept_presence(own, self.answer) {
            return Err(self.contradiction(Rule::Lock, own, claim));
        }
        let Some(own) = self.state.get(own) else { return Ok(()) };
        let [key, end] = ['/', '0'].map(|last| format!("{}{last}", lock_name(key)));
        for other in self.state.keys(Keys { key: &key, end: &end }) {
            // An open put may have moved the other client to the end of the queue.
            if self.state.get(other).is_some_and(|it| it.created < own.created)
                && !self.state.doubt(other).put
            {
                self.expect_absent(other, Rule::Lock, claim)?;
            }
        }
        Ok(())
    }
}
