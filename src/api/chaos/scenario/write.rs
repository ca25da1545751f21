//! Writer of scenario files.

use std::collections::BTreeSet;
use std::time::Duration;

use toml::Value;

use super::action::StepAction;
use super::model::Scenario;
use super::trigger::{Condition, PHRASES};

/// Returns a file with the scenario's steps. It omits the table `workload` and the expectations.
pub fn steps_to_toml(scenario: &Scenario) -> String {
    let faults = scenario.steps.iter().filter_map(|step| match &step.action {
        StepAction::ClientFault(injection) => Some(&injection.clients),
        _ => None,
    });
    let clients: BTreeSet<_> = faults.flatten().map(|fault| fault.client.as_str()).collect();
    let workloads = Vec::from_iter(scenario.workloads.iter().map(|kind| kind.name()));
    let flags = &scenario.etcd_flags;
    let mut text = table([
        ("name", Some(scenario.name.as_str().into())),
        ("teaches", Some(scenario.teaches.as_str().into())),
        ("test", scenario.test.as_deref().map(Value::from)),
        ("starts_first", scenario.starts_first.as_deref().map(Value::from)),
        ("nodes", Some((scenario.nodes as i64).into())),
        ("seed", i64::try_from(scenario.seed).ok().filter(|seed| *seed != 0).map(Value::from)),
        ("workloads", (!workloads.is_empty()).then(|| workloads.into())),
        ("lease", scenario.lease.then(|| true.into())),
        ("etcd_flags", (!flags.is_empty()).then(|| flags.clone().into())),
        ("clients", (!clients.is_empty()).then(|| Vec::from_iter(clients).into())),
        ("lasts", Some(time(scenario.lasts))),
    ]);
    for step in &scenario.steps {
        let condition = match step.trigger.condition {
            _ if let Some(calls) = &step.calls => ("when", Some(calls.to_string().into())),
            Condition::At(at) => ("at", Some(time(at))),
            Condition::Writes(count) => ("when", Some(format!("{count} writes").into())),
            other => ("when", PHRASES.iter().find(|it| it.1 == other).map(|it| it.0.into())),
        };
        let flap = step.flap.map(|it| format!("{}ms/{}ms", it.on_millis, it.off_millis).into());
        text += "\n[[step]]\n";
        text += &table([
            condition,
            ("wait", (!step.trigger.wait.is_zero()).then(|| time(step.trigger.wait))),
            ("do", (!step.text.is_empty()).then(|| step.text.as_str().into())),
            ("for", step.lasts.map(time)),
            ("flap", flap),
            ("live_only", step.is_live_only.then(|| true.into())),
        ]);
    }
    text
}

fn table(fields: impl IntoIterator<Item = (&'static str, Option<Value>)>) -> String {
    fields.into_iter().filter_map(|(key, value)| Some(format!("{key} = {}\n", value?))).collect()
}

fn time(time: Duration) -> Value {
    match time.subsec_millis() {
        0 => format!("{}s", time.as_secs()).into(),
        _ => format!("{}ms", time.as_millis()).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::{random_faults, random_liar};
    use crate::link::{Distribution, Policy};
    use crate::scenario::action::AdminStep;
    use crate::scenario::{Source, Step, read};
    use crate::{FaultSpec, Links, NodeSelector};
    use kvraft_core_api::Algorithm;
    use kvraft_types::{NodeId, Random};

    /// Writes the commands as the steps of a file, and returns the actions that it reads back.
    fn read_back(commands: Vec<String>, lasts: Option<Duration>) -> Vec<StepAction> {
        let step = |text| Step { lasts, ..Step::at(Duration::ZERO, StepAction::Nothing, text) };
        let text = steps_to_toml(&Scenario {
            name: "written".to_owned(),
            teaches: "Nothing.".to_owned(),
            nodes: 5,
            lasts: Duration::from_secs(5),
            steps: commands.into_iter().map(step).collect(),
            ..Scenario::default()
        });
        let scenario = read(Source { name: "written", text: &text });
        let scenario = scenario.unwrap_or_else(|errors| panic!("{text}{errors:?}"));
        scenario.steps.into_iter().map(|step| step.action).collect()
    }

    fn assert_reads_back(spec: &FaultSpec) {
        let lasts = (!spec.is_momentary()).then_some(Duration::from_secs(1));
        let parts = Vec::from_iter(read_back(spec.commands(), lasts).into_iter().map(|action| {
            let StepAction::Fault(part) = action else { panic!("{action:?}") };
            part
        }));
        assert_eq!(Vec::from_iter(parts.iter().flat_map(FaultSpec::kinds)), spec.kinds(), "{spec}");
        assert_eq!(Vec::from_iter(parts.iter().flat_map(FaultSpec::commands)), spec.commands());
        if let [whole] = &parts[..] {
            assert_eq!(whole.to_string(), spec.to_string());
        }
    }

    #[test]
    fn every_random_fault_is_read_back_from_its_commands() {
        let nodes = Vec::from_iter((1..=5).map(NodeId));
        let random = &mut Random::from_seed(1);
        for kind in random_faults().chain(Algorithm::ALL.map(random_liar)) {
            for _ in 0..50 {
                assert_reads_back(&kind.draw(random, &nodes));
                kind.draw_prerequisite(random).iter().for_each(assert_reads_back);
            }
        }
    }

    #[test]
    fn options_that_no_random_fault_has_are_read_back() {
        let delay = Duration::from_micros(1_500);
        for policy in [
            Policy::cut(),
            Policy { loss: 0.2, loss_burst: 3.0, ..Policy::default() },
            Policy {
                delay,
                jitter: delay,
                distribution: Distribution::LongTail,
                ..Policy::default()
            },
            Policy { delay, rate: Some(1_000), duplicate: 1.0, ..Policy::default() },
        ] {
            let spec = FaultSpec::Link { links: Links::All, policy };
            let parts = read_back(spec.commands(), Some(Duration::from_secs(1)));
            let policies = parts.iter().map(|part| match part {
                StepAction::Fault(FaultSpec::Link { policy, .. }) => policy.to_string(),
                other => panic!("{other:?}"),
            });
            assert!(policies.into_iter().all(|part| spec.to_string().contains(&part)), "{spec}");
            assert_eq!(parts.len(), spec.kinds().len());
        }
    }

    #[test]
    fn every_request_of_an_operator_is_read_back() {
        use AdminStep::*;
        let node = NodeSelector::Node(NodeId(2));
        let nodes = || vec![node, NodeSelector::Leader];
        let requests = [
            Kill { nodes: nodes() },
            Restart { nodes: nodes() },
            Stop { nodes: nodes() },
            Start { nodes: nodes() },
            Transfer { to: None },
            Transfer { to: Some(node) },
            Add { learner: true, region: None },
            Add { learner: false, region: None },
            Replace { node },
            Configure { settings: vec!["quota=1GiB".to_owned(), "history=5m".to_owned()] },
            RestartCluster,
            Backup { file: Some("a/b.snap".to_owned()) },
            Run { command: "echo --all  'a | b'".to_owned() },
            Promote { node },
            Remove { node },
            Snapshot,
            Compact,
            Defragment { nodes: nodes() },
        ];
        let commands = requests.iter().map(ToString::to_string).collect();
        assert_eq!(read_back(commands, None), requests.map(StepAction::Admin));
    }
}
