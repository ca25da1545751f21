//! Parts of the library of 030d7f8 that 808c060 lacks, so that its generated test omits them.

#![allow(deprecated)]

use bytes::Bytes;
use imbl::OrdSet;
use kvraft::consensus::{Consensus, Entry};
use kvraft::kv::store::Lease;
use kvraft::replica::Replica;
use kvraft::replica::install::Installing;
use kvraft::storage::Disk;

const _: fn(&mut Installing, Vec<Entry>) = Installing::keep;

fn _every_replica_is_unpin<C: Consensus, D: Disk>(replica: Replica<C, D>) -> impl Unpin {
    replica
}

#[test]
fn the_keys_of_a_lease_are_compared_collected_and_consumed_like_a_set() {
    let lease = Lease { granted: 5, remaining: 0, keys: ["b", "a"].into_iter().collect() };
    let mut other = lease.clone();
    assert_eq!(lease.keys, other.keys);
    other.keys.extend(["c"]);
    assert_ne!(lease.keys, other.keys);
    let set: OrdSet<Bytes> = ["a", "b"].into_iter().collect();
    assert!(lease.keys == set && other.keys != set);
    let owned: Vec<Bytes> = lease.keys.into_iter().collect();
    assert_eq!(owned, ["a", "b"]);
}
