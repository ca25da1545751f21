//! The search for any known bug: its core, its seeds and its [plan](crate::bug_search).

use std::ops::Range;

use crate::bug_search::{
    BugSearch, search_for_access, search_for_peer, search_for_repair, search_for_store,
};
use crate::{SimulatedCore, hosts, swarm};
use kvraft_consensus::raft::Raft;
use kvraft_core_api::Algorithm;
use kvraft_simplex::Simplex;
use kvraft_types::known_bugs::{KnownBug, RepairBug};

/// Returns the algorithm with which `bug` is searched.
pub fn algorithm_of(bug: KnownBug) -> Algorithm {
    match bug {
        KnownBug::Byzantine(_) | KnownBug::Repair(RepairBug::SimplexSnapshotRefetched) => {
            Algorithm::Bft
        }
        _ => Algorithm::Raft,
    }
}

pub fn search_for(bug: KnownBug) -> BugSearch {
    match bug {
        KnownBug::Raft(bug) => Raft::search_for(bug),
        KnownBug::Access(bug) => search_for_access(bug),
        KnownBug::Byzantine(bug) => Simplex::search_for(bug),
        KnownBug::Host(bug) => hosts::search_for(bug),
        KnownBug::Repair(bug) => search_for_repair(bug),
        KnownBug::Peer(bug) => search_for_peer(bug),
        KnownBug::Store(bug) => search_for_store(bug),
    }
}

/// Returns the first seed of a search that skips `from` seeds.
pub fn first_seed(bug: KnownBug, from: u64) -> u64 {
    match bug {
        KnownBug::Access(_) => seed_in(swarm::USER_SEEDS, from),
        KnownBug::Host(_) => seed_in(swarm::HOST_SEEDS, from),
        _ => from,
    }
}

/// Returns the seed in `seeds` that corresponds to `seed`. A seed in `seeds` stays as it is.
pub fn seed_in(seeds: Range<u64>, seed: u64) -> u64 {
    seeds.start + seed % (seeds.end - seeds.start)
}
