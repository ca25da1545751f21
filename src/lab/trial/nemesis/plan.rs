//! Draws the faults, their times and their durations from the seed.
//!
//! A round has one fault, or two that overlap, and some faults have two parts. A short pause
//! precedes each round, so that the effects of the previous one can be seen. Most faults are short,
//! because failures occur when faults begin or end. One in ten is long enough for leases to expire.
//! Every kind has its turn before any has another. Aimed sequences run between these rounds.

use std::time::Duration;

use super::admin_faults::{AdminFaultKind, PlannedAdminFault};
use super::pace::Pace;
use super::sequences::{KINDS, SEQUENCES, Sequence};
use kvraft_chaos::FaultSpec;
use kvraft_chaos::catalog::RandomFault;
use kvraft_config::Timings;
use kvraft_types::{NodeId, Random};

/// Planned fault.
#[derive(Clone, Debug, PartialEq)]
pub struct PlannedFault {
    /// Name of its source.
    pub kind: &'static str,
    pub spec: FaultSpec,
    /// Delay after the start of the round.
    pub after: Duration,
    pub lasts: Duration,
}

/// Faults that belong together, with the pause before them.
#[derive(Clone, Debug, PartialEq)]
pub struct Round {
    pub calm: Duration,
    pub faults: Vec<PlannedFault>,
}

#[derive(Clone, Debug)]
pub(super) struct PlannedSequence {
    pub sequence: &'static Sequence,
    pub seed: u64,
    /// Names of the kinds that it may inject.
    pub allowed: Vec<&'static str>,
    pub may_burst: bool,
}

/// Endless sequence of rounds.
#[derive(Clone, Debug)]
pub struct NemesisPlan {
    random: Random,
    kinds: Vec<&'static RandomFault>,
    /// Kinds that have not had their turn yet, the next one last.
    due_kinds: Vec<&'static RandomFault>,
    sequences: Vec<&'static Sequence>,
    may_burst: bool,
    admin_kinds: Vec<AdminFaultKind>,
    is_first_round: bool,
    nodes: Vec<NodeId>,
    pub(super) pace: Pace,
}

/// Probability of a long fault.
const LONG_PROBABILITY: f64 = 0.1;
/// Time by which a fault is preceded by the other fault that it requires.
const PREREQUISITE_LEAD: std::ops::Range<Duration> =
    Duration::from_millis(200)..Duration::from_millis(900);
/// Probability of a second fault that begins before the first one ends.
const OVERLAP_PROBABILITY: f64 = 0.35;
/// Minimum probability that a round has a compaction. It is high because a compaction takes no
/// time, and matters only to the few requests and watches that it overtakes.
const COMPACT_PROBABILITY: f64 = 0.5;
/// Upper limit for the past revisions that a compaction keeps. Every other one keeps none.
const MAX_KEPT_REVISIONS: u64 = 100;

impl NemesisPlan {
    /// Plans faults of the kinds in `fault_kinds`, except those that need more nodes.
    pub fn new(seed: u64, fault_kinds: &[&'static RandomFault], nodes: &[NodeId]) -> NemesisPlan {
        let fault_kinds = fault_kinds
            .iter()
            .copied()
            .filter(|fault_kind| fault_kind.min_nodes <= nodes.len())
            .collect();
        let random = Random::from_seed(seed ^ u64::from_le_bytes(*b"nemesis!"));
        NemesisPlan {
            random,
            kinds: fault_kinds,
            due_kinds: Vec::new(),
            sequences: Vec::new(),
            may_burst: false,
            admin_kinds: Vec::new(),
            is_first_round: true,
            nodes: nodes.to_vec(),
            pace: Pace::default(),
        }
    }

    /// Adds the sequences that the kinds and the number of nodes allow.
    pub(crate) fn with_sequences(self, may_burst: bool) -> NemesisPlan {
        let is_allowed = |name: &&str| self.kinds.iter().any(|kind| kind.name == *name);
        let fits =
            |it: &&Sequence| it.min_nodes <= self.nodes.len() && it.needs.iter().all(is_allowed);
        NemesisPlan { sequences: SEQUENCES.iter().filter(fits).collect(), may_burst, ..self }
    }

    /// Returns the sequences in turn, without end. Their number does not change the rounds.
    pub(super) fn sequences(&self) -> impl Iterator<Item = PlannedSequence> + use<> {
        let mut random = Random::from_seed(self.random.clone().bits());
        let mut allowed = Vec::from_iter(self.kinds.iter().map(|kind| kind.name));
        allowed.extend(self.admin_kinds.iter().map(|kind| kind.name()));
        let may_burst = self.may_burst;
        self.sequences.clone().into_iter().cycle().map(move |sequence| PlannedSequence {
            sequence,
            seed: random.bits(),
            allowed: allowed.clone(),
            may_burst,
        })
    }

    fn next_kind(&mut self) -> &'static RandomFault {
        if self.due_kinds.is_empty() {
            self.due_kinds = self.kinds.clone();
            shuffle(&mut self.due_kinds, &mut self.random);
            // The kinds that sequences inject anyway can wait.
            let is_in_sequence = |name| !self.sequences.is_empty() && KINDS.contains(&name);
            self.due_kinds.sort_by_key(|kind| !is_in_sequence(kind.name));
        }
        self.due_kinds.pop().expect("a plan without kinds has no rounds")
    }

