//! Reduction of a failing scenario to the steps that the failure needs.

use crate::search::scenarios::with_steps;
use kvraft_chaos::scenario::{Scenario, Step};

/// Number of runs without a step that must succeed before the step counts as needed.
const ATTEMPTS: usize = 2;

/// Runs of the program.
#[allow(async_fn_in_trait, reason = "experiments run on one thread")]
pub trait Runner {
    type Error;

    /// Returns true if the program still fails with `smaller`, which lacks the step `removed`.
    async fn fails_without(
        &mut self,
        removed: &Step,
        smaller: &Scenario,
    ) -> Result<bool, Self::Error>;
}

/// Removes the steps without which the program still fails. At least one stays.
pub async fn reduce<R: Runner>(
    mut scenario: Scenario,
    runner: &mut R,
) -> Result<Scenario, R::Error> {
    for index in (0..scenario.steps.len()).rev() {
        let mut steps = scenario.steps.clone();
        let removed = steps.remove(index);
        let Some(smaller) = with_steps(&scenario, steps).ok().filter(|it| !it.steps.is_empty())
        else {
            continue;
        };
        for _ in 0..ATTEMPTS {
            if runner.fails_without(&removed, &smaller).await? {
                scenario = smaller;
                break;
            }
        }
    }
    Ok(scenario)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use kvraft_chaos::scenario::{Source, read};

    /// Program that needs two faults to fail, and then fails in every other run.
    #[derive(Default)]
    struct Flaky {
        fails: bool,
    }

    impl Runner for Flaky {
        type Error = ();

        async fn fails_without(&mut self, _: &Step, scenario: &Scenario) -> Result<bool, ()> {
            let has = |text: &str| scenario.steps.iter().any(|step| step.text == text);
            let can_fail = has("isolate 1") && has("pause 3");
            self.fails ^= can_fail;
            Ok(can_fail && !self.fails)
        }
    }

    #[test]
    fn only_the_needed_steps_stay_although_the_failure_is_flaky() {
        let steps = ["isolate 1", "pause 2", "pause 3", "isolate 2"];
        let steps = steps.map(|text| format!("{{ do = '{text}', for = '1s' }}")).join(",");
        let text = &format!("name = 'a'\nteaches = 'b'\nlasts = '9s'\nstep = [{steps}]");
        let scenario = read(Source { name: "", text }).unwrap();
        let reduced = reduce(scenario, &mut Flaky::default()).now_or_never();
        let texts: Vec<_> = reduced.unwrap().unwrap().steps.into_iter().map(|it| it.text).collect();
        assert_eq!(texts, ["isolate 1", "pause 3"]);
    }
}
