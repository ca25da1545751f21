//! Fuzz targets: a function for each decoder of bytes from outside, and one for the core's only
//! entry point. Each takes any bytes, and must not panic.
//!
//! [`Target::run`] takes the bytes. Those that cannot be decoded must be refused. All others must
//! be encoded and decoded again to the same value. [`Target::samples`] returns well-formed inputs
//! to begin with: without them, a fuzzer spends days on the structure of a Cap'n Proto message.
//!
//! This file is shared: `tests/deterministic/fuzz` runs every target for a short time with fixed
//! inputs, and `fuzz/` passes the same functions to libFuzzer.

pub mod client;
pub mod configuration;
pub mod etcd_snapshot;
pub mod kv;
pub mod lesson;
pub mod peer;
pub mod record;
pub mod script;
pub mod snapshot;
pub mod state;
pub mod step;
pub mod storage;

/// Function that takes any bytes, and well-formed inputs for it.
#[derive(Clone, Copy)]
pub struct Target {
    pub name: &'static str,
    pub run: fn(&[u8]),
    pub samples: fn() -> Vec<Vec<u8>>,
}

/// All targets.
pub const ALL: &[Target] = &[
    Target { name: "peer_batch", run: peer::run, samples: peer::samples },
    Target { name: "client_request", run: client::run, samples: client::samples },
    Target { name: "configuration", run: configuration::run, samples: configuration::samples },
    Target { name: "kv_values", run: kv::run, samples: kv::samples },
    Target { name: "kv_apply", run: state::run_apply, samples: state::apply_samples },
    Target { name: "kv_restore", run: state::run_restore, samples: state::restore_samples },
    Target { name: "log_open", run: storage::run, samples: storage::samples },
    Target { name: "snapshot_file", run: snapshot::run, samples: snapshot::samples },
    Target { name: "etcd_snapshot", run: etcd_snapshot::run, samples: etcd_snapshot::samples },
    Target { name: "record", run: record::run, samples: record::samples },
    Target { name: "raft_step", run: step::run, samples: step::samples },
    Target { name: "lesson", run: lesson::run, samples: lesson::samples },
];
