//! Compares every field of every response with one model of the store.
//!
//! # The problem
//! A search for a linearizable order sees only values. A store also answers with revisions,
//! versions, counts, leases, previous values and reasons for refusals, and programs rely on each.
//!
//! # The rule
//! Each response names its revision, so no search is needed:
//!
//! 1. `order`: the revisions agree with real time. `headers`: so do the other fields of a header.
//! 2. `schedule`: each request gets its place among the revisions.
//! 3. `replay`: the requests run in that order on the model (`state`), and must get the recorded
//!    responses: see `reads`, `conditions` and `queues`.
//! 4. `watches`: each stream has delivered exactly the model's changes.
//! 5. `leases`, `refusals`: all claims that a lease lives or has ended agree with each other, and
//!    so do the claims about compaction.
//!
//! # Caveats
//! Other clients may write other keys, and may compact. Some claims are not linearizable in etcd,
//! such as the time that a lease has left. They are checked only in calm periods.
//!
//! # Rules for the clients
//! One value of a write without a response must reveal all that the write did. Therefore:
//!
//! - No value is written to a key twice, and no ID is given to two leases.
//! - A request names at most one lease and one past revision.
//! - A nested transaction that has conditions and writes contains all puts of its outer branch.
//! - A put that keeps a value or a lease is alone in a transaction that requires a known version.
//!   Otherwise its key never exists.

mod comparison;
mod conditions;
mod findings;
mod headers;
mod leases;
mod order;
mod queues;
mod reads;
mod refusals;
mod replay;
mod schedule;
mod state;
mod story;
mod version;
mod watches;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::findings::Findings;
pub use self::findings::Form;
use self::order::{Highest, Order};
use self::schedule::Schedule;
pub use self::story::describe_response;
use crate::history::log::{Answer, Log};
use crate::history::message::{Line, Response};
use crate::history::{History, Key};
use crate::judge::{Limits, Subject, SubjectVerdict, UnknownReason, check_operations};

/// Verdicts of the model and of the search.
pub struct Verdicts {
    pub subjects: Vec<Subject>,
    /// Form of each of the model's violations, by the index of their subject.
    pub forms: BTreeMap<usize, Option<Form>>,
}

/// Checks a history: its whole messages against the model, and its operations by a search. Each
/// rule that the messages violate adds a subject with its first violation.
pub fn check_history(history: &History, Limits { steps, go_on }: Limits<'_>) -> Verdicts {
    let log = &*history.messages;
    let mut verdicts = Verdicts { subjects: Vec::new(), forms: BTreeMap::new() };
    let mut others = Vec::new();
    if let Some(own_keys) = log.own_keys() {
        let indexes: BTreeMap<&Key, usize> = history.keys.iter().zip(0..).collect();
        let own_keys = own_keys.map(|key| indexes[&key]);
        let mut findings = Findings::default();
        let verdict = match check_log(log, history, &mut findings, &mut || go_on(0)) {
            Some(()) => SubjectVerdict::Valid,
            None => SubjectVerdict::Unknown(UnknownReason::Stopped),
        };
        for (subject, form) in findings.into_subjects(history, &indexes, own_keys[0]) {
            verdicts.forms.insert(verdicts.subjects.len(), form);
            verdicts.subjects.push(subject);
        }
        others.extend(own_keys.map(|key| Subject { keys: vec![key], verdict: verdict.clone() }));
    }
    others.extend(check_operations(history, Limits { steps, go_on }));
    verdicts.subjects.extend(others);
    keep_worst_verdicts(&mut verdicts.subjects);
    verdicts
}

/// Checks lines that were never text. Fails if they do not form a history.
pub fn check_lines(lines: impl IntoIterator<Item = Line>) -> Result<Verdicts, String> {
    let mut log = Log::default();
    (1..).zip(lines).try_for_each(|(number, line)| log.add(number, line))?;
    let keys = log.own_keys().into_iter().flatten().collect();
    let history = History { keys, operations: Vec::new(), messages: Arc::new(log) };
    Ok(check_history(&history, Limits { steps: 1, go_on: &mut |_| true }))
}

/// Returns `None` if `go_on` has stopped the check.
fn check_log<'a>(
    log: &'a Log,
    history: &'a History,
    findings: &mut Findings<'a>,
    go_on: &mut dyn FnMut() -> bool,
) -> Option<()> {
    go_on().then_some(())?;
    let mut answers: Vec<Answer<'_>> = log.exchanges.iter().flat_map(|it| it.answers()).collect();
    answers.sort_by_cached_key(|answer| answer.line());
    schedule::remove_effects_of_failures(log, &mut answers, findings);
    let operations = if log.covers_operations { &[][..] } else { &history.operations };
    let order = Order::check(&answers, operations, findings);
    headers::check(log, &answers, findings);
    go_on().then_some(())?;
    let effects = replay::run(log, Schedule::of(log, &answers, &order), findings, go_on)?;
    let compactions = refusals::check(log, &answers, &order, findings);
    leases::check(log, &answers, &effects.ended_leases, findings);
    let mut shown_by_node: BTreeMap<_, Highest<()>> = BTreeMap::new();
    for answer in &answers {
        shown_by_node.entry(answer.to.node).or_default().see(answer.line(), answer.rev(), ());
    }
    for exchange in &log.exchanges {
        findings.add_if_wrong(queues::check_observer(exchange));
        let shown =
            shown_by_node.get(&exchange.node).and_then(|it| it.before(exchange.called.line));
        watches::check(
            exchange,
            shown.map_or(0, |(rev, ())| rev),
            &effects,
            &compactions,
            findings,
            go_on,
        )?;
    }
    Some(())
}

/// Calls a key valid only if both the model and the search do.
fn keep_worst_verdicts(subjects: &mut Vec<Subject>) {
    let is_valid = |subject: &Subject| subject.verdict == SubjectVerdict::Valid;
    let others = subjects.iter().filter(|it| !is_valid(it));
    let mut judged: BTreeSet<usize> = others.flat_map(|it| it.keys.clone()).collect();
    for subject in subjects.iter_mut().filter(|it| is_valid(it)) {
        subject.keys.retain(|key| judged.insert(*key));
    }
    subjects.retain(|subject| !subject.keys.is_empty());
}

/// Numbers of the messages that the model checks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub responses: u64,
    /// Transactions of several steps that succeeded.
    pub transactions: u64,
    pub events: u64,
    /// Locks that were acquired, from the lock service or by a transaction.
    pub locks: u64,
    /// Requests that name a lease.
    pub leases: u64,
}

impl Counts {
    pub fn of(history: &History) -> Counts {
        Counts::when(history, |_| true)
    }

    /// Counts only the responses whose time, in nanoseconds, meets a condition.
    pub fn when(history: &History, is_counted: impl Fn(u64) -> bool) -> Counts {
        let mut counts = Counts::default();
        let answers = history.messages.exchanges.iter().flat_map(|exchange| exchange.answers());
        for answer in answers.filter(|answer| !answer.is_error() && is_counted(answer.ended())) {
            counts.responses += 1;
            counts.leases += u64::from(answer.to.request.lease().is_some());
            match answer.response() {
                Response::Txn { succeeded: true, responses } => {
                    counts.transactions += u64::from(responses.len() > 1);
                    counts.locks += u64::from(answer.to.request.is_lock_transaction());
                }
                Response::Watch(message) => counts.events += message.events.len() as u64,
                Response::Lock { .. } => counts.locks += 1,
                _ => {}
            }
        }
        counts
    }
}
