//! Generation of random requests.

use std::collections::VecDeque;

use bytes::Bytes;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use kvraft_schema::pb::etcdserverpb::range_request::{SortOrder, SortTarget};
use kvraft_schema::pb::etcdserverpb::watch_create_request::FilterType;
use kvraft_schema::pb::etcdserverpb::{RequestOp, request_op};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::answer::Answer;
use super::request::Request;
use super::watch::PastWatch;

/// Few keys, so that requests concern the same ones.
const KEYS: [&str; 14] =
    ["a", "aa", "ab", "b", "ba", "c", "c/1", "c/2", "c/3", "d", "e", "f", "\0", "\u{ff}\0"];

/// Lengths around those at which the store changes the layout of a key or of a value.
const KEY_BYTES: [usize; 5] = [34, 37, 38, 39, 300];
const VALUE_BYTES: [usize; 5] = [1, 511, 512, 513, 3000];

/// Number of watches that start together.
const WATCHES: usize = 6;

/// A bulk write has more keys than kvraft deletes in one step.
const BULK_TRANSACTIONS: usize = 12;
const BULK_PUTS: usize = 125;

/// Number of different lease ids.
const LEASES: i64 = 6;

/// Generator that depends on a seed and on earlier answers.
pub struct Generator {
    random: StdRng,
    /// Current revision of the store.
    revision: i64,
    /// Revision of the last compaction.
    compacted: i64,
    /// True if puts may keep the current value or lease. etcd crashes if such a put follows the
    /// deletion of its key in the same transaction. So a transaction has either these puts or
    /// deletes without an end.
    puts_may_ignore: bool,
    /// True if the requests avoid what etcd 3.7 has changed. It omits leases from a list without
    /// values, and in a transaction it reports a missing lease before a missing key.
    is_for_3_7: bool,
    /// Revisions that may have deleted a key and put it again. etcd loses that key in a compaction
    /// there (etcd-io/etcd#22376).
    rewrites: Vec<i64>,
    /// Number of requests that succeeded.
    granted: usize,
    /// Number of requests that were refused.
    refused: usize,
    /// Requests that must follow each other.
    planned: VecDeque<Request>,
    /// Watches that start after the planned puts, which give each of them its last event.
    watches: Vec<PastWatch>,
}

impl Generator {
    pub fn new(seed: u64, is_for_3_7: bool) -> Generator {
        let random = StdRng::seed_from_u64(seed);
        Generator {
            random,
            revision: 1,
            compacted: 0,
            puts_may_ignore: true,
            is_for_3_7,
            rewrites: Vec::new(),
            granted: 0,
            refused: 0,
            planned: VecDeque::new(),
            watches: Vec::new(),
        }
    }

    pub fn one_of(&mut self, count: usize) -> usize {
        self.random.random_range(0..count)
    }

    fn chance(&mut self, percent: u32) -> bool {
        self.random.random_range(0..100) < percent
    }

    fn pick<T: Copy>(&mut self, list: &[T]) -> T {
        list[self.one_of(list.len())]
    }

    /// Updates the state from an answer.
    pub fn learn(&mut self, request: &Request, answer: &Answer) {
        match answer.is_ok() {
            true => self.granted += 1,
            false => self.refused += 1,
        }
        self.revision = answer.revision().unwrap_or(0).max(self.revision);
        if matches!(request, Request::Txn(it) if deletes_to_the_end(it)) {
            self.rewrites.push(self.revision);
        }
        if let (Request::Compact(request), true) = (request, answer.is_ok()) {
            self.compacted = request.revision;
        }
    }

    /// Checks that enough requests succeeded, and enough were refused, for the comparison to mean
    /// something.
    pub fn assert_coverage(&self, requests: usize) {
        assert_eq!(self.granted + self.refused, requests);
        let (granted, refused) = (self.granted * 100 / requests, self.refused * 100 / requests);
        assert!(granted > 70 && refused > 2, "{granted} % granted, {refused} % refused");
        assert!(self.revision as usize > requests / 3 && self.compacted > 0);
    }