    pub(crate) fn with_timings(self, timings: &Timings) -> NemesisPlan {
        NemesisPlan { pace: Pace::of(timings), ..self }
    }

    /// Ignores repeated kinds, because a round can change only one member.
    pub(crate) fn with_admin_kinds(self, kinds: &[AdminFaultKind]) -> NemesisPlan {
        let admin_kinds = AdminFaultKind::ALL.into_iter().filter(|it| kinds.contains(it)).collect();
        NemesisPlan { admin_kinds, ..self }
    }

    /// Returns the next round with the operators' requests that accompany it.
    pub(super) fn next_with_admin(&mut self) -> Option<(Round, Vec<PlannedAdminFault>)> {
        let round = match self.next() {
            Some(round) => round,
            None if self.admin_kinds.is_empty() => return None,
            None => Round { calm: self.random.duration(self.pace.pause()), faults: Vec::new() },
        };
        let span = round.faults.first().map_or(round.calm, |fault| fault.lasts);
        let share = 1.0 / (self.kinds.len() + self.admin_kinds.len()) as f64;
        // With sequences between them, a run has only few rounds.
        let is_due = std::mem::take(&mut self.is_first_round) && !self.sequences.is_empty();
        let random = &mut self.random;
        let admin_faults = self.admin_kinds.iter().filter_map(|&kind| {
            let least = if kind == AdminFaultKind::Compact { COMPACT_PROBABILITY } else { 0.0 };
            (random.chance(share.max(least)) || is_due).then(|| PlannedAdminFault {
                kind,
                after: random.duration(Duration::ZERO..span),
                node: self.nodes[random.below(self.nodes.len() as u64) as usize],
                keep: if random.chance(0.5) { 0 } else { random.below(MAX_KEPT_REVISIONS) as i64 },
                lasts: random.duration(self.pace.short()),
                leads: random.chance(0.5),
            })
        });
        Some((round, admin_faults.collect()))
    }

    /// Draws a fault, preceded by the other fault that its kind requires, if any.
    fn fault(&mut self, after: Duration) -> Vec<PlannedFault> {
        let fault_kind = self.next_kind();
        let spec = fault_kind.draw(&mut self.random, &self.nodes);
        let lasts =
            if self.random.chance(LONG_PROBABILITY) { self.pace.long() } else { self.pace.short() };
        let lasts = whole_millis(self.random.duration(lasts));
        let fault = PlannedFault { kind: fault_kind.name, spec, after, lasts };
        if fault_kind.prerequisite.is_none() {
            return vec![fault];
        }
        let lead = whole_millis(self.random.duration(PREREQUISITE_LEAD));
        let prerequisite = fault_kind.draw_prerequisite(&mut self.random);
        let prerequisite =
            prerequisite.map(|spec| PlannedFault { spec, lasts: lead + lasts, ..fault.clone() });
        prerequisite.into_iter().chain([PlannedFault { after: after + lead, ..fault }]).collect()
    }
}

impl Iterator for NemesisPlan {
    type Item = Round;

