//! Limits on the number of keys that a query or a transaction visits.

use std::cell::Cell;

use super::history::machine_with_history;
use super::*;
use crate::limits::BOUNDED_WORK_VERSION;

const KEYS: usize = 2_000;

/// Returns a machine with many keys, some of which have old versions.
fn machine_with_many_keys() -> StateMachine {
    with_many_keys(machine_with_history())
}

fn with_many_keys(mut machine: StateMachine) -> StateMachine {
    for number in (0..KEYS).chain(0..KEYS / 10) {
        apply(&mut machine, &unstamped(put(&format!("k{number:05}"), "x")));
    }
    machine
}

fn count(start: &str, revision: u64) -> RangeRequest {
    let (start, revision) = (bytes(start), Revision(revision));
    RangeRequest { start, revision, count_only: true, ..RangeRequest::default() }
}

/// Returns a put followed by copies of a nested transaction.
fn many(inner: &Transaction, times: usize) -> Operation {
    let key = bytes("new");
    let mut success = vec![RequestOp::Put(PutRequest { key, ..PutRequest::default() })];
    success.extend((0..times).map(|_| RequestOp::Transaction(inner.clone())));
    Operation::Transaction(Transaction { success, ..Transaction::default() })
}

/// Up to version 4, the limit is a million plus the number of keys and past versions.
#[test]
fn a_transaction_visits_a_bounded_number_of_keys() {
    let mut machine = StateMachine::new();
    for to in 2..BOUNDED_WORK_VERSION {
        apply(&mut machine, &unstamped(Operation::RaiseVersion { to }));
    }
    let mut machine = with_many_keys(machine);
    let range = |request: RangeRequest| Transaction {
        success: vec![RequestOp::Range(request); 60],
        ..Transaction::default()
    };
    let target = CompareTarget::Version(0);
    let (start, result) = (bytes("k"), CompareResult::Greater);
    let compare = Compare { start, end: Bytes::new(), result, target };
    let compares = Transaction { compare: vec![compare; 60], ..Transaction::default() };
    let last = machine.revision().0;
    for inner in [range(count("k", 0)), range(count("", last - 1)), compares] {
        // Each transaction visits 2,000 keys 60 times.
        let few = apply(&mut machine, &unstamped(many(&inner, 8)));
        assert!(matches!(few.effect, OperationResult::Transaction(_)), "{few:?}");
        let before = (machine.state_hash(), machine.revision());
        let outcome = apply(&mut machine, &unstamped(many(&inner, 9)));
        assert_eq!(refused(&outcome), Some(Refusal::TooMuchToVisit));
        assert_eq!((machine.state_hash(), machine.revision()), before, "it has no effect");
        assert_eq!(Outcome::decode(&outcome.encode()), Ok(outcome));
    }
    // Counting all keys visits none, and costs nothing.
    let outcome = apply(&mut machine, &unstamped(many(&range(count("\0", 0)), 60)));
    assert!(matches!(outcome.effect, OperationResult::Transaction(_)), "{outcome:?}");
}

/// From version 5 on, only keys that are walked over count.
#[test]
fn a_transaction_walks_over_a_bounded_number_of_keys() {
    let mut machine = machine_with_many_keys();
    let of = |request: RangeRequest| Transaction {
        success: vec![RequestOp::Range(request); 60],
        ..Transaction::default()
    };
    let by_value = RangeRequest { sort_target: SortTarget::Value, limit: 1, ..count("k", 0) };
    let by_value = of(RangeRequest { count_only: false, ..by_value });
    // Each transaction walks over 2,000 keys 60 times.
    let few = apply(&mut machine, &unstamped(many(&by_value, 4)));
    assert!(matches!(few.effect, OperationResult::Transaction(_)), "{few:?}");
    let hash = machine.state_hash();
    let outcome = apply(&mut machine, &unstamped(many(&by_value, 5)));
    assert_eq!(refused(&outcome), Some(Refusal::TooMuchToVisit));
    assert_eq!(machine.state_hash(), hash, "it has no effect");
    let outcome = apply(&mut machine, &unstamped(many(&of(count("k", 0)), 60)));
    assert!(matches!(outcome.effect, OperationResult::Transaction(_)), "{outcome:?}");
    // Read-only transactions delay no other request, so they may walk over more keys.
    let transaction = Transaction { success: vec![], failure: vec![], ..by_value.clone() };
    let inner = vec![RequestOp::Transaction(by_value); 8];
    let query = Query::Transaction(Transaction { success: inner, ..transaction });
    assert_eq!(machine.query(&query).refused, None);
}

