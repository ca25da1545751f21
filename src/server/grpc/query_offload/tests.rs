//! Queries over many keys return correct answers and do not block the node.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{LocalBoxFuture, ready};
use http_body_util::BodyExt;
use prost::Message;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::{JoinHandle, spawn_local, yield_now};
use tonic::Code;

use super::*;
use crate::admission::test_permit;
use crate::backend::{Identity, SnapshotBytes};
use crate::kv::Kv;
use crate::replica_copy::{CopyPublisher, CurrentCopy};
use crate::response;
use crate::watch::Hub;
use kvraft_config::quota::Quota;
use kvraft_kv::limits::SMALL_QUERY_VISITS;
use kvraft_kv::protocol::{AdminRequest, AdminResult, Consistency, Request, Response};
use kvraft_kv::version::LATEST_VERSION;
use kvraft_kv::{Command, Operation, StateMachine};
use kvraft_replica::ReplicaStatus;
use kvraft_schema::pb::etcdserverpb::range_request::{SortOrder, SortTarget};
use kvraft_schema::pb::etcdserverpb::{self as pb, request_op, response_op};
use kvraft_types::{ClusterId, LeaseId, NodeId, Revision, Term};

const KEYS: usize = 50_000;
const TIMEOUT: Duration = Duration::from_secs(120);

/// Node with a single replica, whose state is available at once.
struct Node {
    machine: RefCell<StateMachine>,
    identity: Identity,
    hub: Rc<Hub>,
    /// Number of copies taken of the state.
    copies: Cell<u32>,
}

impl Node {
    fn apply(&self, operation: Operation) {
        let mut machine = self.machine.borrow_mut();
        let index = machine.applied_index().next();
        machine.apply(index, &Command { session: None, operation }.encode());
    }

    fn put(&self, key: &str, value: &str) {
        let (key, value) = (Bytes::from(key.to_owned()), Bytes::from(value.to_owned()));
        self.apply(Operation::Put { key, value });
    }

    fn revision(&self) -> i64 {
        self.machine.borrow().revision().0 as i64
    }
}

impl Backend for Node {
    fn look(
        &self,
        query: Query,
        _: Consistency,
        _: Duration,
    ) -> LocalBoxFuture<'static, Result<Option<Answer>, Response>> {
        ready(Ok(self.machine.borrow().query_small(&query))).boxed_local()
    }
    fn state(&self) -> Option<StateMachine> {
        self.copies.set(self.copies.get() + 1);
        Some(self.machine.borrow().clone())
    }
    fn inspect(&self, look: &mut dyn FnMut(&StateMachine)) {
        look(&self.machine.borrow());
    }
    fn ask(&self, _: Request, _: Duration) -> LocalBoxFuture<'static, Response> {
        panic!("not used by these tests")
    }
    fn status(&self) -> LocalBoxFuture<'static, ReplicaStatus> {
        panic!("not used by these tests")
    }
    fn leader(&self) -> Option<NodeId> {
        None
    }
    fn term(&self) -> Term {
        Term(1)
    }
    fn quota(&self) -> Quota {
        Quota::default()
    }
    fn order(&self, _: AdminRequest, _: Duration) -> LocalBoxFuture<'static, AdminResult> {
        panic!("not used by these tests")
    }
    fn is_learner(&self) -> bool {
        false
    }
    fn open_snapshot(&self) -> Result<SnapshotBytes, String> {
        panic!("not used by these tests")
    }
    fn leases(&self) -> LocalBoxFuture<'_, (Revision, Vec<LeaseId>)> {
        panic!("not used by these tests")
    }
    fn hub(&self) -> &Rc<Hub> {
        &self.hub
    }
    fn may_serve(&self) -> bool {
        true
    }
    fn count_refusal_without_leader(&self, _: bool) {}
    fn refresh(&self) {}
    fn identity(&self) -> &Identity {
        &self.identity
    }
}

/// Node with many keys. The values have another order than the keys, and some of them are equal.
struct Fixture {
    node: Rc<Node>,
    kv: Rc<Kv>,
}

impl Fixture {
    fn new(keys: usize) -> Fixture {
        let (machine, copies) = (RefCell::new(StateMachine::new()), Cell::new(0));
        let identity = Identity { cluster: ClusterId(1), node: NodeId(1), url: String::new() };
        let nothing = CurrentCopy::new(CopyPublisher::new(Default::default()).subscribe());
        let hub = Rc::new(Hub::new(Rc::new(nothing), Default::default()));
        let node = Rc::new(Node { machine, identity, hub, copies });
        (2..=LATEST_VERSION).for_each(|to| node.apply(Operation::RaiseVersion { to }));
        (0..keys).for_each(|number| node.put(&key(number), &value(number)));
        let (backend, large) = (Rc::clone(&node) as Rc<dyn Backend>, Rc::default());
        let access = crate::stub_backend::anonymous(&backend);
        Fixture {
            node,
            kv: Rc::new(Kv { backend, offloader: large, access, permit: test_permit() }),
        }
    }