    /// Returns `None` if there are no kinds of fault.
    fn next(&mut self) -> Option<Round> {
        if self.kinds.is_empty() {
            return None;
        }
        let calm = self.random.duration(self.pace.pause());
        let mut faults = self.fault(Duration::ZERO);
        if self.random.chance(OVERLAP_PROBABILITY) {
            let after = whole_millis(self.random.duration(Duration::ZERO..faults[0].lasts));
            faults.extend(self.fault(after));
        }
        Some(Round { calm, faults })
    }
}

pub(super) fn shuffle<T>(items: &mut [T], random: &mut Random) {
    for last in (1..items.len()).rev() {
        items.swap(last, random.below(last as u64 + 1) as usize);
    }
}

fn whole_millis(time: Duration) -> Duration {
    Duration::from_millis(time.as_millis() as u64)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use kvraft_chaos::catalog::random_faults;

    fn plan(seed: u64, nodes: u64) -> NemesisPlan {
        let fault_kinds: Vec<_> = random_faults().collect();
        NemesisPlan::new(seed, &fault_kinds, &(1..=nodes).map(NodeId).collect::<Vec<_>>())
    }

    #[test]
    fn a_seed_gives_the_same_faults() {
        let rounds = |seed| plan(seed, 5).take(200).collect::<Vec<_>>();
        assert_eq!(rounds(7), rounds(7));
        assert_ne!(rounds(7), rounds(8));
        let seen: BTreeSet<&str> = plan(7, 5)
            .take(random_faults().count())
            .flat_map(|it| it.faults)
            .map(|it| it.kind)
            .collect();
        assert_eq!(seen.len(), random_faults().count(), "every kind has its turn");
    }

    #[test]
    fn five_minutes_contain_at_least_two_hundred_faults() {
        for seed in 0..20 {
            let mut time = Duration::ZERO;
            let mut faults = 0;
            for round in plan(seed, 5) {
                let ends = round.faults.iter().map(|fault| fault.after + fault.lasts);
                time += round.calm + ends.max().unwrap_or_default();
                faults += round.faults.len();
                if time > Duration::from_secs(300) {
                    break;
                }
            }
            // The surplus is a reserve for the time that the injections take.
            assert!(faults >= 240, "seed {seed}: {faults}");
        }
    }

    #[test]
    fn most_faults_outlast_an_election_and_some_also_a_lease() {
        for (millis, slow) in [(300, 1), (2_000, 1), (300, 20)] {
            let timings = Timings {
                election_timeout_max_millis: millis,
                slow: kvraft_config::SlowMotion(slow),
                ..Timings::default()
            };
            let longer_than = |time| {
                let faults = plan(1, 5).with_timings(&timings).flat_map(|round| round.faults);
                faults.take(1_000).filter(|fault| fault.lasts > time).count()
            };
            let election = Duration::from_millis(millis) * slow;
            assert!(longer_than(election) > 900, "{timings:?}");
            assert!(longer_than(election * 2 + Duration::from_secs(2)) > 50, "{timings:?}");
        }
    }

    #[test]
    fn every_admin_kind_occurs_and_at_most_once_in_a_round() {
        for plan in [plan(1, 3), NemesisPlan::new(1, &[], &[NodeId(1)])] {
            let mut plan = plan.with_admin_kinds(&AdminFaultKind::ALL.repeat(2));
            let rounds: Vec<_> = (0..200).map(|_| plan.next_with_admin().unwrap().1).collect();
            for kind in AdminFaultKind::ALL {
                let counts = rounds.iter().map(|it| it.iter().filter(|it| it.kind == kind).count());
                assert_eq!(counts.max(), Some(1), "{kind:?}");
            }
        }
    }

    #[test]
    fn a_plan_uses_only_allowed_kinds_that_fit_the_cluster() {
        let kinds: BTreeSet<&str> =
            plan(1, 3).take(300).flat_map(|round| round.faults).map(|fault| fault.kind).collect();
        assert!(!kinds.contains("rings") && kinds.contains("bridge"), "{kinds:?}");
        assert_eq!(NemesisPlan::new(1, &[], &[NodeId(1)]).next(), None);
    }
}
