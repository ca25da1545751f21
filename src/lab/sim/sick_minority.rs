//! Check of speed: a sick minority must not slow the clients of the other nodes.
//!
//! A cluster that needs a second for each write still makes progress. So one run in eight continues
//! after its [liveness check](super::liveness):
//!
//! 1. All links and disks become fast, and a client of each node measures its usual latency.
//! 2. The leader falls sick, with as many other voters as the cluster can spare.
//! 3. The latency at every healthy node must return to near its usual value.

use std::time::Duration;

use super::SimulatedCore;
use super::fault_combinations::ms;
use super::properties::{PropertyResult, PropertyViolation, Rule};
use super::simulation::{ScheduledEvent, Simulation};
use kvraft_chaos::link::Policy;
use kvraft_types::known_bugs::PeerBug;
use kvraft_types::{Instant, Random};

static RULE: Rule = Rule {
    name: "speed",
    section: "paper, §2",
    says: "a minority of slow servers does not slow the clients of the others",
};

/// Share of the runs that have this check.
const SHARE: f64 = 0.125;

/// Time in which the nodes forget the speed of the earlier links.
const SETTLE_TIME: Duration = Duration::from_secs(4);

/// Time in which the latency must return.
const RECOVERY_LIMIT: Duration = Duration::from_secs(40);

/// Number of writes of each client in one measurement, and the time from one to the next.
const WRITES: u32 = 10;
const WRITE_INTERVAL: Duration = Duration::from_millis(330);

/// Factor by which the latency may exceed the usual one.
const TOLERANCE: u32 = 2;

/// A slow process runs during one slice of time in ten.
const CPU_SLICE: Duration = Duration::from_millis(10);
const CPU_SLICES: u128 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sickness {
    Delay,
    LowRate,
    Loss,
    SlowCpu,
    SlowDisk,
    FullDisk,
}

impl Sickness {
    fn draw(random: &mut Random) -> Sickness {
        use Sickness::{Delay, FullDisk, Loss, LowRate, SlowCpu, SlowDisk};
        let all = [Delay, LowRate, Loss, SlowCpu, SlowDisk, FullDisk];
        all[random.below(all.len() as u64) as usize]
    }

    fn as_str(self) -> &'static str {
        match self {
            Sickness::Delay => "links that delay by 50 ms",
            Sickness::LowRate => "links of 4 KiB/s",
            Sickness::Loss => "links that lose 20 %",
            Sickness::SlowCpu => "a tenth of a CPU",
            Sickness::SlowDisk => "a disk that takes 50 ms",
            Sickness::FullDisk => "a full disk",
        }
    }

    fn affect(self, link: &mut Policy) {
        match self {
            Sickness::Delay => link.delay = ms(50),
            Sickness::LowRate => link.rate = Some(4 << 10),
            Sickness::Loss => link.loss = 0.2,
            Sickness::SlowCpu | Sickness::SlowDisk | Sickness::FullDisk => {}
        }
    }
}

/// Sick nodes, by their index.
type Sick = [(usize, Sickness)];

