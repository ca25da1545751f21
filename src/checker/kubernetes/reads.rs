//! Checks ranges, and the reads of transactions whose compare was false.

use super::findings::{Findings, Rule};
use super::versions::Versions;
use crate::history::log::{Answer, Item, Request, Response};

pub(super) fn check(versions: &Versions<'_>, findings: &mut Findings) {
    for answer in &versions.answers {
        check_mismatch(*answer, versions, findings);
        check_range(*answer, versions, findings);
    }
}

fn find<'a>(items: &'a [Item], key: &str) -> Option<&'a Item> {
    items.iter().find(|item| item.key == key)
}

fn check_mismatch(answer: Answer<'_>, versions: &Versions<'_>, findings: &mut Findings) {
    let Response::Mismatch { rev, items } = answer.response else { return };
    let writes = answer.to.writes();
    for key in writes.iter().map(|write| &write.key) {
        if let Some(wrong) = versions.difference(key, *rev, find(items, key)) {
            let evidence = versions.proof(key, *rev).chain([answer]);
            findings.add(Rule::Compare, evidence, format!("The transaction read {wrong}."));
        }
    }
    if writes.iter().all(|it| find(items, &it.key).map_or(0, |item| item.modified) == it.expect) {
        let why = "The transaction did not match, but it read the revisions that it expected.";
        findings.add(Rule::Compare, [answer], why);
    }
}

fn check_range(answer: Answer<'_>, versions: &Versions<'_>, findings: &mut Findings) {
    let Request::Range { from, to, at, limit } = &answer.to.request else { return };
    let Response::Listed { rev, items, count, more } = answer.response else { return };
    if !items.is_sorted_by(|a, b| a.key < b.key)
        || items.iter().any(|item| !(from..to).contains(&&item.key))
        || (1..items.len()).contains(limit)
    {
        let keys: Vec<_> = items.iter().map(|item| &item.key).collect();
        let why = format!("The keys {keys:?} are out of order, or exceed the range or its limit.");
        return findings.add(Rule::Range, [answer], why);
    }
    let at = if *at == 0 { *rev } else { *at };
    let last = items.last().filter(|_| items.len() == *limit);
    let (mut least, mut most) = (items.len(), items.len());
    for (key, _) in versions.by_key.range(from.as_str()..to.as_str()) {
        if last.is_some_and(|last| last.key.as_str() < *key) {
            least += usize::from(!versions.may_be_absent(key, at));
            most += usize::from(versions.may_be_present(key, at));
        } else if let Some(wrong) = versions.difference(key, at, find(items, key)) {
            let evidence = versions.proof(key, at).chain([answer]);
            return findings.add(Rule::Range, evidence, format!("The read returned {wrong}."));
        }
    }
    if !(least..=most).contains(count) || *more != (*count > items.len()) {
        let why = format!(
            "The read returned {} keys with count = {count} and more = {more}, but the range had \
             {} keys at revision {at}.",
            items.len(),
            count.clamp(&least, &most),
        );
        findings.add(Rule::Count, [answer], why);
    }
}