/// The number of all keys is known, and a count needs no sorting.
#[test]
fn counting_visits_only_the_necessary_keys() {
    let machine = machine_with_many_keys();
    let range = |request: &RangeRequest| machine.parts().0.range(request, 1000, &|| true).unwrap();
    for start in ["", "\0"] {
        for sort_target in [SortTarget::Key, SortTarget::Value] {
            let request = RangeRequest { sort_target, ..count(start, 0) };
            let found = range(&request);
            assert_eq!((found.count, found.items.len()), (KEYS as u64, 0));
            assert!(found.visited <= 1, "{}", found.visited);
        }
    }
    let found = range(&count("k00000\0", 0));
    assert_eq!((found.count, found.visited), (KEYS as u64 - 1, KEYS as u64 - 1));
    // At an old revision, each key is visited once, whether or not it was changed.
    let found = range(&count("", machine.revision().0 - 1));
    assert_eq!((found.count, found.visited), (KEYS as u64, KEYS as u64));
}

/// A query is small if it visits few keys, whichever of its parts visits them.
#[test]
fn a_small_query_visits_few_keys() {
    let most = limits::SMALL_QUERY_VISITS as usize;
    let mut machine = machine_with_history();
    (0..=most).for_each(|number| {
        apply(&mut machine, &unstamped(put(&format!("k{number:05}"), "x")));
    });
    let first = machine.revision().0 - most as u64;
    apply(&mut machine, &unstamped(put("after", "x")));
    let revision = machine.revision().0 - 1;
    let limited = RangeRequest { limit: 1, count_only: false, ..count("k00000", 0) };
    let by_value = RangeRequest { sort_target: SortTarget::Value, ..limited.clone() };
    // Counting the keys and finding the first one does not visit all of them.
    for range in [count("k00000", 0), count("k00000", revision), limited] {
        let query = Query::Range(RangeRequest { end: bytes("l"), ..range });
        let answer = machine.query(&query);
        assert_eq!(answer.count, most as u64 + 1);
        assert_eq!(machine.query_small(&query), Some(answer));
    }
    // At revision `first` only the first key existed, but the walk visits all keys.
    let there = RangeRequest { count_only: false, limit: 1, ..count("", first) };
    for range in [there, by_value] {
        let of =
            |start: &str| RangeRequest { start: bytes(start), end: bytes("l"), ..range.clone() };
        let compare = Compare {
            start: bytes("k"),
            end: bytes("k00001"),
            result: CompareResult::Equal,
            target: CompareTarget::Version(0),
        };
        let success = vec![RequestOp::Range(of("k00002"))];
        let together = Transaction { compare: vec![compare], failure: success, success: vec![] };
        for (query, is_small) in [
            (Query::Range(of("k00001")), true),
            (Query::Range(of("k00000")), false),
            (Query::Transaction(together.clone()), true),
            (
                Query::Transaction(Transaction {
                    failure: vec![RequestOp::Range(of("k00001"))],
                    ..together
                }),
                false,
            ),
        ] {
            let answer = machine.query(&query);
            assert_eq!(machine.query_whole(&query, &|| true), answer);
            assert_eq!(machine.query_small(&query), is_small.then_some(answer), "{query:?}");
        }
    }
}