    pub fn next(&mut self) -> Request {
        if self.planned.is_empty() && self.watches.is_empty() {
            // A fixed schedule gives even a short run both.
            match (self.granted + self.refused) % 1000 {
                450 => self.plan_bulk(),
                number if number % 200 == 99 => self.plan_watches(),
                _ => return self.single(),
            }
        }
        let planned = self.planned.pop_front();
        planned.unwrap_or_else(|| Request::Watches(std::mem::take(&mut self.watches)))
    }

    /// Plans watches from past revisions, and a put into the range of each.
    fn plan_watches(&mut self) {
        let mut creates = Vec::new();
        while creates.len() < WATCHES {
            let create = self.watch();
            // A watch needs a key whose put ends it.
            if !create.key.is_empty() && covers(&create, &create.key) {
                let put = pb::PutRequest { key: create.key.clone(), ..Default::default() };
                self.planned.push_back(Request::Put(put));
                creates.push(create);
            }
        }
        for create in &creates {
            let last = creates.iter().rposition(|other| covers(create, &other.key)).unwrap();
            let until = self.revision + 1 + last as i64;
            self.watches.push(PastWatch { create: create.clone(), until });
        }
    }

    fn watch(&mut self) -> pb::WatchCreateRequest {
        let key = self.key();
        let start_revision = match self.one_of(8) {
            0 if self.compacted > 1 => self.compacted - 1,
            1 => self.compacted.max(1),
            _ => self.random.random_range(self.compacted + 1..=self.revision + 1),
        };
        let filters = self.chance(20).then_some(FilterType::Nodelete.into());
        pb::WatchCreateRequest {
            range_end: self.end(&key),
            key,
            start_revision,
            prev_kv: self.chance(50),
            filters: filters.into_iter().collect(),
            ..Default::default()
        }
    }

    /// Plans to write many keys, to read a part of them, and to delete them at once.
    fn plan_bulk(&mut self) {
        let lease = LEASES + 1;
        self.planned.push_back(Request::LeaseGrant(pb::LeaseGrantRequest { id: lease, ttl: 9000 }));
        for transaction in 0..BULK_TRANSACTIONS {
            let put = |number| {
                let key = format!("c/bulk/{number:03}/{transaction}").into();
                let put = pb::PutRequest { key, value: self.value(), lease, ..Default::default() };
                RequestOp { request: Some(request_op::Request::RequestPut(put)) }
            };
            let success = (0..BULK_PUTS).map(put).collect();
            self.planned.push_back(Request::Txn(pb::TxnRequest { success, ..Default::default() }));
        }
        let key = Bytes::from("c/bulk/001");
        let range_end = Bytes::from("c/bulk/120");
        let range =
            pb::RangeRequest { key: key.clone(), range_end: range_end.clone(), ..self.range() };
        self.planned.push_back(Request::Range(pb::RangeRequest { revision: 0, ..range }));
        if self.chance(50) {
            let delete = pb::DeleteRangeRequest { key, range_end, prev_kv: self.chance(50) };
            self.planned.extend([Request::DeleteRange(delete), Request::all_keys()]);
        }
        let revoke = Request::LeaseRevoke(pb::LeaseRevokeRequest { id: lease });
        self.planned.extend([revoke, Request::all_keys()]);
    }

    fn single(&mut self) -> Request {
        match self.one_of(100) {
            0..28 => Request::Put(self.put()),
            28..48 => Request::Range(self.range()),
            48..54 => Request::Range(self.sorted_range()),
            54..62 => Request::DeleteRange(self.delete()),
            62..82 => {
                self.puts_may_ignore = self.chance(50);
                let transaction = self.transaction(2);
                self.puts_may_ignore = true;
                Request::Txn(transaction)
            }
            82..84 => Request::Compact(self.compaction()),
            84..89 => Request::LeaseGrant(self.grant()),
            89..92 => Request::LeaseRevoke(pb::LeaseRevokeRequest { id: self.lease() }),
            92..95 => Request::KeepAlive(pb::LeaseKeepAliveRequest { id: self.lease() }),
            95..98 => Request::TimeToLive(pb::LeaseTimeToLiveRequest {
                id: self.lease(),
                keys: self.chance(70),
            }),
            _ => Request::Leases,
        }
    }

