//! Seeded generator of requests for all of etcd's data API.
//!
//! # The problem
//! A workload that imitates one program sends only that program's requests, so a store may be wrong
//! about all others. But requests of random bytes would nearly all be refused, or find no key.
//!
//! # The rule
//! The generator uses few keys, and takes its revisions, values and leases from earlier responses.
//! So conditions hold about as often as not, and bounds fall exactly on a key's revision. It
//! follows the model's rules for clients (`src/lab/checker/store/mod.rs`). `tests.rs` compares its
//! requests with the schema, and lists what it never sends.
//!
//! It regularly deletes its keys and takes new ones. That limits the size of the store, and the
//! number of unanswered writes that the model must consider for one key.

mod keys;
mod leases;
mod queues;
mod reads;
#[cfg(test)]
mod tests;
mod transactions;
mod watches;
pub mod weights;

use std::collections::VecDeque;
use std::ops::Range;

use self::keys::{KEYS, KeySpace};
use self::leases::Leases;
use self::queues::Queues;
pub use self::watches::StreamPlan;
use self::weights::{RequestKind, Weights};
use crate::call::{Call, CallKind};
use kvraft_checker::history::message::{Header, Refusal, Response};
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_types::Random;

/// Number of requests after which the keys are replaced.
const REQUESTS_PER_DIRECTORY: u64 = 400;

/// Four values of this size take several fragments of a watch, and several messages of a stream.
const LARGEST_VALUE: u64 = 600_000;
const LARGE_VALUES: u64 = 4;

/// Size below which a value is not worth a series of its own.
const LEAST_LARGE_VALUE: u64 = 1_000;

/// Number of requests between two transactions with the most steps.
const WIDEST_INTERVAL: u64 = 150;

/// Number of watches that start exactly at each compaction.
const WATCHES_PER_COMPACTION: usize = 3;

#[derive(Clone, Debug)]
pub struct GeneratorOptions {
    pub seed: u64,
    /// Beginning of all keys. Nobody else may write such a key.
    pub prefix: String,
    pub weights: Weights,
    /// IDs that no other client uses. Empty for no leases.
    pub leases: Range<u64>,
    /// True for locks and elections, which need leases.
    pub queues: bool,
    pub range_stream: bool,
    /// Average number of requests between two compactions, which affect the keys of all clients.
    pub compaction_interval: Option<u64>,
    /// Length up to which some ordinary values are padded.
    pub padding: usize,
    /// Total size of all large values. A store keeps them until a compaction.
    pub large_bytes: u64,
    /// The store's limit on the steps of a transaction, if some transactions are to reach it.
    pub max_txn_ops: Option<usize>,
}

/// Several clients may share one generator. Its requests depend only on the seed and the responses.
#[derive(Debug)]
pub struct Generator {
    options: GeneratorOptions,
    random: Random,
    keys: KeySpace,
    leases: Leases,
    queues: Queues,
    requests: u64,
    /// Rest of a series of requests with large values.
    planned: VecDeque<Call>,
    /// Number of the request from which on the next compaction is due.
    next_compaction: u64,
    /// Revisions at which the next watches start.
    watch_starts: Vec<i64>,
}

impl Generator {
    pub fn new(options: GeneratorOptions) -> Generator {
        Generator {
            random: Random::from_seed(options.seed),
            keys: KeySpace::new(options.prefix.clone(), options.padding),
            leases: Leases::new(options.leases.clone()),
            queues: Queues::default(),
            requests: 0,
            planned: VecDeque::new(),
            next_compaction: 0,
            watch_starts: Vec::new(),
            options,
        }
    }

    /// Returns the newest revision in a response, or 0 before the first one.
    pub fn newest_revision(&self) -> i64 {
        self.keys.newest
    }

    /// Takes a response to any client. Of foreign keys and leases, only the revision counts.
    pub fn learn(&mut self, header: Header, response: &Response) {
        self.keys.learn(header.rev, response);
        self.leases.learn(response);
        self.queues.learn(&self.options.prefix, response);
        if matches!(response, Response::Refused { reason: Some(Refusal::UnknownMethod), .. }) {
            self.options.range_stream = false;
        }
    }

    pub fn next_call(&mut self) -> Call {
        self.requests += 1;
        if self.requests.is_multiple_of(REQUESTS_PER_DIRECTORY) {
            return delete_call(self.keys.replace_directory());
        }
        if let Some(call) = self.compaction().or_else(|| self.widest()) {
            return call;
        }
        loop {
            if let Some(call) = self.try_call() {
                return call;
            }
        }
    }

    /// Returns the next encoded request of a stream of watches. Its first one creates a watch.
    pub fn next_watch_request(&mut self, stream: &mut StreamPlan) -> Vec<u8> {
        stream.next(&mut self.random, &self.keys, &mut self.watch_starts)
    }