#[test]
fn a_cancelled_query_stops_early() {
    let machine = machine_with_many_keys();
    let by_value = RangeRequest { sort_target: SortTarget::Value, ..RangeRequest::default() };
    for query in [by_value, count("k", 5)] {
        let calls = Cell::new(0);
        let keep_going = || {
            calls.set(calls.get() + 1);
            calls.get() <= 100
        };
        machine.query_whole(&Query::Range(query), &keep_going);
        assert!((100..110).contains(&calls.get()), "{}", calls.get());
    }
}

/// A range that otherwise takes many pages comes as one answer.
#[test]
fn a_whole_range_is_all_of_its_pages() {
    let mut machine = machine_with_history();
    for number in 0..7 {
        let value =
            format!("{}{}", number * 3 % 7, "x".repeat(limits::MAX_ANSWER_PAYLOAD_BYTES / 2));
        apply(&mut machine, &unstamped(put(&format!("k{number}"), &value)));
    }
    for (limit, sort_target) in
        [(0, SortTarget::Key), (0, SortTarget::Value), (5, SortTarget::Value), (7, SortTarget::Key)]
    {
        let range = RangeRequest { limit, sort_target, ..RangeRequest::default() };
        let (mut items, mut more) = (Vec::new(), true);
        while more && (limit == 0 || items.len() < limit as usize) {
            let limit = if limit == 0 { 0 } else { limit - items.len() as u64 };
            let page = RangeRequest { skip: items.len() as u64, limit, ..range.clone() };
            let answer = machine.query(&Query::Range(page));
            more = answer.more;
            items.extend(answer.items);
        }
        let query = Query::Range(range);
        let whole = machine.query_whole(&query, &|| true);
        assert_eq!((whole.items.len(), whole.more), (items.len(), more));
        assert!(whole.items == items, "in the same order");
        assert_eq!(machine.query_small(&query), None);
        assert!(query.is_cut_by(&machine.query(&query)) && !query.is_cut_by(&whole));
    }
}

/// etcd's lease ids are signed.
#[test]
fn leases_are_compared_as_signed() {
    let mut machine = machine_with_history();
    let (id, key) = (LeaseId(u64::MAX), bytes("a"));
    apply(&mut machine, &unstamped(Operation::LeaseGrant { id, ttl: 9 }));
    let put = PutRequest { key: key.clone(), lease: id, ..PutRequest::default() };
    let success = vec![RequestOp::Put(put)];
    let leased = Transaction { success, ..Transaction::default() };
    apply(&mut machine, &unstamped(Operation::Transaction(leased)));
    for (name, wanted) in [("a", 1), ("absent", i64::MIN as u64)] {
        let (start, end) = (bytes(name), after(name.as_bytes()));
        let target = CompareTarget::Lease(LeaseId(wanted));
        let result = if wanted == 1 { CompareResult::Less } else { CompareResult::Greater };
        let compare = vec![Compare { start, end, result, target }];
        let transaction = Transaction { compare, ..Transaction::default() };
        let outcome = apply(&mut machine, &unstamped(Operation::Transaction(transaction)));
        let OperationResult::Transaction(result) = outcome.effect else { panic!("{outcome:?}") };
        assert!(result.succeeded, "{name}");
    }
}

/// As in etcd, a refused put decides the refusal, wherever it is in the transaction.
#[test]
fn puts_are_checked_before_ranges() {
    let mut machine = machine_with_history();
    let (key, lease) = (bytes("a"), LeaseId(7));
    let put = RequestOp::Put(PutRequest { key, lease, ..PutRequest::default() });
    let inner = Transaction { success: vec![put], ..Transaction::default() };
    let success = vec![RequestOp::Range(count("", 99)), RequestOp::Transaction(inner)];
    let transaction = Transaction { success, ..Transaction::default() };
    let outcome = apply(&mut machine, &unstamped(Operation::Transaction(transaction)));
    assert_eq!(refused(&outcome), Some(Refusal::LeaseNotFound));
}