    fn key(&mut self) -> Bytes {
        match self.one_of(100) {
            0 => Bytes::new(),
            1..12 => {
                let mut key = vec![b'c'; self.pick(&KEY_BYTES) - 1];
                key.push(self.pick(b"\0c"));
                key.into()
            }
            _ => self.pick(&KEYS).into(),
        }
    }

    fn value(&mut self) -> Bytes {
        if self.chance(5) {
            return Bytes::new();
        }
        if self.chance(5) {
            return vec![self.random.random(); self.pick(&VALUE_BYTES)].into();
        }
        Bytes::from(format!("v{:08x}", self.random.random::<u32>()))
    }

    fn end(&mut self, key: &Bytes) -> Bytes {
        match self.one_of(10) {
            0..4 => Bytes::new(),
            4..7 => {
                let mut end = key.to_vec();
                if let Some(last) = end.last_mut() {
                    *last = last.saturating_add(1);
                }
                end.into()
            }
            7 => Bytes::from_static(b"\0"),
            _ => self.key(),
        }
    }

    /// Returns a revision to read at: mostly the current one, otherwise one near the limits of what
    /// is kept.
    fn read_revision(&mut self) -> i64 {
        match self.one_of(20) {
            0..12 => 0,
            12 => self.revision + 1,
            // In a transaction, etcd can call a negative revision compacted.
            13 => (self.compacted - 1).max(0),
            14 => self.compacted,
            15 => self.revision,
            _ => self.random.random_range(self.compacted..=self.revision),
        }
    }

    /// Returns a lower or upper bound for revisions, mostly none.
    fn bound(&mut self) -> i64 {
        if self.chance(85) { 0 } else { self.random.random_range(0..=self.revision + 1) }
    }

    fn lease(&mut self) -> i64 {
        let id = self.random.random_range(1..=LEASES);
        if self.chance(5) { -id } else { id }
    }

    fn put(&mut self) -> pb::PutRequest {
        let ignore_value = self.puts_may_ignore && self.chance(7);
        let ignore_lease = self.puts_may_ignore && self.chance(7);
        let with_value = !ignore_value || self.chance(3);
        let may_lease = !self.is_for_3_7 || !ignore_value;
        let with_lease = may_lease && self.chance(15) && (!ignore_lease || self.chance(5));
        pb::PutRequest {
            key: self.key(),
            value: if with_value { self.value() } else { Bytes::new() },
            lease: if with_lease { self.lease() } else { 0 },
            prev_kv: self.chance(40),
            ignore_value,
            ignore_lease,
        }
    }

    fn range(&mut self) -> pb::RangeRequest {
        let key = self.key();
        let range_end = self.end(&key);
        let orders = [SortOrder::None, SortOrder::Ascend, SortOrder::Descend];
        // Other targets are often equal for several keys, which may then come in any order.
        let targets = [SortTarget::Key, SortTarget::Mod];
        let (sort_order, sort_target) = (self.pick(&orders), self.pick(&targets));
        // Keys that one transaction changed may come in any order, so a limit could keep different
        // ones.
        let may_tie = sort_target != SortTarget::Key;
        pb::RangeRequest {
            range_end,
            limit: if !may_tie && self.chance(30) { self.random.random_range(-1..5) } else { 0 },
            revision: self.read_revision(),
            sort_order: sort_order.into(),
            sort_target: sort_target.into(),
            // A serializable read on another node could miss the last write.
            serializable: false,
            keys_only: !self.is_for_3_7 && self.chance(10),
            count_only: self.chance(10),
            min_mod_revision: self.bound(),
            max_mod_revision: self.bound(),
            min_create_revision: self.bound(),
            max_create_revision: self.bound(),
            key,
        }
    }

    /// Returns a range with a sort target that ranges in transactions do not use.
    fn sorted_range(&mut self) -> pb::RangeRequest {
        let target = self.pick(&[SortTarget::Version, SortTarget::Create, SortTarget::Value]);
        // Only whole answers with their values show which keys are tied.
        pb::RangeRequest { sort_target: target.into(), limit: 0, keys_only: false, ..self.range() }
    }

