//! Durability compared with a model: random writes, a crash at every step, and every kind of loss.
//!
//! [`crash_model`](super::crash_model) contains the model.

use proptest::prelude::*;

use super::crash_model::*;
use super::*;

fn snapshot() -> impl Strategy<Value = Snapshot> {
    prop_oneof![
        3 => (0u64..4).prop_map(|back| Snapshot::Take { back }),
        1 => (0u64..4).prop_map(|back| Snapshot::ReceiveOld { back }),
        1 => (1u64..9).prop_map(|ahead| Snapshot::ReceiveNew { ahead }),
    ]
}

fn action() -> impl Strategy<Value = Action> {
    (
        proptest::option::weighted(0.2, 0u64..12),
        0usize..5,
        0usize..220,
        proptest::option::weighted(0.1, 1u64..6),
        proptest::option::weighted(0.3, any::<u64>()),
        proptest::option::weighted(0.2, snapshot()),
        0usize..5,
        proptest::bool::weighted(0.15),
    )
        .prop_map(
            |(
                truncate_back,
                entries,
                payload,
                configuration,
                hard_state,
                snapshot,
                steps,
                wait,
            )| Action {
                truncate_back,
                entries,
                payload,
                configuration,
                hard_state,
                snapshot,
                steps,
                wait,
            },
        )
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: kvraft_sweep::size(6, 30),
        max_shrink_iters: 200,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn durable_writes_survive_a_crash_at_any_step(
        actions in proptest::collection::vec(action(), 1..12),
        seed in any::<u64>(),
    ) {
        if let Err(error) = crash_everywhere(&actions, &[seed, seed ^ 0x5555], |_| {}) {
            return Err(TestCaseError::fail(error));
        }
    }
}

/// Regression test for the model, not for the log. A snapshot of entry 8 is received before that
/// entry, and a second one of the same entry must not follow.
#[test]
fn the_model_never_sends_two_snapshots_for_one_index() {
    let idle = |entries, payload, steps| Action {
        truncate_back: None,
        entries,
        payload,
        configuration: None,
        hard_state: None,
        snapshot: None,
        steps,
        wait: false,
    };
    let received = |ahead| Some(Snapshot::ReceiveNew { ahead });
    let actions = [
        Action { hard_state: Some(0), snapshot: received(5), ..idle(2, 185, 0) },
        idle(3, 0, 0),
        idle(2, 0, 1),
        idle(0, 0, 0),
        idle(0, 0, 0),
        idle(0, 100, 2),
        Action { snapshot: Some(Snapshot::ReceiveOld { back: 0 }), ..idle(3, 153, 2) },
    ];
    let seed = 17_171_501_979_492_180_193;
    crash_everywhere(&actions, &[seed, seed ^ 0x5555], |_| {}).unwrap();
}

#[test]
fn a_write_is_atomic() {
    // One write of a truncation, entries and a hard state. The crash keeps any part of it.
    let disk = new_disk();
    let (mut log, _) = opened(&disk);
    log.append(&entries(1, (2..=9).map(|i| command(i, 1, vec![1; 80])).collect()));
    settle(&mut log, Instant::from_millis(500)).unwrap();
    disk.set_stepped(true);
    let last = Persist {
        hard_state: Some(Hard(7)),
        truncate_from: Some(LogIndex(5)),
        ..entries(2, (5..=20).map(|i| command(i, 2, vec![2; 80])).collect())
    };
    log.append(&last);
    log.flush();
    let mut outcomes = std::collections::BTreeSet::new();
    // Enough steps to perform the write but not its sync. A segment change may come first.
    for _ in 0..12 {
        for seed in 0..40 {
            let copy = disk.fork();
            copy.step();
            copy.crash(Crash::KeepSome(seed));
            copy.set_stepped(false);
            let (_, recovered) = opened(&copy);
            let state = (recovered.last_index.0, recovered.hard_state.len());
            assert!([(9, 0), (20, 8)].contains(&state), "{state:?}");
            outcomes.insert(state);
        }
        disk.step();
        log.poll(Instant::from_millis(500)).unwrap();
    }
    assert_eq!(outcomes.len(), 2, "both were seen");
}
