//! Draws a schedule from a seed, by swarm testing (Groce et al. 2012).
//!
//! # The problem
//! Faults mask each other. If every run had every kind of fault, most runs would look alike: a
//! cluster that is constantly partitioned, crashed and slowed down never reaches the state in which
//! one more fault would do harm.
//!
//! # The rule
//! Each seed draws a *profile*: the kinds and number of faults, the behaviour of the network and
//! the disks, and the clients' workload. A [`Bias`] narrows the choice for a known bug that needs
//! rare circumstances. [`combinations`](super::fault_combinations) adds faults that cause failures
//! only together.

mod one_fault;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use self::one_fault::draw_fault;
use super::fault_combinations::{
    combine, corrupt_during_power_cuts, cut_power_after_snapshots, damage_several,
    damage_snapshots, diverge_logs, lose_ends, ms,
};
use super::fault_patterns::FaultPattern;
use super::scenario_runner::support::rehearsal;
use super::schedule::{ClientApi, ClientPlan, Fault, FaultTrigger, RunSettings, Schedule};
use super::server_settings::ServerSettings;
use kvraft_chaos::link::{Distribution, Policy};
use kvraft_chaos::scenario::Scenario;
use kvraft_config::Timings;
use kvraft_types::Random;
use kvraft_types::known_bugs::EnabledBug;

/// Seeds that draw a run with users.
pub const USER_SEEDS: Range<u64> = 7_000_000_000_000_000..8_000_000_000_000_000;

/// Seeds that draw a run with hosts. Every fourth has a slow link instead of an operator.
pub const HOST_SEEDS: Range<u64> = 8_000_000_000_000_000..9_000_000_000_000_000;

/// Options shared by a series of runs.
#[derive(Clone, Debug, PartialEq)]
pub struct SimulationOptions {
    /// Smallest and largest cluster size.
    pub nodes: (u64, u64),
    /// Time during which faults occur in each run.
    pub duration: Duration,
    /// False for runs without faults.
    pub faults: bool,
    pub bugs: EnabledBug,
    pub lying_disks: bool,
    pub bias: Bias,
    /// Scenario to run instead of random faults.
    pub scenario: Option<Arc<Scenario>>,
}

impl Default for SimulationOptions {
    /// Returns options for one to seven nodes and 30 seconds of faults.
    fn default() -> SimulationOptions {
        SimulationOptions {
            nodes: (1, 7),
            duration: Duration::from_secs(30),
            faults: true,
            bugs: EnabledBug::none(),
            lying_disks: false,
            bias: Bias::default(),
            scenario: None,
        }
    }
}

/// Returns the options that run a scenario.
pub fn options_for(scenario: Scenario) -> SimulationOptions {
    SimulationOptions {
        nodes: (scenario.nodes, scenario.nodes),
        duration: scenario.lasts,
        scenario: Some(Arc::new(scenario)),
        ..SimulationOptions::default()
    }
}

/// Circumstances that are made more likely than by chance. The default changes nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Bias {
    /// Kinds of fault to use, all of them in every run. Empty for a random selection.
    pub kinds: &'static [FaultCategory],
    /// Number of faults per second. `None` for a random rate.
    pub rate: Option<f64>,
    /// Fraction of faults that start right after an election, on its winner or on other nodes.
    pub after_election: f64,
    /// Factor that lengthens the clients' pauses. Zero leaves them as they are.
    pub idle: f64,
    /// Takes snapshots constantly and keeps no log entries that they cover. If `kinds` includes
    /// [`FaultCategory::Rot`], it damages snapshots instead, and varies their settings.
    pub snapshots: bool,
    /// Damages several nodes at about the same time.
    pub several_damaged: bool,
    /// Fault sequence to use instead of random faults, in an order that chance would not produce.
    pub script: Option<FaultPattern>,
}

/// Kind of fault that a profile enables or disables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultCategory {
    Crash,
    PowerCut,
    Pause,
    Partition,
    OneWay,
    Noise,
    Disk,
    FullDisk,
    FailedSync,
    Clock,
    Campaign,
    Membership,
    Transfer,
    Snapshot,
    Upgrade,
    Rot,
    Wipe,
}

