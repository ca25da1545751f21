//! Objects with which controllers elect a leader.
//!
//! The leader keeps rewriting the object, and its rivals keep reading it. Today that object is a
//! Lease. Older libraries use a ConfigMap or Endpoints, which only that pattern gives away.

use std::collections::BTreeSet;

use super::request::{has_verb, key, resource};
use crate::program_link::is_successful;
use crate::search::record::RunRecord;
use kvraft_chaos::client::Verb;
use kvraft_control::call_record::CallRecord;

const LEASES: &str = "leases";

/// Number of writes and of reads from which another object counts as a lock.
const MIN_ROUNDS: usize = 3;

pub struct Lock<'r> {
    pub key: &'r str,
    /// Client that has written it first.
    pub leader: &'r str,
    /// True if another service may want it.
    pub has_rivals: bool,
    /// First successful read by a rival.
    pub first_poll: Option<&'r CallRecord>,
    /// Successful writes by any client.
    pub writes: Vec<&'r CallRecord>,
}

pub fn locks(run: &RunRecord) -> Vec<Lock<'_>> {
    let rewrites =
        run.calls.iter().filter(|it| has_verb(it, Verb::Update) || has_verb(it, Verb::Patch));
    let keys = BTreeSet::from_iter(rewrites.map(key));
    keys.into_iter().filter_map(|key| lock_at(run, key)).collect()
}

fn lock_at<'r>(run: &'r RunRecord, at: &'r str) -> Option<Lock<'r>> {
    let is_of_controller =
        |call: &CallRecord| run.services.is_empty() || run.services.contains(&call.client);
    let calls = || run.calls.iter().filter(|call| key(call) == at && is_of_controller(call));
    let writes = Vec::from_iter(calls().filter(|call| call.is_applied && is_successful(call)));
    let first = writes.first()?;
    let is_poll = |call: &&CallRecord| has_verb(call, Verb::Get) && call.client != first.client;
    let polls = calls().filter(is_poll).count();
    let first_poll = calls().filter(is_poll).find(|call| is_successful(call));
    let is_lock = resource(first) == Some(LEASES) || writes.len().min(polls) >= MIN_ROUNDS;
    // A short test can end before a slower replica has asked for the lock.
    let has_rivals = polls > 0 || run.services.iter().any(|it| !run.clients.contains(it));
    is_lock.then(|| Lock { key: at, leader: &first.client, has_rivals, first_poll, writes })
}
