//! Tests of the ledger's invariants.

use crate::limits::Limits;
use crate::limits::ledger::{CallKind, Class, Ledger, Share};

const MIB: usize = 1 << 20;

fn fill(ledger: &mut Ledger<()>, class: Class) -> Vec<Share> {
    let claim = || {
        let mut share = Share::empty(class);
        ledger.grow(&mut share, class, MIB).then_some(share)
    };
    std::iter::from_fn(claim).collect()
}

#[test]
fn a_call_whose_share_has_changed_counts_until_it_ends() {
    let limits = Limits { calls: 1, ..Limits::DEFAULT };
    let mut ledger = Ledger::<()>::new(32 * MIB);
    let mut call = ledger.admit(CallKind::Short, 0, &limits).unwrap();
    assert!(ledger.grow(&mut call, Class::Large, MIB));
    ledger.shrink(&mut call, 1);
    assert!(ledger.admit(CallKind::Short, 0, &limits).is_none());
    ledger.shrink(&mut call, 0);
    assert!(ledger.admit(CallKind::Short, 0, &limits).is_some());
}

#[test]
fn waiters_hold_no_large_work_so_the_largest_claim_is_served() {
    let mut ledger = Ledger::new(32 * MIB);
    let mut refused = 0;
    let mut waiting = Vec::new();
    for mut held in fill(&mut ledger, Class::Large) {
        if ledger.enqueue(&mut held, usize::MAX, ()).is_some() {
            waiting.push(held);
        } else {
            refused += 1;
            ledger.shrink(&mut held, 0);
        }
    }
    assert!(refused > 0 && waiting.iter().all(|held| held.class() == Class::Waiting));
    assert_eq!(ledger.used(), waiting.len() * MIB, "what a waiter keeps still counts");
    assert!(ledger.serve_next().is_some());
}

#[test]
#[should_panic(expected = "is not from this ledger")]
fn a_share_that_the_sums_lack_stops_the_node() {
    let mut shares = fill(&mut Ledger::new(32 * MIB), Class::Large);
    Ledger::<()>::new(32 * MIB).shrink(&mut shares[0], 0);
}