/// All kinds of fault.
pub const KINDS: &[FaultCategory] = &[
    FaultCategory::Crash,
    FaultCategory::PowerCut,
    FaultCategory::Pause,
    FaultCategory::Partition,
    FaultCategory::OneWay,
    FaultCategory::Noise,
    FaultCategory::Disk,
    FaultCategory::FullDisk,
    FaultCategory::FailedSync,
    FaultCategory::Clock,
    FaultCategory::Campaign,
    FaultCategory::Membership,
    FaultCategory::Transfer,
    FaultCategory::Snapshot,
    FaultCategory::Upgrade,
    FaultCategory::Rot,
    FaultCategory::Wipe,
];

/// Draws the schedule of `seed`.
pub fn schedule(seed: u64, options: &SimulationOptions) -> Schedule {
    // Neighbouring seeds must not produce similar runs.
    let mut random = Random::from_seed(seed ^ 0x5eed_0f11_fe00_0000);
    let random = &mut random;
    random.bits();
    if let Some(scenario) = &options.scenario {
        return scenario_schedule(
            seed,
            options,
            random,
            &Arc::new(rehearsal(Scenario::clone(scenario))),
        );
    }
    let (least, most) = options.nodes;
    let nodes = least + random.below(most.max(least) - least + 1);
    let kinds = if options.faults { kinds(random, options) } else { Vec::new() };
    let has = |kind| kinds.contains(&kind);
    let spares = if has(FaultCategory::Membership) { 1 + random.below(4) } else { 0 };
    let mut setting = setting(random, options);
    // Lease reads are safe only if clocks stay within their error bound.
    setting.lease = !has(FaultCategory::Clock) && random.chance(0.4);
    if options.bias.snapshots {
        setting.snapshot_log_bytes = 1_000;
        setting.keep_entries = 0;
    }
    setting.old_programs = has(FaultCategory::Upgrade);
    let faults = match options.bias.script {
        Some(script) => script.faults(random, options.duration, nodes, &mut setting),
        None => faults(random, options, nodes, &kinds),
    };
    let clients = clients(random, options);
    let is_unbiased = options.faults && options.bias == Bias::default();
    // The search for a known bug needs no variety beyond that of its plan.
    let is_varied =
        is_unbiased && options.bugs == EnabledBug::none() && !HOST_SEEDS.contains(&seed);
    let duration = options.duration;
    let mut schedule = Schedule {
        seed,
        nodes,
        spares,
        duration,
        setting,
        faults,
        clients,
        users: USER_SEEDS.contains(&seed)
            || is_varied && seed % USERS_INTERVAL == USERS_INTERVAL - 1,
        hosts: HOST_SEEDS.contains(&seed),
        scenario: None,
    };
    if is_unbiased {
        combine(random, &mut schedule);
    } else if options.bias.snapshots && options.bias.kinds.contains(&FaultCategory::Rot) {
        schedule.faults.retain(|fault| !fault.what.damages_file());
        damage_snapshots(random, &mut schedule);
    } else if options.bias.kinds == [FaultCategory::PowerCut, FaultCategory::Rot] {
        corrupt_during_power_cuts(random, &mut schedule);
    }
    // A sequence of faults needs a certain load, and runs with users have a model of their own.
    let has_etcd_clients =
        options.bias.script.is_none() && options.bias.idle == 0.0 && !schedule.users;
    if has_etcd_clients {
        schedule.clients.extend([(); ETCD_CLIENTS].map(|()| etcd_client(random)));
    }
    if is_unbiased && random.chance(0.25) || options.bias.kinds == [FaultCategory::Rot] {
        lose_ends(random, &mut schedule);
    }
    if has_etcd_clients && options.bugs == EnabledBug::none() {
        let seed = 5_900_000_000_000 + random.below(100_000_000_000);
        let pause = ms(0)..options.duration / 8;
        let api = ClientApi::GreedyEtcd;
        schedule.clients.push(ClientPlan {
            seed,
            api,
            pause,
            operations: 16,
            ..etcd_client(random)
        });
    }
    if is_unbiased && nodes > 2 && random.chance(0.5) {
        diverge_logs(random, &mut schedule);
    }
    if is_unbiased && random.chance(0.1) {
        cut_power_after_snapshots(random, &mut schedule);
    }
    if is_unbiased && nodes > 1 && random.chance(0.35) || options.bias.several_damaged {
        damage_several(random, &mut schedule);
    }
    if is_varied {
        let value_bytes = schedule.setting.value_bytes;
        schedule.setting.server = ServerSettings::draw(random, value_bytes, schedule.users);
        schedule.clients.push(reader(random, options.duration));
    }
    schedule
}

/// One ordinary seed in this many has users too.
const USERS_INTERVAL: u64 = 10;

