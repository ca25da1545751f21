//! Tests of the state machine against a naive model, and of its formats against damage.

mod auth;
mod cluster_info;
mod codec;
mod deletion;
mod exactly_once;
mod history;
mod history_model;
mod import;
mod lease;
mod machine;
mod model;
mod snapshot;
mod stored_size;
mod sweep_pace;
mod sweeping;
mod transaction;
mod version;
mod visit_limits;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use kvraft_types::{LeaseId, LogIndex, Revision};

/// Converts text to bytes.
fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn put(key: &str, value: &str) -> Operation {
    Operation::Put { key: bytes(key), value: bytes(value) }
}

fn delete(key: &str) -> Operation {
    Operation::Delete { key: bytes(key) }
}

fn swap(key: &str, expected: Expected, value: &str) -> Operation {
    Operation::CompareAndSwap { key: bytes(key), expected, value: bytes(value) }
}

fn unstamped(operation: Operation) -> Command {
    Command { session: None, operation }
}

fn stamped(id: u128, sequence: u64, acknowledged: u64, operation: Operation) -> Command {
    let opened_at = LogIndex(0);
    let session = Some(SessionStamp { id: SessionId(id), sequence, acknowledged, opened_at });
    Command { session, operation }
}

/// Applies a command at the next index.
fn apply(machine: &mut StateMachine, command: &Command) -> Outcome {
    machine.apply(machine.applied_index().next(), &command.encode())
}

/// Applies an entry that only sweeps, as a leader proposes it.
fn sweep(machine: &mut StateMachine) {
    if let Some(revision) = machine.last_compaction() {
        apply(machine, &unstamped(Operation::Compact { revision }));
    }
}

/// Returns the state hash with all deletions finished.
fn finished_hash(machine: &StateMachine) -> u128 {
    let mut copy = machine.clone();
    copy.finish_deletions(usize::MAX);
    copy.state_hash()
}

fn refused(outcome: &Outcome) -> Option<Refusal> {
    match outcome.effect {
        OperationResult::Refused(refusal) => Some(refusal),
        _ => None,
    }
}

/// Returns a configuration with this number of cases, which stores no failures on disk.
fn cases(cases: u32) -> ProptestConfig {
    let cases = kvraft_sweep::size(cases.div_ceil(5), cases);
    ProptestConfig { cases, failure_persistence: None, ..ProptestConfig::default() }
}

/// Uses few keys, so that operations share them, and few values, so that comparisons can succeed.
fn any_operation() -> impl Strategy<Value = Operation> {
    let key = || prop::sample::select(vec!["a", "b", "ba", "c", "\u{ff}"]).prop_map(bytes);
    let value = || prop::sample::select(vec!["", "1", "2", "a longer value"]).prop_map(bytes);
    let expected = prop_oneof![
        Just(Expected::Absent),
        value().prop_map(Expected::Value),
        (0..20u64).prop_map(|revision| Expected::ModRevision(Revision(revision))),
    ];
    prop_oneof![
        3 => (key(), value()).prop_map(|(key, value)| Operation::Put { key, value }),
        1 => key().prop_map(|key| Operation::Delete { key }),
        2 => (key(), expected, value())
            .prop_map(|(key, expected, value)| Operation::CompareAndSwap { key, expected, value }),
    ]
}
