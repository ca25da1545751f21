//! Versions of every key, rebuilt from the transactions that took effect.
//!
//! A value names its transaction, so the first response that shows it gives the revision of a
//! transaction with an unknown outcome. A put that no response shows cannot hide between two known
//! versions, because the next write of its key would have had to name its revision.

use std::collections::{BTreeMap, BTreeSet};

use super::findings::{Findings, Rule};
use super::symptom::Symptom;
use crate::history::log::{Answer, Item, Log, Response, Write};

pub(super) struct Version<'a> {
    pub item: Item,
    /// Response that shows the revision of the change.
    pub proof: Answer<'a>,
}

#[derive(Default)]
pub(super) struct Versions<'a> {
    pub by_key: BTreeMap<&'a str, BTreeMap<u64, Version<'a>>>,
    /// Revision of each transaction that took effect, and the proof of it, by the transaction's id.
    applied: BTreeMap<u64, (u64, Answer<'a>)>,
    /// All responses in their order, except those that show a value which must not exist. These
    /// would violate most other rules, too.
    pub answers: Vec<Answer<'a>>,
    /// Key and expected revision of each delete that may have taken effect unseen.
    open_deletes: BTreeSet<(&'a str, u64)>,
    /// Keys that may have been created unseen.
    open_creates: BTreeSet<&'a str>,
}

impl<'a> Versions<'a> {
    pub fn of(log: &'a Log, findings: &mut Findings) -> Versions<'a> {
        let mut versions = Versions::default();
        let mut answers: Vec<_> = log.exchanges.values().flat_map(|it| it.answers()).collect();
        answers.sort_by_key(|answer| answer.at);
        answers.retain(|answer| versions.find_writers(log, *answer, findings));
        let mut applied = Vec::new();
        for exchange in log.exchanges.values() {
            for write in exchange.writes() {
                versions.by_key.entry(&write.key).or_default();
                let outcome = exchange.outcome();
                match (outcome.response, versions.applied.get(&exchange.id)) {
                    (Response::Done { rev }, _) => applied.push((*rev, write, outcome, outcome)),
                    (_, Some((rev, proof))) => applied.push((*rev, write, outcome, *proof)),
                    (Response::Unknown, None) if write.delete => {
                        versions.open_deletes.insert((&write.key, write.expect));
                    }
                    (Response::Unknown, None) if write.expect == 0 => {
                        versions.open_creates.insert(&write.key);
                    }
                    _ => {}
                }
            }
        }
        applied.sort_by_key(|(rev, ..)| *rev);
        for (rev, write, outcome, proof) in applied {
            versions.apply(rev, write, [outcome, proof], findings);
        }
        answers.iter().for_each(|answer| versions.find_deletes(*answer));
        Versions { answers, ..versions }
    }

    /// Notes the transactions whose values a response shows. Returns false if a value has none.
    fn find_writers(&mut self, log: &'a Log, answer: Answer<'a>, findings: &mut Findings) -> bool {
        for item in answer.response.items() {
            let Some(value) = &item.value else { continue };
            let writer = value.parse().ok().and_then(|id| log.exchanges.get(&id)).filter(|it| {
                let puts = |write: &Write| write.key == item.key && !write.delete;
                it.called < answer.at && it.writes().iter().any(puts)
            });
            let Some(writer) = writer else {
                let why = format!("The response contains {item}, which no client had written.");
                findings.add(Rule::UnwrittenValue, [answer], why);
                return false;
            };
            if let Response::Failed { .. } | Response::Mismatch { .. } = writer.outcome().response {
                let why = format!("A failed transaction took effect: the response has {item}.");
                let outcome = writer.outcome();
                let read_compacted = matches!(
                    outcome.response,
                    Response::Failed { error } if error.ends_with("has been compacted")
                );
                let symptom = read_compacted.then_some(Symptom::EffectOfCompactedRead);
                findings.add_with(Rule::FailedTransaction, symptom, [outcome, answer], why);
                return false;
            }
            self.applied.entry(writer.id).or_insert((item.modified, answer));
        }
        true
    }

    fn apply(
        &mut self,
        rev: u64,
        Write { key, expect, delete }: &'a Write,
        [outcome, proof]: [Answer<'a>; 2],
        findings: &mut Findings,
    ) {
        let before = rev.saturating_sub(1);
        let old = self.item(key, before);
        let actual = old.map_or(0, |it| it.modified);
        if actual != *expect && !(*expect == 0 && self.may_be_absent(key, before)) {
            let why = format!(
                "The transaction took effect at revision {rev}, but the mod_revision of `{key}` \
                 was {actual}."
            );
            findings.add(Rule::Compare, self.proof(key, before).chain([outcome, proof]), why);
        }
        let (created, version) = match old {
            _ if *delete => (0, 0),
            Some(old) if *expect != 0 => (old.created, old.version + 1),
            _ => (rev, 1),
        };
        let value = (!delete).then(|| outcome.to.id.to_string());
        let item = Item { key: key.clone(), value, modified: rev, created, version };
        self.by_key.entry(key).or_default().insert(rev, Version { item, proof });
    }

    /// Adds the deletes with an unknown outcome that a watch received.
    fn find_deletes(&mut self, proof: Answer<'a>) {
        for item in proof.response.items().into_iter().filter(|it| it.value.is_none()) {
            let old = self.item(&item.key, item.modified).map(|it| it.modified);
            if let Some(old) = old.filter(|old| *old < item.modified)
                && self.open_deletes.remove(&(&item.key, old))
            {
                let version = Version { item: item.clone(), proof };
                self.by_key.entry(&item.key).or_default().insert(item.modified, version);
            }
        }
    }

    /// Returns the last change of a key up to a revision.
    pub fn last(&self, key: &str, rev: u64) -> Option<&Version<'a>> {
        self.by_key.get(key)?.range(..=rev).next_back().map(|(_, version)| version)
    }

    pub fn proof(&self, key: &str, rev: u64) -> impl Iterator<Item = Answer<'a>> + use<'a> {
        self.last(key, rev).map(|it| it.proof).into_iter()
    }

    fn item(&self, key: &str, rev: u64) -> Option<&Item> {
        self.last(key, rev).map(|it| &it.item).filter(|it| it.value.is_some())
    }

    /// Returns true unless the key certainly existed. A known later change of the same version
    /// rules out a delete with an unknown outcome.
    pub fn may_be_absent(&self, key: &str, rev: u64) -> bool {
        self.item(key, rev).is_none_or(|item| {
            let next = self.by_key[key].range(item.modified..).nth(1);
            self.open_deletes.contains(&(key, item.modified))
                && next.is_none_or(|(_, next)| next.item.version == 1)
        })
    }

    pub fn may_be_present(&self, key: &str, rev: u64) -> bool {
        self.item(key, rev).is_some() || self.open_creates.contains(key)
    }

    /// Describes the difference between `found` and the key at a revision, if there is one.
    pub fn difference(&self, key: &str, rev: u64, found: Option<&Item>) -> Option<String> {
        let actual = self.item(key, rev);
        let is_right = found == actual || (found.is_none() && self.may_be_absent(key, rev));
        let show = |item: Option<&Item>| item.map_or(format!("no `{key}`"), Item::to_string);
        (!is_right)
            .then(|| format!("{}, but at revision {rev} there was {}", show(found), show(actual)))
    }
}