    /// Sends a request and waits until its copy of the state was taken.
    async fn spawn_range(
        &self,
        request: pb::RangeRequest,
    ) -> JoinHandle<Result<pb::RangeResponse, Status>> {
        let kv = Rc::clone(&self.kv);
        self.copied(spawn_local(async move { range(&kv, request).await })).await
    }

    async fn copied<T>(&self, asking: JoinHandle<T>) -> JoinHandle<T> {
        let before = self.node.copies.get();
        while self.node.copies.get() == before && !asking.is_finished() {
            yield_now().await;
        }
        asking
    }

    /// Waits until no query is being answered.
    async fn all_permits(&self) -> OwnedSemaphorePermit {
        let permits = Arc::clone(&self.kv.offloader.permits);
        permits.acquire_many_owned(MAX_CONCURRENT as u32).await.unwrap()
    }
}

async fn range(kv: &Kv, request: pb::RangeRequest) -> Result<pb::RangeResponse, Status> {
    let answer = response::unary(kv.range(request, TIMEOUT).await?);
    let bytes = answer.into_body().collect().await?.to_bytes();
    Ok(pb::RangeResponse::decode(&bytes[5..]).unwrap())
}

async fn txn(kv: &Kv, request: pb::TxnRequest) -> Result<pb::TxnResponse, Status> {
    let answer = response::unary(kv.txn(request, TIMEOUT).await?);
    let bytes = answer.into_body().collect().await?.to_bytes();
    Ok(pb::TxnResponse::decode(&bytes[5..]).unwrap())
}

fn key(number: usize) -> String {
    format!("k{number:06}")
}

fn value(number: usize) -> String {
    format!("v{:05}", number * 7919 % 40_000)
}

/// Requests all keys of the test, but not the whole key space.
fn everything() -> pb::RangeRequest {
    pb::RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() }
}

fn by(target: SortTarget, order: SortOrder) -> pb::RangeRequest {
    let (sort_target, sort_order) = (target.into(), order.into());
    pb::RangeRequest { sort_target, sort_order, ..everything() }
}

/// Blocks the thread for expensive queries until it is dropped.
struct ThreadBlocker {
    _gate: mpsc::Sender<()>,
}

impl ThreadBlocker {
    fn new() -> ThreadBlocker {
        let (gate, opened) = mpsc::channel();
        tokio::task::spawn_blocking(move || opened.recv());
        ThreadBlocker { _gate: gate }
    }
}

/// Runs a test with one thread for expensive queries.
fn locally(test: impl Future<Output = ()>) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().max_blocking_threads(1).build().unwrap();
    tokio::task::LocalSet::new().block_on(&runtime, async {
        tokio::time::timeout(TIMEOUT, test).await.expect("the test timed out");
    });
}

fn numbers(response: &pb::RangeResponse) -> Vec<usize> {
    let number = |kv: &kvraft_schema::pb::mvccpb::KeyValue| {
        let number = std::str::from_utf8(&kv.key[1..]).unwrap().parse().unwrap();
        assert!(kv.value.is_empty() || kv.value == value(number));
        number
    };
    response.kvs.iter().map(number).collect()
}

