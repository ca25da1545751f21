//! Runs each request on the model, and compares the responses.

use super::comparison::Comparison;
use super::findings::{Checked, Findings, Rule};
use super::schedule::{Schedule, Sighting, Step};
use super::state::{Effects, KeyRef, State};
use super::version::Version;
use super::{conditions, queues, reads};
use crate::history::log::{Answer, Log};
use crate::history::message::{Delete, Header, Item, Put, Range, Request, Response};

/// Number of steps between two calls of `go_on`.
const STEPS_PER_POLL: usize = 4096;

const UNWANTED_PREVIOUS: &str =
    "The response has a previous value that the request did not ask for.";

/// Returns `None` if `go_on` has stopped the replay.
pub(super) fn run<'a>(
    log: &'a Log,
    Schedule { steps, written, sightings, open }: Schedule<'a>,
    findings: &mut Findings<'a>,
    go_on: &mut dyn FnMut() -> bool,
) -> Option<Effects<'a>> {
    let mut state = State::new(log, written, sightings, &open);
    for steps in steps.chunks(STEPS_PER_POLL) {
        go_on().then_some(())?;
        for (rev, step) in steps {
            state.rev = *rev;
            run_step(&mut state, *step, findings);
        }
    }
    Some(state.effects)
}

fn run_step<'a>(state: &mut State<'a>, step: Step<'a>, findings: &mut Findings<'a>) {
    match step {
        Step::Answered(answer) => {
            let request = &answer.to.request;
            let mut model = Comparison { state, answer };
            findings.add_if_wrong(conditions::check(&mut model, request, answer.response()));
            Replay { model, findings, has_changed: false }.run(request, answer.response());
        }
        Step::Placed { outcome, proof } => {
            let model = Comparison { state, answer: outcome };
            Replay { model, findings, has_changed: false }.run_unanswered(proof);
        }
        Step::PastRead { answer, range, response } => {
            if let Response::Range { items, count, more } = response {
                let model = &mut Comparison { state, answer };
                findings.add_if_wrong(reads::check(model, range, items, *count, *more));
            }
        }
        Step::Election { answer, after } => {
            findings.add_if_wrong(queues::check_election(&mut Comparison { state, answer }, after));
        }
        Step::Deletion(sighting) => findings.add_if_wrong(state.accept_deletion(sighting)),
    }
}

/// Replay of one request. It applies every write even if the response is wrong, so that later
/// responses are not blamed for that.
struct Replay<'r, 'a> {
    model: Comparison<'r, 'a>,
    findings: &'r mut Findings<'a>,
    /// True once a step of the transaction has written.
    has_changed: bool,
}