    fn delete(&mut self) -> pb::DeleteRangeRequest {
        let key = self.key();
        pb::DeleteRangeRequest { range_end: self.end(&key), key, prev_kv: self.chance(50) }
    }

    fn compaction(&mut self) -> pb::CompactionRequest {
        let revision = match self.one_of(10) {
            0 => self.compacted,
            1 => self.revision + 1,
            2 => self.revision,
            _ => self.random.random_range(self.compacted..=self.revision),
        };
        let revision = if self.rewrites.contains(&revision) { self.compacted } else { revision };
        pb::CompactionRequest { revision, physical: self.chance(30) }
    }

    fn grant(&mut self) -> pb::LeaseGrantRequest {
        // Long enough that no lease ends during the test.
        let ttl = if self.chance(3) { 9_000_000_001 } else { self.random.random_range(5000..9000) };
        pb::LeaseGrantRequest { id: self.lease(), ttl }
    }

    fn transaction(&mut self, depth: u32) -> pb::TxnRequest {
        let compare = (0..self.one_of(4)).map(|_| self.compare()).collect();
        let (success, failure) = (self.operations(depth), self.operations(depth));
        pb::TxnRequest { compare, success, failure }
    }

    fn operations(&mut self, depth: u32) -> Vec<RequestOp> {
        let most = if self.chance(1) { 140 } else { 5 };
        (0..self.one_of(most)).map(|_| self.operation(depth)).collect()
    }

    fn operation(&mut self, depth: u32) -> RequestOp {
        use request_op::Request as Op;
        let request = match self.one_of(20) {
            0..8 => Op::RequestPut(self.put()),
            8..15 => Op::RequestRange(self.range()),
            15..18 => {
                let mut delete = self.delete();
                if self.puts_may_ignore && delete.range_end[..] == [0] {
                    delete.range_end.clear();
                }
                Op::RequestDeleteRange(delete)
            }
            _ if depth > 0 => Op::RequestTxn(self.transaction(depth - 1)),
            _ => Op::RequestRange(self.range()),
        };
        RequestOp { request: Some(request) }
    }

    fn compare(&mut self) -> pb::Compare {
        let results = [
            CompareResult::Equal,
            CompareResult::Greater,
            CompareResult::Less,
            CompareResult::NotEqual,
        ];
        let number = self.random.random_range(0..=self.revision);
        let targets = [
            (CompareTarget::Version, TargetUnion::Version(self.random.random_range(0..4))),
            (CompareTarget::Create, TargetUnion::CreateRevision(number)),
            (CompareTarget::Mod, TargetUnion::ModRevision(number)),
            (CompareTarget::Value, TargetUnion::Value(self.value())),
            (CompareTarget::Lease, TargetUnion::Lease(self.lease())),
        ];
        let which = self.one_of(targets.len());
        let (target, union) = targets.into_iter().nth(which).unwrap();
        let key = self.key();
        let is_range = self.chance(25);
        pb::Compare {
            result: self.pick(&results).into(),
            target: target.into(),
            target_union: if self.chance(3) { None } else { Some(union) },
            range_end: if is_range { self.end(&key) } else { Bytes::new() },
            key,
        }
    }
}

fn deletes_to_the_end(transaction: &pb::TxnRequest) -> bool {
    transaction.success.iter().chain(&transaction.failure).any(|it| match &it.request {
        Some(request_op::Request::RequestDeleteRange(delete)) => delete.range_end[..] == [0],
        Some(request_op::Request::RequestTxn(nested)) => deletes_to_the_end(nested),
        _ => false,
    })
}

/// True if `key` is in the range of a watch.
fn covers(watch: &pb::WatchCreateRequest, key: &Bytes) -> bool {
    match &watch.range_end[..] {
        [] => *key == watch.key,
        [0] => *key >= watch.key,
        _ => (&watch.key..&watch.range_end).contains(&key),
    }
}