fn reader(random: &mut Random, duration: Duration) -> ClientPlan {
    let pause = ms(0)..duration / 16;
    ClientPlan { api: ClientApi::Reader, pause, stale: 0.3, ..etcd_client(random) }
}

/// Number of clients of etcd's API in a run.
const ETCD_CLIENTS: usize = 2;

/// Draws a client of etcd's API. Any range would do for its seed, but the recorded seeds that catch
/// known bugs depend on it.
fn etcd_client(random: &mut Random) -> ClientPlan {
    ClientPlan {
        seed: 5_000_000_000 + random.below(1_000_000_000),
        api: ClientApi::Etcd,
        session: false,
        pause: ms(0)..ms([50, 200, 400][random.below(3) as usize]),
        timeout: ms([200, 500, 2_000][random.below(3) as usize]),
        reads: 0.0,
        stale: 0.0,
        operations: 200,
    }
}

/// Draws the schedule of a scenario: its steps and clients, with random settings.
fn scenario_schedule(
    seed: u64,
    options: &SimulationOptions,
    random: &mut Random,
    scenario: &Arc<Scenario>,
) -> Schedule {
    let workload = &scenario.workload;
    let delay = Duration::from_micros([50, 200, 1_000][random.below(3) as usize]);
    let fast = Duration::from_micros(50)..Duration::from_micros(500);
    // Only the scenario causes faults, so the machines are healthy and keep up with the load.
    let mut setting = RunSettings {
        network: Policy { delay, jitter: delay / 2, ..Policy::default() },
        disk: [fast, ms(1)..ms(3)][random.below(2) as usize].clone(),
        // A follower accepts a message only if it fits into half a segment.
        segment_bytes: 64 << 10,
        max_message_bytes: 10_000,
        max_in_flight: 8,
        keys: workload.keys,
        value_bytes: 100,
        snapshot_log_bytes: [20_000, 64 << 20][random.below(2) as usize],
        snapshot_chunk_bytes: [5_000, 100_000][random.below(2) as usize],
        keep_entries: [10, 10_000][random.below(2) as usize],
        lease: scenario.lease,
        ..setting(random, options)
    };
    if let Some(regions) = &scenario.regions {
        let mut timings = Timings::default();
        timings.fit(regions, &scenario.round_trips);
        setting.server.election_timeout =
            ms(timings.election_timeout_min_millis)..ms(timings.election_timeout_max_millis);
    }
    let client = |index| ClientPlan {
        seed: random.bits(),
        api: ClientApi::Native,
        // Only half of the clients have a session. A client with a session repeats its request
        // until it succeeds, so an expectation learns nothing from it meanwhile.
        session: index % 2 == 0,
        pause: workload.pause / 2..workload.pause * 3 / 2,
        timeout: workload.timeout,
        reads: workload.reads,
        stale: 0.0,
        operations: u64::MAX,
    };
    let mut schedule = Schedule {
        seed,
        nodes: scenario.nodes,
        spares: scenario.joins(),
        duration: scenario.lasts,
        setting,
        faults: Vec::new(),
        clients: (0..workload.clients).map(client).collect(),
        users: false,
        hosts: false,
        scenario: Some(Arc::clone(scenario)),
    };
    if scenario.workloads.iter().any(|kind| kind.needs_etcd_api()) {
        let tireless = |plan| ClientPlan { operations: u64::MAX, ..plan };
        schedule.clients.extend([(); ETCD_CLIENTS].map(|()| tireless(etcd_client(random))));
        schedule.setting.server.threads = random.below(4) as u8;
    }
    schedule
}