    /// Returns `None` if the kind of request that it has drawn is not possible now.
    fn try_call(&mut self) -> Option<Call> {
        let Generator { options, random, keys, leases, queues, .. } = self;
        let lease = leases.for_put(random);
        let key = random.below(KEYS as u64) as usize;
        Some(match weights::draw(options.weights, random) {
            RequestKind::Read => reads::call(reads::draw(random, keys), false),
            RequestKind::List => {
                reads::call(reads::in_key_order(random, keys), options.range_stream)
            }
            RequestKind::Put => put_call(keys.put(random, key, lease)),
            RequestKind::PutOnAbsentKey => put_call(keys.put_on_absent_key(random)),
            RequestKind::Delete => {
                let end = KEYS.min(key + 1 + random.below(4) as usize);
                delete_call(keys.delete(random, key..end))
            }
            RequestKind::GuardedWrite => txn_call(transactions::guarded(random, keys, key, lease)),
            RequestKind::PartialPut => {
                txn_call(transactions::partial_put(random, keys, key, lease)?)
            }
            RequestKind::Transaction => txn_call(transactions::any(random, keys, lease)),
            RequestKind::Lease => leases.call(random)?,
            RequestKind::Grant => leases.grant(random)?,
            RequestKind::Lock => {
                let holder = leases.any(random)?;
                txn_call(transactions::lock(random, keys, holder))
            }
            RequestKind::LockService | RequestKind::Election if !options.queues => return None,
            RequestKind::LockService => queues.lock_call(random, keys, leases)?,
            RequestKind::Election => queues.election_call(random, keys, leases)?,
            RequestKind::Large => self.next_large()?,
        })
    }

    /// A store must keep a deletion at the compacted revision for watches, although no read needs
    /// it (etcd-io/etcd#18089). So compactions aim at deletions, and watches start there.
    fn compaction(&mut self) -> Option<Call> {
        let is_due = self.requests >= self.next_compaction;
        let interval = self.options.compaction_interval.filter(|_| is_due)?;
        let deletion = self.keys.newest_deletion.take()?;
        let is_aimed = self.next_compaction == 0 || self.random.chance(0.7);
        let revision = if is_aimed { deletion } else { self.keys.any_revision(&mut self.random) };
        self.next_compaction = self.requests + self.random.below(2 * interval);
        self.watch_starts = vec![revision; WATCHES_PER_COMPACTION];
        let request = pb::CompactionRequest { revision, physical: is_aimed };
        Some(Call::new("/etcdserverpb.KV/Compact", CallKind::Unary, request))
    }

    /// Puts as many keys as a transaction may, or one more. The next request deletes them.
    fn widest(&mut self) -> Option<Call> {
        let limit = self.options.max_txn_ops?;
        let directory = format!("{}w", self.options.prefix);
        match self.requests % WIDEST_INTERVAL {
            phase if phase == WIDEST_INTERVAL / 2 => {
                let count = limit + pick(&mut self.random, &[0, 0, 0, 1]);
                Some(txn_call(transactions::puts(&mut self.keys, &directory, count)))
            }
            phase if phase == WIDEST_INTERVAL / 2 + 1 => {
                let [key, range_end] = ['/', '0'].map(|last| format!("{directory}{last}").into());
                Some(delete_call(pb::DeleteRangeRequest { key, range_end, prev_kv: false }))
            }
            _ => None,
        }
    }

    /// Puts large values, lists them and deletes them. They have keys of their own, because every
    /// read of the others would have to carry them.
    fn next_large(&mut self) -> Option<Call> {
        let largest = LARGEST_VALUE.min(self.options.large_bytes / LARGE_VALUES / 2);
        if self.planned.is_empty() && largest >= LEAST_LARGE_VALUE {
            let bytes = largest >> pick(&mut self.random, &[0, 0, 2, 5]);
            self.options.large_bytes -= LARGE_VALUES * bytes;
            let directory = format!("{}large/{}", self.options.prefix, self.requests);
            for number in 0..LARGE_VALUES {
                let key = format!("{directory}/{number}").into();
                let value = self.keys.value_of_length(bytes as usize);
                self.planned.push_back(put_call(pb::PutRequest {
                    key,
                    value,
                    ..Default::default()
                }));
            }
            let [key, range_end] = ['/', '0'].map(|last| format!("{directory}{last}").into());
            let list = pb::RangeRequest { key, range_end, ..Default::default() };
            self.planned.push_back(reads::call(list.clone(), self.options.range_stream));
            let pb::RangeRequest { key, range_end, .. } = list;
            self.planned.push_back(delete_call(pb::DeleteRangeRequest {
                key,
                range_end,
                prev_kv: true,
            }));
        }
        self.planned.pop_front()
    }
}

fn put_call(request: pb::PutRequest) -> Call {
    Call::new("/etcdserverpb.KV/Put", CallKind::Unary, request)
}

fn delete_call(request: pb::DeleteRangeRequest) -> Call {
    Call::new("/etcdserverpb.KV/DeleteRange", CallKind::Unary, request)
}

fn txn_call(request: pb::TxnRequest) -> Call {
    Call::new("/etcdserverpb.KV/Txn", CallKind::Unary, request)
}

fn pick<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize]
}
