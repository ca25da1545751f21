//! Simulated node: a replica, its disk and clock, and its state as seen from outside.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use super::SimulatedCore;
use super::addresses::KnownAddresses;
use super::schedule::{CrashLoss, RunSettings};
use super::script::{Script, ScriptEvent};
use kvraft_chaos::SkewedClock;
use kvraft_config::quota::Quota;
use kvraft_core_api::{Config, Configuration, CoreHardState, Lease, TermAndVote, ToBytes};
use kvraft_kv::StateMachineOptions;
use kvraft_kv::version::{AUTH_VERSION, FIRST_VERSION, LATEST_VERSION};
use kvraft_replica::{Event, OpenReport, Options, Output, Replica};
use kvraft_storage::inspect::{Inspection, inspect};
use kvraft_storage::{Crash, Identity, LogError, LogOptions, MemoryDisk, Recovered, SegmentLog};
use kvraft_types::known_bugs::PeerBug;
use kvraft_types::limits::Limits;
use kvraft_types::{ClusterId, Instant, LogIndex, NodeId, Random, RequestId, Term};

/// Arbitrary cluster id.
pub const CLUSTER: ClusterId = ClusterId(7);

type OpenedLog = Result<(SegmentLog<MemoryDisk>, Recovered, bool), LogError>;

/// Snapshot that a fault has damaged.
pub(crate) struct DamagedSnapshot {
    pub index: LogIndex,
    pub file: String,
    /// Content before the damage.
    pub bytes: Vec<u8>,
}

/// Node of the simulated cluster.
pub struct Node<C: SimulatedCore> {
    pub id: NodeId,
    pub disk: MemoryDisk,
    /// `None` while the node is down.
    pub replica: Option<Replica<C, MemoryDisk>>,
    pub clock: SkewedClock,
    /// True once the node has a log. A spare node gets one before it joins.
    pub born: bool,
    /// True if the disk lost durable data. Peers must repair the node, or it never takes part
    /// again.
    pub damaged: bool,
    /// True from the loss of an unknown part of its log until the node has recovered.
    pub(crate) has_lost_end: bool,
    /// Latest time at which the node ran a core that counts towards a quorum.
    pub(crate) counted_at: Instant,
    /// True while the node fetches the missing part of its damaged log from its peers.
    pub repairing: bool,
    /// True if the node never starts again: it was removed, or its disk is lost.
    pub retired: bool,
    /// True if the node was removed from the membership. Its id is never reused.
    pub removed: bool,
    /// Newest state machine version that the node's program supports.
    pub supports: u16,
    /// Counter of starts and crashes. An event scheduled for an earlier value is discarded.
    pub life: u64,
    /// Number of faults that keep the node down; `paused` counts those that pause it.
    pub held_down: u32,
    pub paused: u32,
    /// Events that arrived during a pause.
    pub inbox: VecDeque<Event<C::Message>>,
    /// Time of the next wake-up, by the simulation's clock.
    pub wake: Option<Instant>,
    /// True while the disk performs an operation.
    pub disk_busy: bool,
    /// Range of the disk's latency.
    pub latency: Range<Duration>,
    /// Requests received and not yet answered.
    pub asked: BTreeSet<RequestId>,
    /// True if the node believes that it leads.
    pub leads: bool,
    /// Time at which another node began to lead a newer term, if this one still believes that it
    /// leads.
    pub superseded: Option<Instant>,
    /// Longest response timeout that the node has had since then.
    pub(crate) response_timeout: Duration,
    /// Last entry that was committed when the node started.
    pub(crate) committed_at_start: LogIndex,
    /// Latest snapshot that a fault has damaged. It may have been replaced since.
    pub(crate) damaged_snapshot: Option<DamagedSnapshot>,
    /// Outdated snapshot that the node rejected last, and the number of its rejections.
    pub(crate) rejected: (LogIndex, u32),
    /// Recent times at which the running process rejected a snapshot that it had asked for.
    pub(crate) refetches: Vec<Instant>,
    pub(crate) addresses: KnownAddresses,
    pub(crate) limits: Limits,
    random: Random,
}

impl<C: SimulatedCore> Node<C> {
    /// Creates a node that is down and has no log.
    pub fn new(id: NodeId, seed: u64, setting: &RunSettings) -> Node<C> {
        let disk = MemoryDisk::new();
        disk.set_stepped(true);
        disk.set_ignore_syncs(setting.lying_disks);
        let random = Random::from_seed(seed ^ id.0.wrapping_mul(0xd6e8_feb8_6659_fd93));
        Node {
            id,
            disk,
            replica: None,
            clock: SkewedClock::new(Instant::default(), Instant::default()),
            life: 0,
            held_down: 0,
            paused: 0,
            inbox: VecDeque::new(),
            wake: None,
            disk_busy: false,
            latency: setting.disk.clone(),
            asked: BTreeSet::new(),
            leads: false,
            superseded: None,
            response_timeout: Duration::ZERO,
            committed_at_start: LogIndex(0),
            damaged_snapshot: None,
            rejected: (LogIndex(0), 0),
            refetches: Vec::new(),
            addresses: KnownAddresses::default(),
            limits: Limits::DEFAULT,
            random,
            born: false,
            damaged: false,
            has_lost_end: false,
            counted_at: Instant::default(),
            repairing: false,
            retired: false,
            removed: false,
            supports: if setting.old_programs { FIRST_VERSION } else { LATEST_VERSION },
        }
    }

