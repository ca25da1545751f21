//! Checks that a transaction has taken the branch that its conditions select.

use super::comparison::Comparison;
use super::findings::{Checked, Finding, Rule};
use super::state::{KeyRef, State};
use super::version::satisfies;
use crate::history::log::Keys;
use crate::history::message::{Expected, Request, Response};

type Condition = (String, Expected);

/// Also checks nested transactions, whose conditions see the state before the outermost one.
pub(super) fn check<'a>(
    model: &mut Comparison<'_, 'a>,
    request: &'a Request,
    response: &'a Response,
) -> Checked<'a> {
    let Request::Txn { compare, success, failure } = request else { return Ok(()) };
    let Response::Txn { succeeded, responses } = response else { return Ok(()) };
    check_branch(model, compare, *succeeded).map_err(|mut finding| {
        if *succeeded && request.is_lock_transaction() {
            finding.rule = Rule::Lock;
        }
        finding
    })?;
    let branch = if *succeeded { success } else { failure };
    branch.iter().zip(responses).try_for_each(|(step, (_, it))| check(model, step, it))
}

pub(super) fn check_branch<'a>(
    model: &mut Comparison<'_, 'a>,
    compare: &'a [Condition],
    succeeded: bool,
) -> Checked<'a> {
    if succeeded {
        return compare.iter().try_for_each(|condition| check_met(model, condition));
    }
    let mut evidence = vec![model.answer];
    for (key, expected) in compare {
        let keys = model.state.keys(Keys::compared(key, expected));
        if may_be_unmet(model.state, &keys, expected) {
            return Ok(());
        }
        evidence.extend(keys.iter().flat_map(|key| model.state.evidence(*key, model.answer)));
    }
    let why = "The transaction did not match, but all its conditions held.";
    Err(Finding::new(Rule::Compare, evidence, why))
}

/// Every key that exists must meet the condition. A range without keys counts as one absent key.
fn check_met<'a>(model: &mut Comparison<'_, 'a>, (first, expected): &'a Condition) -> Checked<'a> {
    let claim = "The transaction took effect";
    let mut may_have_key = false;
    for key in model.state.keys(Keys::compared(first, expected)) {
        let current = model.state.get(key);
        if current.is_some() && satisfies(current, expected) {
            may_have_key = true;
            // Only these conditions identify one version.
            match expected {
                Expected::Modified(_) => model.state.confirm(key),
                Expected::Value(_) if !model.state.doubt(key).put => model.state.confirm(key),
                _ => {}
            }
        } else if *expected != Expected::Absent && !can_judge(model.state, key, expected) {
            may_have_key = true;
        } else if Keys::compared(first, expected).end.is_empty() && !satisfies(None, expected) {
            return Err(model.contradiction(Rule::Compare, key, claim));
        } else {
            model.expect_absent(key, Rule::Compare, claim)?;
        }
    }
    if may_have_key || satisfies(None, expected) {
        return Ok(());
    }
    let first = model.state.key(first);
    Err(model.contradiction(Rule::Compare, first, claim))
}

fn may_be_unmet<'a>(state: &State<'a>, keys: &[KeyRef<'a>], expected: &Expected) -> bool {
    let may_differ = |key: &KeyRef<'a>| {
        let differs = state.get(*key).is_some_and(|it| !satisfies(Some(it), expected));
        differs || !can_judge(state, *key, expected)
    };
    let may_be_empty = || keys.iter().all(|key| state.exists(*key) != Some(true));
    keys.iter().any(may_differ) || (!satisfies(None, expected) && may_be_empty())
}

/// True if the model knows the compared field of a key, provided that the key exists.
fn can_judge<'a>(state: &State<'a>, key: KeyRef<'a>, expected: &Expected) -> bool {
    match expected {
        Expected::Compared { .. } => state.knows_fields(key),
        _ => !state.doubt(key).put,
    }
}
