//! Checks the result of a read: its keys, their order, and the counts.
//!
//! A read without values may omit the leases of its keys, as etcd 3.7 does.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::comparison::Comparison;
use super::findings::{Checked, Rule};
use super::state::{KeyRef, State};
use super::story::key_name;
use super::version::Version;
use crate::history::log::Keys;
use crate::history::message::{Bounds, Id, Item, Range, SortField};

pub(super) fn check<'a>(
    model: &mut Comparison<'_, 'a>,
    range: &Range,
    items: &'a [Item],
    count: i64,
    more: bool,
) -> Checked<'a> {
    let limit = match range.limit {
        _ if range.count_only => 0,
        0 => usize::MAX,
        limit => limit,
    };
    let returned = BTreeMap::from_iter(items.iter().map(|it| (it.key.as_str(), it)));
    let is_wanted = |it| is_within_bounds(range, Version::of(it)) && range.keys().contains(&it.key);
    if items.len() > limit.min(returned.len())
        || !items.is_sorted_by(|a, b| order(range, Version::of(a), Version::of(b)).is_le())
        || !items.iter().all(is_wanted)
    {
        let keys = Vec::from_iter(items.iter().map(|item| key_name(&item.key))).join(", ");
        let why = format!("The keys are out of order, or exceed the range or its limit: {keys}.");
        return Err(model.wrong(Rule::Value, why));
    }
    items.iter().try_for_each(|item| check_item(model, item, range.keys_only))?;

    let mut omitted = model.state.keys(range.keys());
    omitted.retain(|key| !returned.contains_key(key.name));
    let last = items.last().filter(|_| items.len() == limit).map(Version::of);
    for &key in omitted.iter().filter(|_| limit > 0) {
        let precedes_limit = |last| precedes(model.state, range, key, last);
        if matches_bounds(model.state, range, key) == Some(true) && last.is_none_or(precedes_limit)
        {
            model.observe(key, None, "The read returned")?;
        }
    }

    let state = &*model.state;
    let others = possible_counts(omitted.iter().map(|key| state.exists(*key)));
    let further = count.saturating_sub(items.len() as i64);
    let is_more_right = match last {
        None => !more,
        Some(_) if !has_bounds(range) => more == (further > 0),
        Some(_) => may_have_more(state, range, &omitted).contains(&more),
    };
    if !others.contains(&further) || !is_more_right {
        let why = format!(
            "The read returned count = {count} and more = {more}, but the range had {} at \
             revision {}, of which the response has {}.",
            items.len() as i64 + further.clamp(*others.start(), *others.end()),
            state.rev,
            items.len(),
        );
        return Err(model.wrong(Rule::Count, why));
    }
    Ok(())
}

/// Returns the number of keys that a range may have.
pub(super) fn count(state: &State<'_>, keys: Keys<'_>) -> RangeInclusive<i64> {
    possible_counts(state.keys(keys).into_iter().map(|key| state.exists(key)))
}

/// Returns how many of the facts may be true. `None` stands for one that is in doubt.
fn possible_counts(facts: impl Iterator<Item = Option<bool>>) -> RangeInclusive<i64> {
    let mut least = 0;
    let mut most = 0;
    for fact in facts {
        least += i64::from(fact == Some(true));
        most += i64::from(fact != Some(false));
    }
    least..=most
}

fn may_have_more<'a>(
    state: &State<'a>,
    range: &Range,
    omitted: &[KeyRef<'a>],
) -> RangeInclusive<bool> {
    let is_left = |key: &KeyRef<'a>| match matches_bounds(state, range, *key)? {
        true => state.exists(*key),
        false => Some(false),
    };
    let left = possible_counts(omitted.iter().map(is_left));
    (*left.start() > 0)..=(*left.end() > 0)
}

fn check_item<'a>(model: &mut Comparison<'_, 'a>, item: &'a Item, keys_only: bool) -> Checked<'a> {
    let key = model.state.key(&item.key);
    let mut found = Version::of(item);
    if keys_only {
        if !found.value.is_empty() {
            return Err(model.wrong(Rule::Value, format!("The read returned a value: {found}.")));
        }
        let actual = model.state.get(key).unwrap_or_default();
        found.value = actual.value;
        // etcd 3.7 answers such a read from its index, which has no leases.
        if found.lease == Id::NONE {
            found.lease = actual.lease;
        }
        // Without its value, a version does not reveal the open write that made it.
        if model.state.get(key) != Some(found) && !model.state.knows_fields(key) {
            return Ok(());
        }
    }
    model.observe(key, Some(found), "The read returned")
}

fn has_bounds(range: &Range) -> bool {
    [range.modified, range.created] != [Bounds::default(); 2]
}

fn is_within_bounds(range: &Range, version: Version<'_>) -> bool {
    let contains = |[least, most]: Bounds, rev| least <= rev && (most == 0 || rev <= most);
    contains(range.modified, version.modified) && contains(range.created, version.created)
}

/// Returns whether a key, if it exists, is within the bounds, or `None` if that is in doubt.
fn matches_bounds<'a>(state: &State<'a>, range: &Range, key: KeyRef<'a>) -> Option<bool> {
    if !has_bounds(range) {
        return Some(true);
    }
    state.knows_fields(key).then(|| state.get(key).is_some_and(|it| is_within_bounds(range, it)))
}

/// True if a key, if it exists, certainly comes before `last`. Equal fields may have any order.
fn precedes<'a>(state: &State<'a>, range: &Range, key: KeyRef<'a>, last: Version<'a>) -> bool {
    let version = match range.sort_by {
        SortField::Key => Some(Version { key: key.name, ..last }),
        SortField::Value if range.keys_only => None,
        _ => state.get(key).filter(|_| state.knows_fields(key)),
    };
    version.is_some_and(|it| order(range, it, last).is_lt())
}

fn order(range: &Range, one: Version<'_>, other: Version<'_>) -> Ordering {
    let ascending = match range.sort_by {
        SortField::Key => one.key.cmp(other.key),
        SortField::Version => one.version.cmp(&other.version),
        SortField::Created => one.created.cmp(&other.created),
        SortField::Modified => one.modified.cmp(&other.modified),
        SortField::Value => one.value.cmp(other.value),
    };
    if range.descending { ascending.reverse() } else { ascending }
}
