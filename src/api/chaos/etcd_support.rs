//! Faults that a real etcd can take.
//!
//! Its links are TCP streams, which cannot lose, repeat or reorder bytes. Of its disk, only the
//! syncs can be intercepted without root, and its clock not at all.

use crate::FaultSpec;
use crate::labels::kinds_of;

/// Supported [kinds](crate::Fault::kinds) of link and node faults.
const KINDS: &str = "partition, isolate, one-way, rings, bridge, cut, stall, rate, delay, pause, \
                     kill, terminate, crash-loop, slow-cpu, memory, disk-slow, disk-sync-error";

/// Fails with a message that names the unsupported kind of a fault.
pub fn check(fault: &FaultSpec) -> Result<(), String> {
    match kinds_of(fault).into_iter().find(|kind| KINDS.split(", ").all(|it| it != *kind)) {
        None => Ok(()),
        Some(kind) => Err(format!(
            "the engine etcd does not support the fault `{kind}`; it supports {KINDS} and all \
             faults of clients"
        )),
    }
}
