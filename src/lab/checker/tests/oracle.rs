//! Short histories, checked by trying every order.

use bytes::Bytes;
use proptest::prelude::*;
use proptest::strategy::ValueTree;

use crate::linearizable::{self, SearchVerdict};
use crate::register::{Action, RegisterResponse, check};
use crate::shrink::{IndexedOperation, cut, is_honest, shrink};

type Operation = linearizable::Operation<Action, RegisterResponse>;

/// Returns true if some order explains every response, without any shortcut.
fn explains(state: Option<&[u8]>, left: &[Operation]) -> bool {
    if left.iter().all(|operation| operation.returned.is_none()) {
        return true;
    }
    let returned = |operation: &Operation| operation.returned.as_ref().map(|(at, _)| *at);
    let first = left.iter().filter_map(returned).min().unwrap_or(u64::MAX);
    (0..left.len()).any(|at| {
        let mut rest = left.to_vec();
        let operation = rest.remove(at);
        let told = operation.returned.as_ref().map(|(_, told)| told);
        let (after, fits) = act(state, &operation.action, told);
        operation.called <= first && fits && explains(after.as_deref(), &rest)
    })
}

/// Applies an action to a single copy of the data. Returns the new state, and whether the response
/// fits.
fn act(
    state: Option<&[u8]>,
    action: &Action,
    told: Option<&RegisterResponse>,
) -> (Option<Vec<u8>>, bool) {
    let same = state.map(<[u8]>::to_vec);
    let after = match action {
        Action::Get => same,
        Action::Put(value) => Some(value.to_vec()),
        Action::Delete => None,
        Action::Append(more) => Some([state.unwrap_or_default(), more].concat()),
        Action::CompareAndSwap { expected, value } => {
            let swaps = expected.as_deref() == state;
            let fits = match told {
                None => true,
                Some(RegisterResponse::Swapped) => swaps,
                Some(RegisterResponse::Found(found)) => !swaps && found.as_deref() == state,
                Some(_) => !swaps,
            };
            return (if swaps { value.as_deref().map(<[u8]>::to_vec) } else { same }, fits);
        }
    };
    let fits = match told {
        Some(RegisterResponse::Found(found)) => found.as_deref() == state,
        Some(RegisterResponse::Written { existed }) => *existed == state.is_some(),
        _ => true,
    };
    (after, fits)
}

fn text(value: &'static str) -> Bytes {
    Bytes::from_static(value.as_bytes())
}

fn written() -> impl Strategy<Value = Bytes> {
    prop::sample::select(vec!["a", "b", "ab"]).prop_map(text)
}

fn maybe() -> impl Strategy<Value = Option<Bytes>> {
    let values = vec![None, Some("a"), Some("b"), Some("ab"), Some("ba"), Some("abb")];
    prop::sample::select(values).prop_map(|value| value.map(text))
}

fn action_and_response() -> impl Strategy<Value = (Action, RegisterResponse)> {
    let done = || {
        prop_oneof![
            4 => Just(RegisterResponse::Done),
            1 => any::<bool>().prop_map(|existed| RegisterResponse::Written { existed }),
        ]
    };
    let swapped = prop_oneof![
        2 => Just(RegisterResponse::Swapped),
        2 => Just(RegisterResponse::Mismatch),
        1 => maybe().prop_map(RegisterResponse::Found),
    ];
    prop_oneof![
        3 => maybe().prop_map(|found| (Action::Get, RegisterResponse::Found(found))),
        3 => (written(), done()).prop_map(|(value, told)| (Action::Put(value), told)),
        1 => done().prop_map(|told| (Action::Delete, told)),
        2 => (written(), done()).prop_map(|(more, told)| (Action::Append(more), told)),
        2 => (maybe(), maybe(), swapped).prop_map(|(expected, value, told)| {
            (Action::CompareAndSwap { expected, value }, told)
        }),
    ]
}

fn operation() -> impl Strategy<Value = Operation> {
    let takes = prop_oneof![3 => (1..8u64).prop_map(Some), 1 => Just(None)];
    (0..12u64, takes, action_and_response()).prop_map(|(called, takes, (action, told))| Operation {
        called,
        returned: takes.map(|takes| (called + takes, told)),
        action,
        witness: None,
    })
}

fn history() -> impl Strategy<Value = Vec<Operation>> {
    prop::collection::vec(operation(), 1..=6)
}

/// Converts a history for the shrinker. The file format does not record what a write found, so that
/// information is removed.
fn items(history: &[Operation]) -> Vec<IndexedOperation> {
    let mut items: Vec<IndexedOperation> = history
        .iter()
        .enumerate()
        .map(|(place, operation)| IndexedOperation { place, operation: operation.clone() })
        .collect();
    for item in &mut items {
        if let Some((_, told @ RegisterResponse::Written { .. })) = &mut item.operation.returned {
            *told = RegisterResponse::Done;
        }
    }
    items.sort_by_key(|item| item.operation.called);
    items
}

fn operations(items: &[IndexedOperation]) -> Vec<Operation> {
    items.iter().map(|item| item.operation.clone()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: kvraft_sweep::size(2_000, 20_000),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// The search agrees with the oracle.
    #[test]
    fn the_search_agrees_with_the_oracle(history in history()) {
        let verdict = check(&history, 100_000);
        match explains(None, &history) {
            true => prop_assert_eq!(verdict, SearchVerdict::Linearizable),
            false => prop_assert!(matches!(verdict, SearchVerdict::Violated { .. }), "{verdict:?}"),
        }
    }

    /// A correct history stays correct if an honest part of it or its end is left out.
    #[test]
    fn shrinking_keeps_a_valid_history_valid(history in history(), out in any::<[bool; 6]>()) {
        let items = items(&history);
        if explains(None, &operations(&items)) {
            let (gone, rest): (Vec<_>, Vec<_>) =
                items.iter().cloned().partition(|item| out[item.place]);
            if is_honest(&gone, &rest) {
                prop_assert!(explains(None, &operations(&rest)), "without {gone:?}: {rest:?}");
            }
            for end in 0..20 {
                prop_assert!(explains(None, &operations(&cut(&items, end))), "up to {end}");
            }
        }
    }

    /// A shrunk violation is still a violation, and nothing more can honestly be removed from it.
    #[test]
    fn the_smallest_part_is_a_violation(history in history()) {
        let items = items(&history);
        if !explains(None, &operations(&items)) {
            let part = shrink(items, &mut |_| true);
            prop_assert!(!explains(None, &operations(&part)), "{part:?}");
            for at in 0..part.len() {
                let mut rest = part.clone();
                let gone = rest.remove(at);
                let can_go = is_honest(&[gone], &rest) && !explains(None, &operations(&rest));
                prop_assert!(!can_go, "{at} of {part:?}");
            }
        }
    }
}

/// The drawn histories must include correct and incorrect ones. Otherwise, the tests above would
/// test little.
#[test]
fn generated_histories_include_valid_and_invalid_ones() {
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let mut right = 0;
    for _ in 0..1_000 {
        let drawn = history().new_tree(&mut runner).unwrap().current();
        right += usize::from(explains(None, &drawn));
    }
    assert!((100..900).contains(&right), "{right} of a thousand");
}
