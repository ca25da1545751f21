//! Draws the faults, their times and their durations from the seed.
//!
//! A round has one fault, or two that overlap, and some faults have two parts. A short pause
//! precedes each round, so that the effects of the previous one can be seen. Most faults are short,
//! because five elections fit into a second and failures occur when faults begin or end. One in ten
//! is long enough for every timeout to expire.

use std::time::Duration;

use super::fault_kinds::NemesisFaultKind;
use kvraft_chaos::FaultSpec;
use kvraft_consensus::types::{NodeId, Random};

/// Planned fault.
#[derive(Clone, Debug, PartialEq)]
pub struct PlannedFault {
    /// Name of the kind in the table.
    pub kind: &'static str,
    pub wish: FaultSpec,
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

/// Endless sequence of rounds.
#[derive(Clone, Debug)]
pub struct NemesisPlan {
    random: Random,
    kinds: Vec<&'static NemesisFaultKind>,
    nodes: Vec<NodeId>,
}

const ROUND_PAUSE: std::ops::Range<Duration> =
    Duration::from_millis(100)..Duration::from_millis(400);
const SHORT_DURATION: std::ops::Range<Duration> =
    Duration::from_millis(250)..Duration::from_millis(1_200);
const LONG_DURATION: std::ops::Range<Duration> =
    Duration::from_millis(2_000)..Duration::from_millis(4_000);
/// Probability of a long fault.
const LONG_PROBABILITY: f64 = 0.1;
/// Time by which a fault is preceded by the other fault that it requires.
const PREREQUISITE_LEAD: std::ops::Range<Duration> =
    Duration::from_millis(200)..Duration::from_millis(900);
/// Probability of a second fault that begins before the first one ends.
const OVERLAP_PROBABILITY: f64 = 0.35;

impl NemesisPlan {
    /// Plans faults of the kinds in `fault_kinds`, except those that need more nodes.
    pub fn new(
        seed: u64,
        fault_kinds: &[&'static NemesisFaultKind],
        nodes: &[NodeId],
    ) -> NemesisPlan {
        let fault_kinds = fault_kinds
            .iter()
            .copied()
            .filter(|fault_kind| fault_kind.least_nodes <= nodes.len())
            .collect();
        let random = Random::from_seed(seed ^ u64::from_le_bytes(*b"nemesis!"));
        NemesisPlan { random, kinds: fault_kinds, nodes: nodes.to_vec() }
    }

    /// Draws a fault, preceded by the other fault that its kind requires, if any.
    fn fault(&mut self, after: Duration) -> Vec<PlannedFault> {
        let fault_kind = self.kinds[self.random.below(self.kinds.len() as u64) as usize];
        let spec = (fault_kind.draw)(&mut self.random, &self.nodes);
        let lasts =
            if self.random.chance(LONG_PROBABILITY) { LONG_DURATION } else { SHORT_DURATION };
        let lasts = whole_millis(self.random.duration(lasts));
        let fault = PlannedFault { kind: fault_kind.name, wish: spec, after, lasts };
        match fault_kind.under {
            None => vec![fault],
            Some(under) => {
                let before = whole_millis(self.random.duration(PREREQUISITE_LEAD));
                let spec = under(&mut self.random);
                let under = PlannedFault { wish: spec, lasts: before + lasts, ..fault.clone() };
                vec![under, PlannedFault { after: after + before, ..fault }]
            }
        }
    }
}

impl Iterator for NemesisPlan {
    type Item = Round;

    /// Returns `None` if there are no kinds of fault.
    fn next(&mut self) -> Option<Round> {
        if self.kinds.is_empty() {
            return None;
        }
        let calm = self.random.duration(ROUND_PAUSE);
        let mut faults = self.fault(Duration::ZERO);
        if self.random.chance(OVERLAP_PROBABILITY) {
            let after = whole_millis(self.random.duration(Duration::ZERO..faults[0].lasts));
            faults.extend(self.fault(after));
        }
        Some(Round { calm, faults })
    }
}

fn whole_millis(time: Duration) -> Duration {
    Duration::from_millis(time.as_millis() as u64)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::fault_kinds::FAULT_KINDS;
    use super::*;

    fn plan(seed: u64, nodes: u64) -> NemesisPlan {
        let fault_kinds: Vec<&NemesisFaultKind> = FAULT_KINDS.iter().collect();
        NemesisPlan::new(seed, &fault_kinds, &(1..=nodes).map(NodeId).collect::<Vec<_>>())
    }

    #[test]
    fn a_seed_gives_the_same_faults() {
        let rounds = |seed| plan(seed, 5).take(200).collect::<Vec<_>>();
        assert_eq!(rounds(7), rounds(7));
        assert_ne!(rounds(7), rounds(8));
        let seen: BTreeSet<&str> =
            rounds(7).iter().flat_map(|round| &round.faults).map(|fault| fault.kind).collect();
        assert_eq!(seen.len(), FAULT_KINDS.len(), "every kind occurs");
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
    fn a_plan_uses_only_allowed_kinds_that_fit_the_cluster() {
        let kinds: BTreeSet<&str> =
            plan(1, 3).take(300).flat_map(|round| round.faults).map(|fault| fault.kind).collect();
        assert!(!kinds.contains("rings") && kinds.contains("bridge"), "{kinds:?}");
        assert_eq!(NemesisPlan::new(1, &[], &[NodeId(1)]).next(), None);
    }
}
