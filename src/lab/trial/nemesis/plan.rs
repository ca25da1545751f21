//! Draws the faults, their times and their durations from the seed.
//!
//! A round has one fault, or two that overlap, and some faults have two parts. A short pause
//! precedes each round, so that the effects of the previous one can be seen. Most faults are short,
//! because failures occur when faults begin or end. One in ten is long enough for leases to expire.
//! Every kind has its turn before any has another. Aimed sequences run between these rounds.

use std::time::Duration;

use super::admin_kinds::AdminFaultKind;
use super::pace::Pace;
use super::sequences::{KINDS, SEQUENCES, Sequence};
use kvraft_chaos::FaultSpec;
use kvraft_chaos::catalog::RandomFault;
use kvraft_chaos::scenario::action::StepAction;
use kvraft_chaos::scenario::trigger::Condition;
use kvraft_chaos::scenario::{AdminAction, Step};
use kvraft_config::Timings;
use kvraft_types::{NodeId, Random};

/// Step with its delay after the start of its round.
type TimedStep = (Duration, Step);

/// Endless sequence of rounds.
#[derive(Clone, Debug)]
pub struct NemesisPlan {
    pub(super) random: Random,
    kinds: Vec<&'static RandomFault>,
    /// Kinds that have not had their turn yet, the next one last.
    due_kinds: Vec<&'static RandomFault>,
    pub(super) sequences: Vec<&'static Sequence>,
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

// Times with default timings.
/// Time for which a refused fault is retried. For example, a fault that targets the leader is
/// refused while there is none.
const RETRY_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for a compaction or a defragmentation.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Time limit for adding or removing a voter.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(30);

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
            admin_kinds: Vec::new(),
            is_first_round: true,
            nodes: nodes.to_vec(),
            pace: Pace::default(),
        }
    }

    /// Adds the sequences that the kinds and the number of nodes allow.
    pub(crate) fn with_sequences(self) -> NemesisPlan {
        let fits = |sequence: &&Sequence| {
            sequence.min_nodes <= self.nodes.len()
                && sequence.needs.iter().all(|name| self.has(name))
        };
        NemesisPlan { sequences: SEQUENCES.iter().filter(fits).collect(), ..self }
    }

    /// Returns true if the plan has the kind of fault with this name.
    pub(super) fn has(&self, name: &str) -> bool {
        self.kinds.iter().any(|kind| kind.name == name)
            || self.admin_kinds.iter().any(|kind| kind.name() == name)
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

    /// Returns the steps of the next round. The last one waits until the round is over.
    pub(super) fn next_round(&mut self) -> Vec<Step> {
        let calm = self.random.duration(self.pace.pause());
        let mut timed = if self.kinds.is_empty() { Vec::new() } else { self.fault(Duration::ZERO) };
        let span = timed.first().and_then(|(_, step)| step.lasts).unwrap_or(calm);
        if !timed.is_empty() && self.random.chance(OVERLAP_PROBABILITY) {
            let after = whole_millis(self.random.duration(Duration::ZERO..span));
            timed.extend(self.fault(after));
        }
        timed.extend(self.requests(span));
        timed.sort_by_key(|(after, _)| *after);
        let mut steps = vec![Step::next(StepAction::Nothing).after(calm)];
        let mut previous = Duration::ZERO;
        for (after, step) in timed {
            steps.push(step.after(after - std::mem::replace(&mut previous, after)));
        }
        steps.push(Step { is_awaited: true, ..Step::awaiting(Condition::FaultsOver, None) });
        steps
    }

    /// Draws the operators' requests that accompany the first `span` of a round.
    fn requests(&mut self, span: Duration) -> Vec<TimedStep> {
        let share = 1.0 / (self.kinds.len() + self.admin_kinds.len()) as f64;
        // With sequences between them, a run has only few rounds.
        let is_due = std::mem::take(&mut self.is_first_round) && !self.sequences.is_empty();
        let mut requests = Vec::new();
        for kind in self.admin_kinds.clone() {
            let least = if kind == AdminFaultKind::Compact { COMPACT_PROBABILITY } else { 0.0 };
            if self.random.chance(share.max(least)) || is_due {
                requests.push((self.random.duration(Duration::ZERO..span), self.request(kind)));
            }
        }
        requests
    }

    fn request(&mut self, kind: AdminFaultKind) -> Step {
        let random = &mut self.random;
        let node = self.nodes[random.below(self.nodes.len() as u64) as usize];
        let keep = if random.chance(0.5) { 0 } else { random.below(MAX_KEPT_REVISIONS) };
        let stays = random.duration(self.pace.short());
        let leads = random.chance(0.5);
        let (action, timeout) = match kind {
            AdminFaultKind::Compact => (AdminAction::Compact { node, keep }, REQUEST_TIMEOUT),
            AdminFaultKind::Defrag => (AdminAction::Defragment(vec![node]), REQUEST_TIMEOUT),
            AdminFaultKind::Member => (AdminAction::ExtraVoter { leads, stays }, MEMBER_TIMEOUT),
        };
        self.step(kind.name(), StepAction::Resolved(action), self.pace.timeout(timeout))
    }

    /// Draws a fault, preceded by the other fault that its kind requires, if any.
    fn fault(&mut self, after: Duration) -> Vec<TimedStep> {
        let kind = self.next_kind();
        let spec = kind.draw(&mut self.random, &self.nodes);
        let lasts =
            if self.random.chance(LONG_PROBABILITY) { self.pace.long() } else { self.pace.short() };
        let lasts = whole_millis(self.random.duration(lasts));
        let mut faults: Vec<(Duration, FaultSpec, Duration)> = Vec::new();
        let mut lead = Duration::ZERO;
        if kind.prerequisite.is_some() {
            lead = whole_millis(self.random.duration(PREREQUISITE_LEAD));
            let prerequisite = kind.draw_prerequisite(&mut self.random);
            faults.extend(prerequisite.map(|spec| (after, spec, lead + lasts)));
        }
        faults.push((after + lead, spec, lasts));
        let to_step =
            |(after, spec, lasts)| (after, self.step(kind.name, StepAction::Fault(spec), lasts));
        faults.into_iter().map(to_step).collect()
    }

    fn step(&self, name: &str, action: StepAction, lasts: Duration) -> Step {
        Step {
            name: Some(name.to_owned()),
            lasts: Some(lasts),
            patience: Some(self.pace.timeout(RETRY_TIMEOUT)),
            ..Step::next(action)
        }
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

    fn rounds(mut plan: NemesisPlan, count: usize) -> Vec<Vec<Step>> {
        (0..count).map(|_| plan.next_round()).collect()
    }

    fn names(rounds: Vec<Vec<Step>>) -> BTreeSet<String> {
        rounds.into_iter().flatten().filter_map(|step| step.name).collect()
    }

    #[test]
    fn a_seed_gives_the_same_faults() {
        assert_eq!(rounds(plan(7, 5), 200), rounds(plan(7, 5), 200));
        assert_ne!(rounds(plan(7, 5), 200), rounds(plan(8, 5), 200));
        let kinds = random_faults().count();
        assert_eq!(names(rounds(plan(7, 5), kinds)).len(), kinds, "every kind has its turn");
    }

    #[test]
    fn five_minutes_contain_at_least_two_hundred_faults() {
        for seed in 0..20 {
            let mut time = Duration::ZERO;
            let mut end = Duration::ZERO;
            let mut faults = 0;
            for step in rounds(plan(seed, 5), 1_000).into_iter().flatten() {
                time = if step.is_awaited { end } else { time + step.trigger.wait };
                end = end.max(time + step.lasts.unwrap_or_default());
                faults += u32::from(step.name.is_some() && time < Duration::from_secs(300));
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
                let steps = rounds(plan(1, 5).with_timings(&timings), 1_000).into_iter().flatten();
                steps
                    .filter_map(|step| step.lasts)
                    .take(1_000)
                    .filter(|lasts| *lasts > time)
                    .count()
            };
            let election = Duration::from_millis(millis) * slow;
            assert!(longer_than(election) > 900, "{timings:?}");
            assert!(longer_than(election * 2 + Duration::from_secs(2)) > 50, "{timings:?}");
        }
    }

    #[test]
    fn every_admin_kind_occurs_and_at_most_once_in_a_round() {
        for plan in [plan(1, 3), NemesisPlan::new(1, &[], &[NodeId(1)])] {
            let rounds = rounds(plan.with_admin_kinds(&AdminFaultKind::ALL.repeat(2)), 200);
            for kind in AdminFaultKind::ALL {
                let is_of_kind = |step: &&Step| step.name.as_deref() == Some(kind.name());
                let counts = rounds.iter().map(|round| round.iter().filter(is_of_kind).count());
                assert_eq!(counts.max(), Some(1), "{kind:?}");
            }
        }
    }

    #[test]
    fn a_plan_uses_only_allowed_kinds_that_fit_the_cluster() {
        let kinds = names(rounds(plan(1, 3), 300));
        assert!(!kinds.contains("rings") && kinds.contains("bridge"), "{kinds:?}");
        assert!(names(rounds(NemesisPlan::new(1, &[], &[NodeId(1)]), 9)).is_empty());
    }
}
