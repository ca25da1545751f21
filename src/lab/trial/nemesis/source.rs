//! Order of the rounds and the sequences of a nemesis.

use std::time::Duration;

use super::admin_kinds::AdminFaultKind;
use super::plan::{NemesisPlan, shuffle};
use super::sequences::{Sequence, Voters};
use kvraft_chaos::scenario::action::{Healed, StepAction};
use kvraft_chaos::scenario::trigger::{Condition, Moment};
use kvraft_chaos::scenario::{AdminAction, Step};
use kvraft_types::Random;

/// Number of sequences before the first random round.
const OPENING_SEQUENCES: usize = 3;
/// Number of sequences before each later round. A minute then has time for all of them.
const SEQUENCES_PER_ROUND: usize = 2;
/// Time after which a sequence continues without its moment, with default timings.
const MOMENT_TIMEOUT: Duration = Duration::from_millis(2_500);
/// Time after which a fault of a sequence ends if nobody heals it, with default timings.
const FAULT_LIFETIME: Duration = Duration::from_secs(8);

/// Parts of sequences that not every cluster allows.
#[derive(Clone, Copy)]
pub(super) struct Permissions {
    pub may_burst: bool,
    pub may_discard_logs: bool,
}

pub(super) struct Nemesis {
    plan: NemesisPlan,
    permissions: Permissions,
    /// Source of the sequences' seeds. Their number does not change the rounds.
    seeds: Random,
    finished_sequences: usize,
    /// Number of sequences before the next round.
    due_sequences: usize,
    /// While a sequence waits for a working cluster: the end of the wait, and the writes before it.
    wait: Option<(Duration, u64)>,
}

impl Nemesis {
    pub fn new(plan: NemesisPlan, permissions: Permissions) -> Nemesis {
        Nemesis {
            seeds: Random::from_seed(plan.random.clone().bits()),
            plan,
            permissions,
            finished_sequences: 0,
            due_sequences: OPENING_SEQUENCES,
            wait: None,
        }
    }

    /// Returns the next round or sequence, or nothing while a sequence waits. `writes` counts the
    /// acknowledged writes, and `voters` is `None` if the cluster has no leader or a starting node.
    pub fn next_steps(&mut self, now: Duration, writes: u64, voters: Option<Voters>) -> Vec<Step> {
        let sequences = &self.plan.sequences;
        if self.due_sequences == 0 || sequences.is_empty() {
            self.due_sequences = SEQUENCES_PER_ROUND;
            return self.plan.next_round();
        }
        let sequence = sequences[self.finished_sequences % sequences.len()];
        let timeout = self.plan.pace.timeout(MOMENT_TIMEOUT);
        let (end, earlier_writes) = *self.wait.get_or_insert((now + timeout, writes));
        let steps = match voters {
            Some(voters) if writes > earlier_writes => self.steps_of(sequence, voters),
            _ if now < end => return Vec::new(),
            // The sequence gets the next turn too.
            _ => Vec::new(),
        };
        self.wait = None;
        self.due_sequences -= 1;
        steps
    }

    fn steps_of(&mut self, sequence: &Sequence, mut voters: Voters) -> Vec<Step> {
        self.finished_sequences += 1;
        let mut random = Random::from_seed(self.seeds.bits());
        if voters.followers.len() + 1 < sequence.min_nodes {
            return Vec::new();
        }
        shuffle(&mut voters.followers, &mut random);
        let mut steps = (sequence.steps)(&voters, &mut random);
        steps.retain(|step| self.allows(step));
        for step in &mut steps {
            let pace = self.plan.pace;
            // A fault that comes late would miss its moment.
            step.patience = Some(match step.trigger.condition {
                Condition::Next => Duration::ZERO,
                _ => pace.timeout(MOMENT_TIMEOUT),
            });
            step.lasts = step.lasts.or(Some(pace.timeout(FAULT_LIFETIME)));
        }
        steps.push(Step::next(StepAction::Heal(Healed::All)));
        steps
    }

    fn allows(&self, step: &Step) -> bool {
        let Permissions { may_burst, may_discard_logs } = self.permissions;
        match (&step.action, step.trigger.condition) {
            (StepAction::Fault(_), _) => step.name.as_ref().is_some_and(|name| self.plan.has(name)),
            (StepAction::Resolved(AdminAction::Compact { .. }), _) => {
                self.plan.has(AdminFaultKind::Compact.name())
            }
            (StepAction::Resolved(AdminAction::Burst(_)), _) => may_burst,
            (StepAction::Resolved(AdminAction::DiscardLogs), _)
            | (_, Condition::Moment(Moment::SnapshotInstall)) => may_discard_logs,
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_chaos::catalog::random_faults;
    use kvraft_types::NodeId;

    const SECOND: Duration = Duration::from_secs(1);

    fn nemesis(kinds: &[&str], is_permitted: bool) -> Nemesis {
        let kinds = Vec::from_iter(random_faults().filter(|kind| kinds.contains(&kind.name)));
        let plan = NemesisPlan::new(1, &kinds, &[1, 2, 3].map(NodeId)).with_sequences();
        Nemesis::new(plan, Permissions { may_burst: is_permitted, may_discard_logs: is_permitted })
    }

    fn voters() -> Option<Voters> {
        Some(Voters { leader: NodeId(1), followers: vec![NodeId(2), NodeId(3)] })
    }

    #[test]
    fn a_sequence_waits_for_a_write_and_yields_to_a_round_if_none_comes() {
        let mut nemesis = nemesis(&["pause"], true);
        let mut batches = (0..).map(|time| (time, nemesis.next_steps(SECOND * time, 0, voters())));
        let (time, round) = batches.find(|(_, steps)| !steps.is_empty()).unwrap();
        assert!(SECOND * time >= MOMENT_TIMEOUT * OPENING_SEQUENCES as u32, "{time}");
        assert_eq!(round.last().unwrap().trigger.condition, Condition::FaultsOver);

        assert_eq!(nemesis.next_steps(SECOND * time, 0, voters()), []);
        assert_eq!(nemesis.next_steps(SECOND * time, 1, None), []);
        let sequence = nemesis.next_steps(SECOND * time, 1, voters());
        assert_eq!(sequence.last().unwrap().action, StepAction::Heal(Healed::All));
    }

    #[test]
    fn sequences_keep_to_the_chosen_kinds_and_the_permissions() {
        for is_permitted in [false, true] {
            let kinds = ["partition", "isolate", "kill"];
            let mut nemesis = nemesis(&kinds, is_permitted);
            let batches = (0..100).map(|writes| nemesis.next_steps(SECOND, writes, voters()));
            let steps = Vec::from_iter(batches.flatten());
            let mut names = steps.iter().filter_map(|step| step.name.as_deref());
            assert!(names.all(|name| kinds.contains(&name)));
            let has = |action| {
                steps
                    .iter()
                    .any(|step| step.action == StepAction::Resolved(AdminAction::clone(action)))
            };
            assert_eq!(has(&AdminAction::Burst(NodeId(1))), is_permitted);
            assert_eq!(has(&AdminAction::DiscardLogs), is_permitted);
            assert!(!has(&AdminAction::Compact { node: NodeId(1), keep: 0 }));
        }
    }
}