    /// Creates the node's log: with the configuration and the commands of `initial` for a founding
    /// member, empty for a node that will join.
    pub fn create_log(
        &mut self,
        initial: Option<(&Configuration, &[Bytes])>,
    ) -> Result<(), LogError> {
        // A joining node runs the newest program, because the cluster may already rely on it.
        if initial.is_none() {
            self.supports = LATEST_VERSION;
        }
        let identity = self.identity();
        match initial {
            Some((members, commands)) => {
                SegmentLog::create(&mut self.disk, identity, members, commands)?
            }
            None => SegmentLog::create_empty(&mut self.disk, identity)?,
        }
        self.born = true;
        Ok(())
    }

    /// Starts the replica from its disk, with a new clock.
    pub(crate) fn open(
        &mut self,
        now: Instant,
        setting: &RunSettings,
        script: Option<&Script<C>>,
    ) -> Result<OpenReport, LogError> {
        let origin = Instant(Duration::from_millis(self.random.below(1_000_000)));
        self.clock = SkewedClock::new(now, origin);
        let mut config = Config::new(self.id, self.random.bits());
        config.election_timeout = setting.server.election_timeout.clone();
        config.heartbeat_interval = setting.server.heartbeat;
        config.cache_bytes = setting.cache_bytes;
        config.max_message_bytes = setting.max_message_bytes;
        config.max_in_flight_messages = setting.max_in_flight;
        config.snapshot_chunk_bytes = setting.snapshot_chunk_bytes;
        config.keep_entries = setting.keep_entries;
        config.lease = setting.lease.then_some(Lease { clock_error: Duration::from_millis(5) });
        let mut options = Options {
            log: LogOptions {
                segment_bytes: setting.segment_bytes,
                zero_ahead_bytes: 1 << 10,
                index_spacing_bytes: 1 << 10,
                ..LogOptions::default()
            },
            max_requests: self.limits.requests,
            apply_bytes: self.limits.apply_bytes,
            log_reserve: 1 << 10,
            snapshot_log_bytes: setting.snapshot_log_bytes,
            hash_every: setting.hash_every,
            retention: setting.server.history,
            quota: setting.server.quota_bytes.map_or_else(Quota::default, Quota::Bytes),
            keep_log_bytes: setting.server.keep_bytes,
            machine: StateMachineOptions {
                supports: self.supports,
                fixed_version: setting.founding_version.max(AUTH_VERSION),
                ..StateMachineOptions::default()
            },
            ..Options::new(CLUSTER, config)
        }
        .with_bugs(setting.bugs);
        if let Some(script) = script {
            script.override_options(&mut options);
        }
        let (mut replica, report) = Replica::open(origin, options, self.disk.handle())?;
        let is_fixed = self.is_old()
            || setting.server.fixed_timeouts
            || setting.bugs.is(PeerBug::FixedTimeouts);
        if !is_fixed && script.is_none_or(|script| script.adapt_timeouts) {
            replica.adapt_timeouts();
        }
        replica.set_limits(self.limits);
        replica.observe();
        self.repairing = replica.is_repairing();
        self.replica = Some(replica);
        self.life += 1;
        self.wake = None;
        self.disk_busy = false;
        Ok(report)
    }

    /// Crashes the node and discards what its disk loses. Returns the requests that will never be
    /// answered.
    pub fn crash(&mut self, loss: CrashLoss) -> BTreeSet<RequestId> {
        self.replica = None;
        self.repairing = false;
        self.refetches.clear();
        self.life += 1;
        self.wake = None;
        self.disk_busy = false;
        self.leads = false;
        self.superseded = None;
        self.inbox.clear();
        let crash = match loss {
            CrashLoss::Nothing => Crash::LoseNothing,
            CrashLoss::Unsynced => Crash::LoseUnsynced,
            CrashLoss::Some => Crash::KeepSome(self.random.bits()),
        };
        if loss != CrashLoss::Nothing {
            // The crash interrupts the disk's queued operations, usually between a write and its
            // sync.
            self.disk.power_off_after([0, 1, 1, 1, 2, 3][self.random.below(6) as usize]);
            while self.disk.step() {}
        }
        self.disk.crash(crash);
        std::mem::take(&mut self.asked)
    }

    /// Replaces the disk with an empty one.
    pub fn wipe(&mut self) {
        self.disk = MemoryDisk::new();
        self.disk.set_stepped(true);
    }