impl<C: SimulatedCore> Simulation<C> {
    /// Checks the speed with a sick minority, if the seed asks for it. The cluster must be healthy.
    pub(crate) fn check_sick_minority(&mut self) -> PropertyResult {
        let mut random = Random::from_seed(self.schedule.seed ^ 0x51c4_1ead);
        if !random.chance(SHARE) || !C::HAS_LEADER || !self.promises_speed(PeerBug::SlowLeaderStays)
        {
            return Ok(());
        }
        self.set_sick(&[])?;
        self.run(self.now + SETTLE_TIME, |_| false)?;
        let sick = self.draw_sick(&mut random);
        // After a handover that has not helped, a slow leader may stay for ten minutes.
        if sick.is_empty() || self.speeds().any(|speed| speed.remembers_trial) {
            return Ok(());
        }
        let mut healthy = self.live_members();
        healthy.retain(|node| sick.iter().all(|(other, _)| other != node));
        let clients = self.start_probers(&healthy, WRITE_INTERVAL);
        let usual = self.measure_latency(&clients, &[])?;

        let words = |(node, sickness): &(usize, Sickness)| {
            format!("node {} has {}", self.nodes[*node].id, sickness.as_str())
        };
        let what = Vec::from_iter(sick.iter().map(words)).join(", and ");
        self.story.record(self.now, || format!("— from now on, {what}"));
        self.set_sick(&sick)?;
        let limit = self.now + RECOVERY_LIMIT;
        loop {
            let latency = self.measure_latency(&clients, &sick)?;
            if latency <= usual * TOLERANCE {
                self.story.record(self.now, || "— all nodes are healthy again".to_owned());
                self.set_sick(&[])?;
                return self.run(self.now + SETTLE_TIME, |_| false).map(drop);
            }
            if self.now > limit {
                let how = format!(
                    "{what}: after {RECOVERY_LIMIT:?}, writes through the other nodes still take \
                     at least {latency:.1?} instead of {usual:.1?}\n{}",
                    self.describe()
                );
                return Err(PropertyViolation { rule: &RULE, how });
            }
        }
    }

    fn draw_sick(&self, random: &mut Random) -> Vec<(usize, Sickness)> {
        let mut live = self.live_voters();
        while !live.is_empty() && !self.can_lose(&live) {
            live.pop();
        }
        live.into_iter().map(|node| (node, Sickness::draw(random))).collect()
    }

    /// Makes all nodes and links fast, except as `sick` says.
    fn set_sick(&mut self, sick: &Sick) -> PropertyResult {
        let size = self.nodes.len();
        for from in 0..size {
            let disk = if sick.contains(&(from, Sickness::SlowDisk)) { ms(50) } else { ms(1) };
            self.nodes[from].latency = disk / 2..disk;
            self.nodes[from].disk.set_writes_full(sick.contains(&(from, Sickness::FullDisk)));
            for to in (0..size).filter(|to| *to != from) {
                let mut policy = Policy { delay: ms(1), ..Policy::default() };
                for (_, sickness) in sick.iter().filter(|(node, _)| [from, to].contains(node)) {
                    sickness.affect(&mut policy);
                }
                self.set_policy(from, to, policy);
            }
            self.nodes[from].paused = 0;
            self.resume(from)?;
        }
        Ok(())
    }

    /// Returns the median time in which all `clients` complete a write, up to [`WRITE_INTERVAL`].
    fn measure_latency(
        &mut self,
        clients: &[usize],
        sick: &Sick,
    ) -> Result<Duration, PropertyViolation> {
        let mut latencies = Vec::new();
        for _ in 0..WRITES {
            let began = self.now;
            let wanted = self.clients.acknowledged + clients.len() as u64;
            for client in clients {
                self.clients.repeat_probe(*client);
                self.enqueue(began, ScheduledEvent::Client { client: *client });
            }
            let mut latency = WRITE_INTERVAL;
            self.run_with_slow_cpus(began + WRITE_INTERVAL, sick, |it| {
                if it.clients.acknowledged >= wanted {
                    latency = latency.min(it.now.since(began));
                }
            })?;
            latencies.push(latency);
        }
        latencies.sort();
        Ok(latencies[latencies.len() / 2])
    }

    /// Runs until `end`, and calls `observe` after each event.
    fn run_with_slow_cpus(
        &mut self,
        end: Instant,
        sick: &Sick,
        mut observe: impl FnMut(&Self),
    ) -> PropertyResult {
        while self.now < end {
            let slice = self.now.0.as_nanos() / CPU_SLICE.as_nanos();
            for (node, _) in sick.iter().filter(|(_, it)| *it == Sickness::SlowCpu) {
                self.nodes[*node].paused = (!slice.is_multiple_of(CPU_SLICES)).into();
                self.resume(*node)?;
            }
            self.run(self.now + CPU_SLICE, |it| {
                observe(it);
                false
            })?;
        }
        Ok(())
    }
}