impl<'a> Replay<'_, 'a> {
    fn run(&mut self, request: &'a Request, response: &'a Response) {
        let answer = self.model.answer;
        let checked = match (request, response) {
            (Request::Range(range), Response::Range { .. }) if range.at != 0 => Ok(()),
            (Request::Range(range), Response::Range { items, count, more }) => {
                reads::check(&mut self.model, range, items, *count, *more)
            }
            (Request::Put(put), Response::Put { previous, existed }) => {
                let key = self.model.state.key(&put.key);
                let previous = previous.as_deref().map_or(&[][..], std::slice::from_ref);
                let checked = self.check_previous(key, put.previous, previous, *existed);
                checked.and(self.put(request, answer))
            }
            (Request::Delete(delete), Response::Delete { deleted, previous }) => {
                match delete.end.is_empty() {
                    true => self.delete_key(delete, previous, *deleted),
                    false => self.delete_range(delete, previous, *deleted),
                }
            }
            (Request::Txn { success, failure, .. }, Response::Txn { succeeded, responses }) => {
                self.run_branch(if *succeeded { success } else { failure }, responses)
            }
            (Request::Revoke { lease }, _) => self.model.state.end_lease(*lease, answer),
            (Request::Lock { key, lease }, Response::Lock { key: returned }) => {
                queues::check_lock(&mut self.model, key, *lease, returned)
            }
            (Request::Unlock { key } | Request::Resign { key }, _) => {
                let key = self.model.state.key(key);
                self.model.expect_absent(key, Rule::Lock, "The client gave up its key")
            }
            (Request::Campaign { key, lease, .. }, _) => {
                self.put(request, answer).and(queues::check_candidate(&self.model, key, *lease))
            }
            (Request::Proclaim { .. }, _) => self.put(request, answer),
            (Request::Leader { name } | Request::Observe { name }, Response::Leader(item)) => {
                queues::check_leader(&mut self.model, name, item)
            }
            (Request::Range(_) | Request::Put(_) | Request::Delete(_) | Request::Txn { .. }, _) => {
                let why = format!("The response to {request} is of another kind.");
                Err(self.model.wrong(Rule::Steps, why))
            }
            _ => Ok(()),
        };
        self.findings.add_if_wrong(checked);
    }

    /// Applies a write of which only `proof` shows that it took effect.
    fn run_unanswered(&mut self, proof: Sighting<'a>) {
        let mut steps = Vec::new();
        self.select_writes(&self.model.answer.to.request, proof.item, &mut steps);
        for step in steps {
            if let Request::Delete(delete) = step {
                for key in self.model.state.keys(delete.keys()) {
                    self.model.state.delete_if_present(key, proof.by);
                }
            }
            let checked = self.put(step, proof.by);
            self.findings.add_if_wrong(checked);
        }
    }

    /// Collects the writes of those branches that lead to the put of `seen`.
    fn select_writes(&mut self, request: &'a Request, seen: &Item, steps: &mut Vec<&'a Request>) {
        if request.steps().all(|step| matches!(step, Request::Range(_))) {
            return;
        }
        let Request::Txn { compare, success, failure } = request else {
            return steps.push(request);
        };
        let succeeded =
            failure.iter().flat_map(Request::puts).all(|put| put != (&*seen.key, &*seen.value));
        self.findings.add_if_wrong(conditions::check_branch(&mut self.model, compare, succeeded));
        let branch = if succeeded { success } else { failure };
        branch.iter().for_each(|step| self.select_writes(step, seen, steps));
    }

    fn run_branch(
        &mut self,
        steps: &'a [Request],
        responses: &'a [(Header, Response)],
    ) -> Checked<'a> {
        for (step, (header, response)) in steps.iter().zip(responses) {
            self.run(step, response);
            self.has_changed |= response.is_change();
            if self.model.answer.to.has_headers {
                self.findings.add_if_wrong(self.check_header(step, *header));
            }
        }
        if steps.len() != responses.len() {
            let why = format!(
                "The number of responses is {}, but that of the steps in this branch is {}.",
                responses.len(),
                steps.len()
            );
            return Err(self.model.wrong(Rule::Steps, why));
        }
        Ok(())
    }

    /// The header of a step has the revision after that step. etcd leaves that of a nested
    /// transaction empty.
    fn check_header(&self, step: &Request, header: Header) -> Checked<'a> {
        let outer = self.model.answer.reply.header;
        let changes_later = self.model.answer.is_change() && !self.has_changed;
        let rev = outer.rev.saturating_sub(changes_later.into());
        let is_left_empty = matches!(step, Request::Txn { .. }) && header == Header::default();
        if is_left_empty || [Header::at(rev), Header { rev, ..outer }].contains(&header) {
            return Ok(());
        }
        let why = match header.rev {
            same if same == rev => format!("The header of {step} names another sender."),
            other => format!("The header of {step} has revision {other} instead of {rev}."),
        };
        Err(self.model.wrong(Rule::Header, why))
    }

    /// Applies the put of a step, if it has one.
    fn put(&mut self, step: &'a Request, by: Answer<'a>) -> Checked<'a> {
        let Some((key, mut value)) = step.written() else { return Ok(()) };
        let key = self.model.state.key(key);
        let mut lease = step.lease().unwrap_or_default();
        let mut checked = Ok(());
        match (step, self.model.state.get(key)) {
            (Request::Put(put), Some(old)) => {
                value = if put.keeps_value { old.value } else { value };
                lease = if put.keeps_lease { old.lease } else { lease };
            }
            (Request::Put(Put { keeps_value: true, .. } | Put { keeps_lease: true, .. }), None) => {
                let claim = "The put kept a part of the key";
                checked = Err(self.model.contradiction(Rule::Value, key, claim));
            }
            (Request::Proclaim { .. }, None) => {
                let claim = "The store accepted the client as the leader";
                checked = Err(self.model.contradiction(Rule::Lock, key, claim));
            }
            _ => {}
        }
        checked.and(self.model.state.put(key, value, lease, by))
    }

    fn check_previous(
        &mut self,
        key: KeyRef<'a>,
        is_wanted: bool,
        previous: &'a [Item],
        existed: Option<bool>,
    ) -> Checked<'a> {
        if previous.len() > is_wanted.into() {
            return Err(self.model.wrong(Rule::Value, UNWANTED_PREVIOUS));
        }
        if is_wanted {
            let what = "As the previous value, the write returned";
            self.model.observe(key, previous.first().map(Version::of), what)?;
        }
        match existed {
            Some(false) => self.model.expect_absent(key, Rule::Value, "The write found no key"),
            Some(true) if !self.model.state.accept_presence(key, self.model.answer) => {
                Err(self.model.contradiction(Rule::Value, key, "The write found the key"))
            }
            _ => Ok(()),
        }
    }

    fn delete_key(
        &mut self,
        delete: &'a Delete,
        previous: &'a [Item],
        deleted: i64,
    ) -> Checked<'a> {
        let key = self.model.state.key(&delete.key);
        let checked = self.check_previous(key, delete.previous, previous, Some(deleted > 0));
        if deleted > 0 {
            self.model.state.delete(key, self.model.answer);
        }
        if !(0..=1).contains(&deleted) {
            let why = format!("The delete of one key counted {deleted}.");
            return Err(self.model.wrong(Rule::Count, why));
        }
        checked
    }

    fn delete_range(&mut self, delete: &Delete, previous: &'a [Item], deleted: i64) -> Checked<'a> {
        let checked = self.check_deleted(delete, previous, deleted);
        // A response that deleted nothing has no revision of its own for any changes.
        for key in self.model.state.keys(delete.keys()).into_iter().filter(|_| deleted > 0) {
            self.model.state.delete_if_present(key, self.model.answer);
        }
        checked
    }

    fn check_deleted(
        &mut self,
        delete: &Delete,
        previous: &'a [Item],
        deleted: i64,
    ) -> Checked<'a> {
        let possible = reads::count(self.model.state, delete.keys());
        if !possible.contains(&deleted) {
            let actual = deleted.clamp(*possible.start(), *possible.end());
            let why = format!("The delete counted {deleted} keys, but its range had {actual}.");
            return Err(self.model.wrong(Rule::Count, why));
        }
        if delete.previous || deleted == 0 {
            let range =
                Range { key: delete.key.clone(), end: delete.end.clone(), ..Range::default() };
            return reads::check(&mut self.model, &range, previous, deleted, false);
        }
        match previous.is_empty() {
            true => Ok(()),
            false => Err(self.model.wrong(Rule::Value, UNWANTED_PREVIOUS)),
        }
    }
}
