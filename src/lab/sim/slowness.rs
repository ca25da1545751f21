//! Liveness check on slow links and disks: the cluster must make progress while they are slow.
//!
//! A check that begins after the faults have ended cannot notice that a delay of 200 ms stops a
//! cluster for as long as it lasts. So one run in four continues after its [liveness
//! check](super::liveness):
//!
//! 1. All links, all disks or both become slow. The leader may crash at the same moment.
//! 2. A write through every live node must be acknowledged, within a time that grows with the
//!    latency.
//! 3. The leader must then stay for ten times the latency. If it hands over on trial, its successor
//!    must.

use std::time::Duration;

use super::SimulatedCore;
use super::fault_combinations::ms;
use super::properties::{PropertyResult, PropertyViolation, progress};
use super::schedule::CrashLoss;
use super::simulation::Simulation;
use kvraft_chaos::link::Policy;
use kvraft_core_api::speed::{Handover, Speed};
use kvraft_types::Random;
use kvraft_types::known_bugs::{EnabledBug, PeerBug};

/// Share of the runs that have this check.
const SHARE: f64 = 0.25;

/// Time for the election and the writes, in multiples of the latency.
const WRITE_LATENCIES: u32 = 30;

/// Time for which the leader must stay, in the same unit.
const STABLE_LATENCIES: u32 = 10;

/// Slowness of a whole cluster.
#[derive(Clone, Copy, Debug)]
struct Slowness {
    delay: Duration,
    jitter: Duration,
    /// Time for one operation of a disk.
    disk: Duration,
}

impl Slowness {
    fn draw(random: &mut Random) -> Slowness {
        let delay = ms([100, 200, 500, 1_000][random.below(4) as usize]);
        let jitter = if random.chance(0.5) { delay / 2 } else { Duration::ZERO };
        let disk = ms([100, 400][random.below(2) as usize]);
        match random.below(3) {
            0 => Slowness { delay, jitter, disk: ms(1) },
            1 => Slowness { delay: ms(1), jitter: Duration::ZERO, disk },
            _ => Slowness { delay, jitter, disk },
        }
    }

    /// Returns the time for a round trip, with a write and a sync at each end.
    fn latency(self) -> Duration {
        (self.delay + self.jitter) * 2 + self.disk * 4
    }
}

impl<C: SimulatedCore> Simulation<C> {
    /// Checks progress under slowness, if the seed asks for it. The cluster must be healthy.
    pub(crate) fn check_slowness(&mut self) -> PropertyResult {
        let mut random = Random::from_seed(self.schedule.seed ^ 0x5107_7e55);
        if !random.chance(SHARE) || !self.promises_speed(PeerBug::FixedTimeouts) {
            return Ok(());
        }
        let slowness = Slowness::draw(&mut random);
        self.slow_down(slowness);
        let leader = self.leader();
        if C::HAS_LEADER && random.chance(0.7) && self.can_lose(&[leader]) {
            self.nodes[leader].held_down += 1;
            self.crash(leader, CrashLoss::Nothing);
        }

        let handovers = self.handovers();
        let latency = slowness.latency();
        let limit = latency * WRITE_LATENCIES;
        let probers = self.start_probers(&self.live_members(), limit / 3);
        let is_done = |it: &mut Self| probers.iter().all(|client| it.clients.is_done(*client));
        if !self.run(self.now + limit, is_done)? {
            return Err(self.stalled(&format!("no write through some live node in {limit:?}")));
        }

        let mut has_stayed = self.leader_stays(latency * STABLE_LATENCIES)?;
        if !has_stayed && self.handovers() != handovers {
            self.run(self.now + limit, |it| it.nodes[it.leader()].leads)?;
            has_stayed = self.leader_stays(latency * STABLE_LATENCIES)?;
        }
        if C::HAS_LEADER && !has_stayed {
            return Err(self.stalled("a leader that had committed writes did not stay"));
        }
        Ok(())
    }

    fn leader_stays(&mut self, time: Duration) -> Result<bool, PropertyViolation> {
        let elections = self.elected.len();
        self.run(self.now + time, |_| false)?;
        Ok(self.elected.len() == elections && self.nodes[self.leader()].leads)
    }

    /// Returns the speed of each node that is up, and measures it.
    pub(crate) fn speeds(&self) -> impl Iterator<Item = Speed> {
        self.nodes.iter().filter_map(|node| node.replica.as_ref()?.speed())
    }

    fn handovers(&self) -> Vec<Handover> {
        self.speeds().filter_map(|speed| speed.handover).collect()
    }

    /// Returns false if the run has a scenario, or a weakness that slowness would only add to.
    /// `bug` is the one that the check must find.
    pub(crate) fn promises_speed(&self, bug: PeerBug) -> bool {
        let setting = &self.schedule.setting;
        let bugs = [EnabledBug::none(), EnabledBug::with(bug)];
        let has_old_program = self.nodes.iter().any(|node| node.is_up() && node.is_old());
        self.schedule.scenario.is_none()
            && !self.schedule.faults.is_empty()
            && bugs.contains(&setting.bugs)
            && self.properties.liars.is_empty()
            && !has_old_program
            && !setting.server.fixed_timeouts
    }

    fn slow_down(&mut self, Slowness { delay, jitter, disk }: Slowness) {
        self.story.record(self.now, || {
            format!("— from now on, links take {delay:?} ± {jitter:?}, and disks {disk:?}")
        });
        let size = self.nodes.len();
        for from in 0..size {
            self.nodes[from].latency = disk..disk + ms(1);
            for to in (0..size).filter(|to| *to != from) {
                self.set_policy(from, to, Policy { delay, jitter, ..Policy::default() });
            }
        }
    }

    fn stalled(&self, what: &str) -> PropertyViolation {
        let how = format!("while links or disks were slow: {what}\n{}", self.describe());
        PropertyViolation { rule: &progress::RULE, how }
    }
}
