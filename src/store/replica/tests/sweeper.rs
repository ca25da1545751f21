//! The leader's schedule of entries that only sweep.

use super::parts::{apply, leader, proposed};
use super::*;
use crate::context::Context;
use crate::sweeper::Sweeper;
use kvraft_kv::version::PACED_SWEEP_VERSION;
use kvraft_kv::{PutRequest, RequestOp, Transaction};

/// Leader that has just compacted its history.
struct Compacted {
    cx: Context<Raft>,
    sweeper: Sweeper,
    write_waits: bool,
}

impl Compacted {
    fn new(version: u16, changes: usize) -> Compacted {
        let mut cx = leader(version);
        let put = |number: u8| {
            RequestOp::Put(PutRequest { key: vec![number].into(), ..PutRequest::default() })
        };
        let success = (0..100).map(put).collect();
        let puts = Operation::Transaction(Transaction { success, ..Transaction::default() });
        (0..changes / 100).for_each(|_| apply(&mut cx, puts.clone()));
        let revision = cx.state.usage().revision;
        apply(&mut cx, Operation::Compact { revision });
        let mut sweeper = Sweeper::default();
        sweeper.maintain(&mut cx, &mut false);
        Compacted { cx, sweeper, write_waits: false }
    }

    /// Moves to the next deadline, and returns the entries proposed there.
    fn propose(&mut self) -> Vec<Operation> {
        self.cx.now = self.sweeper.next_deadline().expect("something is left to sweep");
        self.sweeper.maintain(&mut self.cx, &mut self.write_waits);
        let operations = proposed(&self.cx);
        self.cx.proposals.clear();
        operations
    }

    /// Applies the entries of the next deadline, and returns their number.
    fn round(&mut self) -> usize {
        let operations = self.propose();
        operations.iter().for_each(|it| apply(&mut self.cx, it.clone()));
        operations.len()
    }

    fn round_with_a_write(&mut self) -> usize {
        apply(&mut self.cx, Operation::Delete { key: "none".into() });
        self.round()
    }
}

#[test]
fn the_leader_adds_one_entry_per_round_to_the_writes_if_writes_sweep_little() {
    for (version, entries) in [(PACED_SWEEP_VERSION - 1, 0), (PACED_SWEEP_VERSION, 1)] {
        let mut leader = Compacted::new(version, 5_000);
        assert_eq!([(); 5].map(|()| leader.round_with_a_write()), [entries; 5]);
    }
}

#[test]
fn an_idle_leader_sweeps_ever_faster_until_a_client_writes() {
    let mut leader = Compacted::new(PACED_SWEEP_VERSION, 30_000);
    assert_eq!([(); 99].map(|()| leader.round()), [1; 99]);
    assert_eq!([(); 6].map(|()| leader.round()), [2, 4, 8, 16, 32, 32]);
    assert_eq!(leader.round_with_a_write(), 1);
    while leader.sweeper.next_deadline().is_some() {
        leader.round();
    }
    assert!(!leader.cx.state.usage().has_garbage);
}

#[test]
fn a_write_that_needs_the_space_speeds_up_the_sweep_of_a_busy_cluster() {
    let mut leader = Compacted::new(PACED_SWEEP_VERSION, 5_000);
    for entries in [1, 2, 4, 8] {
        leader.write_waits = true;
        assert_eq!(leader.round_with_a_write(), entries);
    }
    assert_eq!(leader.round_with_a_write(), 1);
}

#[test]
fn entries_that_are_not_applied_are_repeated_once_a_second() {
    let mut leader = Compacted::new(PACED_SWEEP_VERSION, 500);
    assert_eq!((0..250).map(|_| leader.propose().len()).sum::<usize>(), 3);
}
