//! A limit on the nodes that all tests run at once.
//!
//! Nodes that wait too long for a core miss their heartbeats. So a test reserves a slot for each of
//! its nodes, and keeps the slots until it ends. A slot is a lock on a file, which works between
//! the threads of `cargo test` as well as between the processes of cargo-nextest.

use std::cell::OnceCell;
use std::fs::{self, File, TryLockError};
use std::path::Path;
use std::thread;
use std::time::Duration;

use super::Kind;

const NODES_PER_CORE: usize = 12;

/// Further cores do not help, because all nodes share one disk.
const MAX_CORES: usize = 6;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

thread_local! {
    static RESERVED: OnceCell<Vec<File>> = const { OnceCell::new() };
}

fn limit() -> usize {
    NODES_PER_CORE * thread::available_parallelism().map_or(1, usize::from).min(MAX_CORES)
}

/// Waits until this test may run `nodes` nodes. Only its first call counts, because tests that
/// waited for more slots while they held some could block each other.
pub fn reserve(nodes: usize) {
    // A thread without a name belongs to a test that may hold slots already.
    if thread::current().name().is_some() {
        RESERVED.with(|reserved| {
            reserved.get_or_init(|| lock_slots(nodes.min(limit())));
        });
    }
}

/// Reserves the slots of a cluster. A member of etcd needs more time, because it has a sidecar.
pub fn reserve_cluster(kind: Kind, nodes: u32) {
    let extra = if kind.is_etcd() { nodes / 2 } else { 0 };
    reserve((nodes + extra) as usize);
}

/// Reserves the slots of a cluster whose scrapes must each end within a second. Prometheus needs as
/// much time as a few nodes, and etcd's metrics are slow to produce.
pub fn reserve_monitored_cluster(kind: Kind, nodes: u32) {
    if kind.is_etcd() { reserve_a_core() } else { reserve(nodes as usize + 3) }
}

/// Reserves the slots of a whole core, for a test that keeps its nodes busy.
pub fn reserve_a_core() {
    reserve(NODES_PER_CORE);
}

fn lock_slots(count: usize) -> Vec<File> {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("node-slots");
    fs::create_dir_all(&directory).unwrap();
    // One test collects at a time, so that small tests cannot starve a large one.
    let queue = File::create(directory.join("queue")).unwrap();
    queue.lock().unwrap();
    let try_lock = |slot: usize| {
        let file = File::create(directory.join(slot.to_string())).unwrap();
        match file.try_lock() {
            Ok(()) => Some(file),
            Err(TryLockError::WouldBlock) => None,
            Err(TryLockError::Error(error)) => panic!("{}: {error}", directory.display()),
        }
    };
    let mut slots = Vec::new();
    loop {
        slots.extend((0..limit()).filter_map(try_lock).take(count - slots.len()));
        if slots.len() == count {
            return slots;
        }
        thread::sleep(POLL_INTERVAL);
    }
}