/// The node serves other requests while the answer is made, and their changes are not in the
/// answer.
#[test]
fn a_large_range_is_consistent_and_does_not_block_the_node() {
    locally(async {
        let fixture = Fixture::new(KEYS);
        let now = fixture.node.revision();
        let upwards: Vec<usize> = (0..KEYS).collect();
        let downwards: Vec<usize> = upwards.iter().copied().rev().collect();
        let mut by_value = upwards.clone();
        by_value.sort_by_key(|number| value(*number));
        let mut from_the_top = upwards.clone();
        from_the_top.sort_by_key(|number| std::cmp::Reverse(value(*number)));
        let (few, all) = (pb::RangeRequest { limit: 10, ..everything() }, KEYS as i64);
        // Revisions at which the third and the fifth key were put.
        let (third, then) = (now - all + 3, now - all + 5);
        for (index, (request, kvs, more, count)) in [
            (everything(), &upwards[..], false, all),
            (by(SortTarget::Key, SortOrder::Descend), &downwards[..], false, all),
            (by(SortTarget::Value, SortOrder::Ascend), &by_value[..], false, all),
            (by(SortTarget::Value, SortOrder::Descend), &from_the_top[..], false, all),
            (by(SortTarget::Mod, SortOrder::Descend), &downwards[..], false, all),
            (by(SortTarget::Create, SortOrder::None), &upwards[..], false, all),
            (by(SortTarget::Version, SortOrder::Ascend), &upwards[..], false, all),
            (
                pb::RangeRequest { limit: 10, ..by(SortTarget::Value, SortOrder::Ascend) },
                &by_value[..10],
                true,
                all,
            ),
            (
                pb::RangeRequest { min_mod_revision: third, ..everything() },
                &upwards[2..],
                false,
                all,
            ),
            (
                pb::RangeRequest { max_create_revision: third, keys_only: true, ..everything() },
                &upwards[..3],
                false,
                all,
            ),
            // Past revisions, which are compacted before the answer is made.
            (pb::RangeRequest { revision: then, ..few.clone() }, &upwards[..5], false, 5),
            (pb::RangeRequest { revision: now, ..everything() }, &upwards[..], false, all),
        ]
        .into_iter()
        .enumerate()
        {
            let before = fixture.node.revision();
            let blocker = ThreadBlocker::new();
            let asked = fixture.spawn_range(request.clone()).await;
            // The node serves reads and writes meanwhile.
            for number in 0..100 {
                let late = format!("k9{index}{number}");
                fixture.node.put(&late, "late");
                let one = pb::RangeRequest { key: late.into(), ..Default::default() };
                assert_eq!(range(&fixture.kv, one).await.unwrap().count, 1);
                yield_now().await;
            }
            if request.revision > 0 {
                let revision = Revision(request.revision as u64 + 1);
                fixture.node.apply(Operation::Compact { revision });
            }
            assert!(!asked.is_finished(), "{request:?} is answered on the node's thread");
            drop(blocker);
            let answer = asked.await.unwrap().unwrap();
            assert_eq!((answer.more, answer.count), (more, count), "{request:?}");
            assert!(numbers(&answer) == kvs, "{request:?}");
            assert_eq!(answer.header.unwrap().revision, before);
            // Restores the original keys.
            let (start, end) = ("k90".into(), "l".into());
            let delete = kvraft_kv::DeleteRangeRequest { start, end, prev_kv: false };
            let success = vec![kvraft_kv::RequestOp::DeleteRange(delete)];
            let operation = kvraft_kv::Transaction { success, ..Default::default() };
            fixture.node.apply(Operation::Transaction(operation));
        }
    });
}

/// The tree stores the number of its keys, so the query visits none of them.
#[test]
fn a_page_and_a_count_of_many_keys_need_no_copy_and_no_thread() {
    locally(async {
        let fixture = Fixture::new(KEYS);
        let _blocker = ThreadBlocker::new();
        let page = pb::RangeRequest { limit: 10, ..everything() };
        let page = range(&fixture.kv, page).await.unwrap();
        assert_eq!((numbers(&page), page.more), ((0..10).collect(), true));
        let count = pb::RangeRequest { count_only: true, ..everything() };
        let count = range(&fixture.kv, count).await.unwrap();
        assert_eq!((page.count, count.count), (KEYS as i64, KEYS as i64));
        assert_eq!(fixture.node.copies.get(), 0);
    });
}

#[test]
fn a_small_range_needs_no_copy_and_no_thread() {
    locally(async {
        let fixture = Fixture::new(SMALL_QUERY_VISITS as usize + 1);
        let _blocker = ThreadBlocker::new();
        let most =
            pb::RangeRequest { range_end: key(SMALL_QUERY_VISITS as usize).into(), ..everything() };
        let answer = range(&fixture.kv, most.clone()).await.unwrap();
        assert_eq!(answer.count, SMALL_QUERY_VISITS as i64);
        let sorted = SortTarget::Value.into();
        let answer = range(&fixture.kv, pb::RangeRequest { sort_target: sorted, ..most }).await;
        assert_eq!(answer.unwrap().kvs.len(), SMALL_QUERY_VISITS as usize);
        // The total number of keys is known without a scan.
        let first = pb::RangeRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            limit: 1,
            ..Default::default()
        };
        let answer = range(&fixture.kv, first).await.unwrap();
        assert_eq!((answer.kvs.len(), answer.count), (1, SMALL_QUERY_VISITS as i64 + 1));
        assert_eq!(fixture.node.copies.get(), 0);
        assert!(
            !fixture.spawn_range(everything()).await.is_finished(),
            "one more key makes it large"
        );
    });
}