fn setting(random: &mut Random, options: &SimulationOptions) -> RunSettings {
    let delays = [100, 300, 1_000, 5_000];
    let delay = Duration::from_micros(delays[random.below(4) as usize]);
    let distribution = match random.below(3) {
        0 => Distribution::Normal,
        1 => Distribution::LongTail,
        _ => Distribution::Uniform,
    };
    let network = Policy { delay, jitter: delay / 2, distribution, ..Policy::default() };
    let fast = Duration::from_micros(50)..Duration::from_micros(500);
    let disks = [fast, ms(1)..ms(3), ms(1)..ms(25)];
    let value_bytes = [0, 100, 700, 2_500][random.below(4) as usize];
    // If a message held less than one value, followers would catch up too slowly.
    let messages = match value_bytes {
        0..=100 => [600, 1_700, 5_000],
        101..=1_000 => [5_000; 3],
        _ => [10_000; 3],
    };
    // Each snapshot chunk takes a round trip, and the size of a snapshot depends on its values.
    let chunks = match value_bytes {
        0..=100 => [200, 2_000, 100_000],
        _ => [5_000, 20_000, 100_000],
    };
    let disk = random.below(3);
    RunSettings {
        network,
        disk: disks[disk as usize].clone(),
        // A follower accepts a message only if it fits into half a segment.
        segment_bytes: 24 << (10 + random.below(2)),
        cache_bytes: [200, 4_000, 1 << 20][random.below(3) as usize],
        max_message_bytes: messages[random.below(3) as usize],
        max_in_flight: [1, 2, 8][random.below(3) as usize],
        keys: 1 + random.below(6),
        value_bytes,
        snapshot_log_bytes: [1_000, 10_000, 64 << 20][random.below(3) as usize],
        snapshot_chunk_bytes: chunks[random.below(3) as usize],
        keep_entries: [0, 10, 10_000][random.below(3) as usize],
        hash_every: [1, 16, 1024][random.below(3) as usize],
        lease: false,
        old_programs: false,
        founding_version: kvraft_kv::version::LATEST_VERSION,
        lying_disks: options.lying_disks,
        damages_majority: false,
        server: ServerSettings::default(),
        bugs: options.bugs,
        strict: options.bugs == EnabledBug::none() && !options.lying_disks,
    }
}

fn clients(random: &mut Random, options: &SimulationOptions) -> Vec<ClientPlan> {
    let idle = if options.bias.idle > 0.0 { options.bias.idle } else { 1.0 };
    let busy = [5, 50, 300][random.below(3) as usize];
    let longest = ms(busy).mul_f64(idle).max(ms(1));
    let count = 1 + random.below(5);
    let client = |_| ClientPlan {
        seed: random.bits(),
        api: ClientApi::Native,
        session: random.chance(0.7),
        pause: longest / 5..longest * (1 + random.below(4) as u32),
        timeout: ms([200, 500, 2_000][random.below(3) as usize]),
        reads: [0.2, 0.5, 0.8][random.below(3) as usize],
        stale: [0.0, 0.3][random.below(2) as usize],
        operations: 400,
    };
    (0..count).map(client).collect()
}

fn kinds(random: &mut Random, options: &SimulationOptions) -> Vec<FaultCategory> {
    let mut kinds: Vec<FaultCategory> = match options.bias.kinds {
        [] => KINDS.iter().copied().filter(|_| random.chance(0.35)).collect(),
        kinds => kinds.to_vec(),
    };
    if kinds.is_empty() {
        kinds.push(FaultCategory::Crash);
    }
    kinds
}

fn faults(
    random: &mut Random,
    options: &SimulationOptions,
    nodes: u64,
    kinds: &[FaultCategory],
) -> Vec<Fault> {
    if kinds.is_empty() {
        return Vec::new();
    }
    let seconds = options.duration.as_secs_f64();
    let usual = [0.1, 0.5, 1.0, 2.0][random.below(4) as usize];
    let count = (options.bias.rate.unwrap_or(usual) * seconds).ceil() as u64;
    let mut elections = 0;
    let mut faults: Vec<Fault> = (0..count)
        .map(|_| {
            let kind = kinds[random.below(kinds.len() as u64) as usize];
            let what = draw_fault(random, kind, nodes);
            let when = if random.chance(options.bias.after_election) {
                elections += u64::from(elections == 0 || random.chance(0.6));
                FaultTrigger::AfterElection { nth: elections, wait: random.duration(ms(0)..ms(30)) }
            } else {
                FaultTrigger::At(random.duration(ms(0)..options.duration))
            };
            Fault::new(when, draw_duration(random), what)
        })
        .collect();
    faults.sort_by_key(|fault| match fault.when {
        FaultTrigger::At(at) => (at, 0),
        FaultTrigger::AfterElection { nth, wait } => (wait, nth),
    });
    faults
}

/// Draws the duration of a fault: mostly about as long as an election, sometimes much shorter or
/// longer.
fn draw_duration(random: &mut Random) -> Duration {
    let spans: [Range<Duration>; 4] =
        [ms(1)..ms(50), ms(50)..ms(600), ms(300)..ms(2_000), ms(1_000)..ms(8_000)];
    let span = spans[random.below(4) as usize].clone();
    random.duration(span)
}