    /// Flips one bit in the durable part of the log, at a position given by `share`. Returns false
    /// if there is nothing to flip, or if the log would not detect the damage.
    pub fn flip_bit(&mut self, share: f64) -> bool {
        self.flip_bit_if(share, |found| !matches!(found, Ok((_, _, false))))
    }

    /// Like [`Node::flip_bit`], but only if the node can repair the damage. Without peers, it can
    /// repair no entry.
    pub(crate) fn flip_repairable_bit(&mut self, share: f64, has_peers: bool) -> bool {
        self.flip_bit_if(share, |found| {
            let Ok((log, recovered, true)) = found else { return false };
            let knows_peers =
                recovered.snapshot.index > LogIndex(0) || !recovered.configurations.is_empty();
            has_peers && knows_peers || log.damaged().is_empty()
        })
    }

    /// Flips a bit if `accepts` returns true for what a start would then find.
    fn flip_bit_if(&mut self, share: f64, accepts: impl Fn(OpenedLog) -> bool) -> bool {
        let files = self.disk.files();
        let logs: Vec<_> = files.iter().filter(|(name, _)| name.ends_with(".seg")).collect();
        let index = (share * 997.0) as usize % logs.len().max(1);
        let Some((name, bytes)) = logs.get(index) else { return false };
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
        let (offset, bit) = ((share * used as f64) as u64, (share * 8.0) as u32);
        // Damage in the last group of writes looks like a torn write. This is a documented limit,
        // so the flip is first tried on a copy.
        let copy = self.healthy_copy();
        copy.flip_bit(name, offset, bit);
        let found = SegmentLog::open_damaged(copy, self.identity(), LogOptions::default());
        accepts(found) && self.disk.flip_bit(name, offset, bit)
    }

    /// Inspects the durable data. Returns `None` if there is no log.
    pub(crate) fn inspect(&self) -> Option<Inspection> {
        let copy = self.healthy_copy();
        copy.crash(Crash::LoseUnsynced);
        inspect(copy, &mut |_| {}).ok()
    }

    pub(crate) fn identity(&self) -> Identity {
        Identity { cluster: CLUSTER, node: self.id }
    }

    /// Returns a copy of the disk without the faults that would prevent reading it.
    pub(crate) fn healthy_copy(&self) -> MemoryDisk {
        let copy = self.disk.fork();
        copy.set_stepped(false);
        copy.set_fail_syncs(false);
        copy.set_capacity(None);
        copy
    }

    /// Returns the stored vote, and the term of each stored entry and of the one before the first.
    pub(crate) fn stored_terms(&self) -> Result<(TermAndVote, BTreeMap<LogIndex, Term>), LogError> {
        let (_, log) =
            SegmentLog::open(self.healthy_copy(), self.identity(), LogOptions::default())?;
        let runs: BTreeMap<_, _> = [log.log_start].into_iter().chain(log.term_runs).collect();
        let indexes = (log.log_start.0.0..=log.last_index.0).map(LogIndex);
        let terms = indexes.filter_map(|at| Some((at, *runs.range(..=at).next_back()?.1)));
        let hard_state = C::HardState::from_bytes(&log.hard_state).unwrap_or_default();
        Ok((hard_state.term_and_vote(), terms.collect()))
    }

    /// Returns the consensus core, if the node takes part in the cluster.
    pub fn core(&self) -> Option<&C> {
        self.replica.as_ref().filter(|_| !self.repairing).map(Replica::core)
    }

    /// Returns true if the node is running.
    pub fn is_up(&self) -> bool {
        self.replica.is_some()
    }

    /// Returns true if the node runs an old program, which also has fixed timeouts.
    pub(crate) fn is_old(&self) -> bool {
        self.supports < LATEST_VERSION
    }

    /// Draws the latency of the next disk operation.
    pub fn draw_latency(&mut self) -> Duration {
        self.random.duration(self.latency.clone())
    }
}

impl<C: SimulatedCore> Script<C> {
    pub(crate) fn record_output(&mut self, node: &Node<C>, output: &Output<C::Message>) {
        let event = match (output, &node.replica) {
            (Output::Reply { ticket, response }, Some(replica)) => {
                let revision = replica.status().revision;
                ScriptEvent::Response { ticket: *ticket, response: response.clone(), revision }
            }
            (Output::OrderDone { ticket, result }, _) => {
                ScriptEvent::AdminResult { ticket: *ticket, result: result.clone() }
            }
            _ => return,
        };
        self.events.push((node.id, event));
    }

    pub(crate) fn record_crash(&mut self, node: &Node<C>) {
        let Some(replica) = &node.replica else { return };
        let (counters, unanswered) = (Box::new(replica.status().counters), node.asked.clone());
        self.events.push((node.id, ScriptEvent::Crashed { counters, unanswered }));
    }
}
