//! Checks fencing tokens: a later holder of a lock has a higher token.
//!
//! A client may wait a long time for a lock, so the times of the calls say little about the order
//! of the holders. But a client whose release succeeded held the lock until then. Every other
//! client that was told that it has the lock before that release was called must have held it
//! earlier.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::history::{Call, History, Operation};

/// Acquisition of the lock, with its token.
struct Acquisition {
    index: usize,
    token: u64,
    /// Line by which the client had the lock.
    by: u64,
    /// Line after which the client still held the lock, or acquired it.
    until: u64,
    /// Release that proves `until`, if there is one.
    release: Option<usize>,
}

/// Returns two successive holders of a lock whose tokens contradict their order, and the reason.
pub fn contradiction(
    history: &History,
    key: usize,
    indexes: &[usize],
) -> Option<(Vec<usize>, String)> {
    let mut acquisitions = find_acquisitions(history, key, indexes);
    acquisitions.sort_by_key(|acquisition| acquisition.by);
    let mut later: Vec<&Acquisition> = acquisitions.iter().collect();
    later.sort_by_key(|acquisition| acquisition.until);
    let mut before = acquisitions.iter().peekable();
    let mut highest: Option<&Acquisition> = None;
    for acquisition in later {
        while let Some(other) = before.next_if(|other| other.by < acquisition.until) {
            highest = highest.filter(|highest| highest.token >= other.token).or(Some(other));
        }
        if let Some(other) =
            highest.filter(|it| it.token >= acquisition.token && it.index != acquisition.index)
        {
            let mut part: Vec<usize> =
                [other.index, acquisition.index].into_iter().chain(acquisition.release).collect();
            part.sort_unstable();
            let why = format!(
                "The client with token {} held the lock after the client with token {}.",
                acquisition.token, other.token
            );
            return Some((part, why));
        }
    }
    None
}

fn find_acquisitions(history: &History, key: usize, indexes: &[usize]) -> Vec<Acquisition> {
    let about = indexes.iter().map(|index| (*index, &history.operations[*index]));
    let about: Vec<(usize, &Operation)> = about.filter(|(_, it)| it.key == key).collect();
    let mut acquired: BTreeMap<&Bytes, u32> = BTreeMap::new();
    let mut released: BTreeMap<&Bytes, usize> = BTreeMap::new();
    for (index, operation) in &about {
        match &operation.call {
            Call::Acquire(holder) => *acquired.entry(holder).or_default() += 1,
            Call::Release(holder) if operation.outcome.is_ok() => {
                released.insert(holder, *index);
            }
            _ => {}
        }
    }
    let acquisition = |(index, it): &(usize, &Operation)| {
        let Call::Acquire(holder) = &it.call else { return None };
        // If several clients used the same name, the release cannot be attributed to one of them.
        let release = released.get(holder).filter(|_| acquired[holder] == 1).copied();
        let last = release.map_or(*it, |index| &history.operations[index]);
        let (token, by, until) = (it.outcome.rev()?, it.ended?.line, last.called.line);
        Some(Acquisition { index: *index, token, by, until, release })
    };
    about.iter().filter_map(acquisition).collect()
}
