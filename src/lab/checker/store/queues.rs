//! Checks locks and elections. Each is a queue of keys, in which the oldest key has its turn.

use super::comparison::Comparison;
use super::findings::{Checked, Finding, Form, Rule};
use super::story::key_name;
use super::version::Version;
use crate::history::log::{Answer, Exchange, Keys, lock_name};
use crate::history::message::{Id, Item, Request, Response};

/// Checks that the client's key exists, and that no key of the lock is older.
pub(super) fn check_lock<'a>(
    model: &mut Comparison<'_, 'a>,
    key: &'a str,
    lease: Id,
    returned: &str,
) -> Checked<'a> {
    if returned != key {
        let why = format!("The lock's key is {}, not {}.", key_name(key), key_name(returned));
        return Err(model.wrong(Rule::Lock, why));
    }
    let own = model.state.key(key);
    let claim = "The client received the lock";
    if let Some(end) = model.state.effects.ended_leases.get(&lease) {
        let why = format!("{claim}, but its lease had ended, and its key was gone.");
        let has_waited = model.answer.to.called < end.reply.at;
        let finding = Finding::new(Rule::Lock, [*end, model.answer], why);
        return Err(finding.with_form(has_waited.then_some(Form::LockAfterExpiry)));
    }
    if !model.state.accept_presence(own, model.answer) {
        return Err(model.contradiction(Rule::Lock, own, claim));
    }
    let Some(own) = model.state.get(own) else { return Ok(()) };
    check_none_before(model, lock_name(key), own.created, claim)
}

/// Checks that a queue has no key that was created before this revision.
fn check_none_before<'a>(
    model: &mut Comparison<'_, 'a>,
    name: &str,
    created: i64,
    claim: &str,
) -> Checked<'a> {
    let [key, end] = ['/', '0'].map(|last| format!("{name}{last}"));
    for other in model.state.keys(Keys { key: &key, end: &end }) {
        // An open put may have moved the other client to the end of the queue.
        if model.state.get(other).is_some_and(|it| it.created < created)
            && !model.state.doubt(other).put
        {
            model.expect_absent(other, Rule::Lock, claim)?;
        }
    }
    Ok(())
}

/// Checks the response to a campaign, after its put.
pub(super) fn check_candidate<'a>(model: &Comparison<'_, 'a>, key: &str, lease: Id) -> Checked<'a> {
    let created = model.state.rev;
    let name = lock_name(key).to_owned();
    if *model.answer.response() == (Response::Elected { name, key: key.to_owned(), created, lease })
    {
        return Ok(());
    }
    let why = format!(
        "The response does not describe the candidate's key {} of revision {created}.",
        key_name(key)
    );
    Err(model.wrong(Rule::Lock, why))
}

pub(super) fn check_leader<'a>(
    model: &mut Comparison<'_, 'a>,
    name: &str,
    item: &'a Item,
) -> Checked<'a> {
    if lock_name(&item.key) != name || item.modified > model.answer.rev() {
        let why = format!("At that revision, {} was no candidate.", Version::of(item));
        return Err(model.wrong(Rule::Lock, why));
    }
    let key = model.state.key(&item.key);
    model.observe(key, Some(Version::of(item)), "As the leader, the store named")
}

/// Checks that the keys which a response rules out are gone. The store had reached the revision
/// `after` before the request.
pub(super) fn check_election<'a>(model: &mut Comparison<'_, 'a>, after: i64) -> Checked<'a> {
    let answer = model.answer;
    match (&answer.to.request, answer.response()) {
        (_, Response::Elected { name, created, .. }) => {
            check_none_before(model, name, *created, "The candidate was elected")
        }
        (_, Response::Leader(item)) => {
            let claim = format!("The store named {} as the leader", key_name(&item.key));
            check_none_before(model, lock_name(&item.key), item.created, &claim)
        }
        (Request::Leader { name }, _) => {
            check_none_before(model, name, after.saturating_add(1), "The store found no leader")
        }
        (Request::Proclaim { key, .. }, _) => {
            let key = model.state.key(key);
            model.expect_absent(key, Rule::Lock, "The store refused the leader")
        }
        _ => Ok(()),
    }
}

/// Checks that an observer never returns to an earlier leader or value.
pub(super) fn check_observer(exchange: &Exchange) -> Checked<'_> {
    let position = |answer: &Answer<'_>| match answer.response() {
        Response::Leader(item) => Some((item.created, item.modified)),
        _ => None,
    };
    let messages = || exchange.answers().filter(|it| position(it).is_some());
    match messages().zip(messages().skip(1)).find(|(one, next)| position(one) > position(next)) {
        Some((one, next)) => {
            let why = "The observer went back to an earlier leader or value.";
            Err(Finding::new(Rule::Lock, [one, next], why))
        }
        None => Ok(()),
    }
}