/// Few keys, but more bytes than fit into one answer of the replica.
#[test]
fn long_values_make_a_large_range() {
    locally(async {
        let fixture = Fixture::new(0);
        (0..5).for_each(|number| fixture.node.put(&key(number), &"x".repeat(1 << 20)));
        let (kv, blocker) = (Rc::clone(&fixture.kv), ThreadBlocker::new());
        let asked =
            fixture.copied(spawn_local(async move { kv.range(everything(), TIMEOUT).await })).await;
        assert!(!asked.is_finished());
        drop(blocker);
        let answer = response::unary(asked.await.unwrap().unwrap());
        let bytes = answer.into_body().collect().await.unwrap().to_bytes();
        let answer = pb::RangeResponse::decode(&bytes[5..]).unwrap();
        assert_eq!((answer.kvs.len(), answer.more, answer.count), (5, false, 5));
        assert!(answer.kvs.iter().all(|kv| kv.value.len() == 1 << 20));
    });
}

#[test]
fn a_large_read_only_transaction_does_not_block_the_node() {
    locally(async {
        let fixture = Fixture::new(KEYS);
        let few = pb::RangeRequest { limit: 3, ..by(SortTarget::Value, SortOrder::Descend) };
        let count = pb::RangeRequest { count_only: true, ..everything() };
        let success = [few, count].map(|range| {
            let request = Some(request_op::Request::RequestRange(range));
            pb::RequestOp { request }
        });
        let request = pb::TxnRequest { success: success.into(), ..Default::default() };
        let (kv, blocker) = (Rc::clone(&fixture.kv), ThreadBlocker::new());
        let asked = fixture.copied(spawn_local(async move { txn(&kv, request).await })).await;
        assert!(!asked.is_finished());
        fixture.node.put("k9", "v9");
        drop(blocker);
        let answer = asked.await.unwrap().unwrap();
        let ranges: Vec<_> = answer
            .responses
            .into_iter()
            .map(|it| match it.response {
                Some(response_op::Response::ResponseRange(range)) => range,
                other => panic!("expected a range response, got {other:?}"),
            })
            .collect();
        let mut wanted: Vec<usize> = (0..KEYS).collect();
        wanted.sort_by_key(|number| std::cmp::Reverse(value(*number)));
        assert_eq!((numbers(&ranges[0]), ranges[0].more), (wanted[..3].to_vec(), true));
        assert_eq!((ranges[1].kvs.len(), ranges[1].count), (0, KEYS as i64));
    });
}

/// A waiting query has no copy, which would keep replaced data in memory.
#[tokio::test(start_paused = true)]
async fn a_query_waits_for_a_permit_until_its_timeout() {
    tokio::task::LocalSet::new()
        .run_until(async {
            let fixture = Fixture::new(SMALL_QUERY_VISITS as usize + 1);
            let all_permits = fixture.all_permits().await;
            let error = range(&fixture.kv, everything()).await.unwrap_err();
            assert_eq!(
                (error.code(), error.message()),
                (Code::Unavailable, "etcdserver: request timed out")
            );
            assert_eq!(fixture.node.copies.get(), 0);
            let revision = fixture.node.revision();
            let then = pb::RangeRequest { revision, ..everything() };
            let kv = Rc::clone(&fixture.kv);
            let (now, then) = (range(&kv, everything()), range(&kv, then));
            let later = async {
                yield_now().await;
                fixture.node.put("k9", "v9");
                fixture.node.apply(Operation::Compact { revision: Revision(revision as u64 + 1) });
                drop(all_permits);
            };
            let (now, then, ()) = tokio::join!(now, then, later);
            // State at the moment when a permit became free.
            let now = now.unwrap();
            assert_eq!(now.count, SMALL_QUERY_VISITS as i64 + 2);
            assert_eq!(now.header.unwrap().revision, revision + 1);
            assert_eq!(
                then.unwrap_err().message(),
                "etcdserver: mvcc: required revision has been compacted"
            );
        })
        .await;
}

#[test]
fn a_query_is_abandoned_when_its_client_disconnects() {
    locally(async {
        let fixture = Fixture::new(SMALL_QUERY_VISITS as usize + 1);
        let was_made = Arc::new(AtomicBool::new(false));
        for stays in [false, true] {
            let (kv, made, blocker) =
                (Rc::clone(&fixture.kv), Arc::clone(&was_made), ThreadBlocker::new());
            let query = Query::Range(kvraft_kv::RangeRequest::default());
            let asking = spawn_local(async move {
                let make = move |_| {
                    made.store(true, Ordering::SeqCst);
                    Ok(())
                };
                kv.begin_job(&query, TIMEOUT).await?.range(Default::default(), make).await
            });
            let asking = fixture.copied(asking).await;
            if !stays {
                asking.abort();
                assert!(asking.await.unwrap_err().is_cancelled());
            }
            // The query keeps its permit until its thread has finished.
            assert_eq!(fixture.kv.offloader.permits.available_permits(), MAX_CONCURRENT - 1);
            drop(blocker);
            drop(fixture.all_permits().await);
            assert_eq!(was_made.load(Ordering::SeqCst), stays);
        }
    });
}
