//! Tests that the work of one turn is bounded, on a replica that leads a cluster of one.

mod parts;
mod sweeper;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;

use super::apply::APPLY_TIME;
use super::lessor::LOAD_BATCH;
use super::*;
use kvraft_consensus::raft::{Message, Raft};
use kvraft_core_api::{Config, Configuration};
use kvraft_kv::protocol::{AdminRequest, LeaseRequest, Request, Response};
use kvraft_kv::{Command, DeleteRangeRequest, Operation, PutRequest, RequestOp, Transaction};
use kvraft_storage::MemoryDisk;
use kvraft_types::{ClusterId, RequestId};

const APPLY_BYTES: usize = 1000;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Only member and leader of its cluster.
struct Node {
    disk: MemoryDisk,
    replica: Replica<Raft, MemoryDisk>,
    now: Instant,
    asked: u64,
    written: usize,
    answered: usize,
}

impl Node {
    fn new(stopwatch: Option<Stopwatch>) -> Node {
        let (node, cluster) = (NodeId(1), ClusterId(7));
        let initial = Configuration { voters: [node].into(), ..Configuration::default() };
        let mut disk = MemoryDisk::new();
        SegmentLog::create(&mut disk, Identity { cluster, node }, &initial, &[]).unwrap();
        let mut node = Node::start(disk, stopwatch);
        while node.replica.machine().version() < node.replica.machine().supports() {
            node.wait();
        }
        node
    }

    fn start(disk: MemoryDisk, stopwatch: Option<Stopwatch>) -> Node {
        let options = Options::new(ClusterId(7), Config::new(NodeId(1), 7));
        let options = Options { apply_bytes: APPLY_BYTES, stopwatch, ..options };
        let now = Instant::default();
        let (replica, _) = Replica::open(now, options, disk.handle()).unwrap();
        Node { disk, replica, now, asked: 0, written: 0, answered: 0 }
    }

    fn wait(&mut self) {
        self.now = self.now + Duration::from_millis(10);
        self.turn();
    }

    fn ask(&mut self, operation: Operation) {
        self.asked += 1;
        let command = Command { session: None, operation }.encode();
        let (request_id, request) = (RequestId(self.asked), Request::Write { command });
        let event = Event::Client { ticket: request_id, request, timeout: TIMEOUT, trace: None };
        self.replica.handle(self.now, event);
    }

    fn put(&mut self, count: usize) {
        let key = Bytes::from_static(b"key");
        let value = Bytes::from_static(&[7; 100]);
        (0..count).for_each(|_| {
            self.ask(Operation::Put { key: key.clone(), value: value.clone() });
        });
    }

    /// Runs one turn and returns the number of entries that it applied.
    fn turn(&mut self) -> u64 {
        let before = self.replica.machine().applied_index();
        self.replica.handle(self.now, Event::Disk);
        self.replica.handle(self.now, Event::Elapsed);
        let outputs: Vec<Output<Message>> = self.replica.finish_turn(self.now).unwrap();
        let is_written =
            |it: &&Output<_>| matches!(it, Output::Reply { response: Response::Written(_), .. });
        self.written += outputs.iter().filter(is_written).count();
        let is_answer =
            |it: &&Output<_>| matches!(it, Output::Reply { response: Response::Answer(_), .. });
        self.answered += outputs.iter().filter(is_answer).count();
        before.distance_to(self.replica.machine().applied_index())
    }

    /// Runs turns until all requests are written. Returns the largest number of entries that one
    /// turn applied.
    fn finish(&mut self) -> u64 {
        let mut most = 0;
        while (self.written as u64) < self.asked {
            most = self.turn().max(most);
            let is_due = self.replica.next_deadline().is_some_and(|due| due <= self.now);
            assert!(is_due || !self.replica.has_more_to_apply(), "it must ask for a turn");
        }
        most
    }
}

#[test]
fn a_turn_applies_a_bounded_number_of_bytes() {
    let mut node = Node::new(None);
    node.put(1000);
    let most = node.finish();
    assert!((2..=10).contains(&most), "{most} entries of more than 100 bytes");
    assert!(!node.replica.has_more_to_apply());
}

#[test]
fn a_turn_applies_for_a_bounded_time() {
    /// Each reading of the stopwatch takes a millisecond.
    static MILLIS: AtomicU64 = AtomicU64::new(0);
    let mut node =
        Node::new(Some(|| Duration::from_millis(MILLIS.fetch_add(1, Ordering::Relaxed))));
    node.put(100);
    assert_eq!(node.finish(), APPLY_TIME.as_millis() as u64);
}

#[test]
fn a_snapshot_waits_until_a_deletion_is_finished() {
    let mut node = Node::new(None);
    for first in (0..5000).step_by(100) {
        let put = |number: u32| {
            let key = Bytes::from(format!("{number:05}"));
            RequestOp::Put(PutRequest { key, ..PutRequest::default() })
        };
        let success = (first..first + 100).map(put).collect();
        node.ask(Operation::Transaction(Transaction { success, ..Transaction::default() }));
    }
    node.finish();
    let delete = DeleteRangeRequest { start: "0".into(), end: Bytes::new(), prev_kv: false };
    let success = vec![RequestOp::DeleteRange(delete)];
    node.ask(Operation::Transaction(Transaction { success, ..Transaction::default() }));
    node.finish();
    assert!(!node.replica.machine().is_finished());
    let (request_id, order) = (RequestId(u64::MAX), AdminRequest::TakeSnapshot);
    node.replica.handle(node.now, Event::Order { ticket: request_id, order, timeout: TIMEOUT });
    node.turn();
    assert_eq!(node.replica.status().snapshot_being_taken, None);
    assert!(node.replica.finish_deletions(usize::MAX));
    node.turn();
    assert!(node.replica.status().snapshot_being_taken.is_some());
}

/// Otherwise the new leader would be silent for so long that it is deposed, and so would the next.
#[test]
fn a_new_leader_loads_a_bounded_number_of_leases_per_turn() {
    const LEASES: usize = 3 * LOAD_BATCH + 1;
    let mut node = Node::new(None);
    for id in 1..=LEASES {
        node.ask(Operation::LeaseGrant { id: LeaseId(id as u64), ttl: 60 });
    }
    node.finish();
    let mut node = Node::start(node.disk, None);
    let request = Request::Lease { id: LeaseId(LEASES as u64), ask: LeaseRequest::KeepAlive };
    let (request_id, timeout) = (RequestId(1), TIMEOUT);
    node.replica
        .handle(node.now, Event::Client { ticket: request_id, request, timeout, trace: None });
    let mut turns = 0;
    while node.answered == 0 {
        node.wait();
        turns += usize::from(node.replica.running().unwrap().router.lessor.loading.is_some());
    }
    assert_eq!(turns, 3, "a fourth turn loads the last lease");
}
