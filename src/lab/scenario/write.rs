//! Writer of scenario files.

use std::collections::BTreeSet;
use std::time::Duration;

use toml::Value;

use super::action::StepAction;
use super::model::Scenario;
use super::trigger::{Condition, PHRASES};

/// Returns a file with the scenario's steps. It omits the workload and the expectations.
pub fn steps_to_toml(scenario: &Scenario) -> String {
    let faults = scenario.steps.iter().filter_map(|step| match &step.action {
        StepAction::ClientFault(injection) => Some(&injection.clients),
        _ => None,
    });
    let clients: BTreeSet<_> = faults.flatten().map(|fault| fault.client.as_str()).collect();
    let flags = &scenario.etcd_flags;
    let mut text = table([
        ("name", Some(scenario.name.as_str().into())),
        ("teaches", Some(scenario.teaches.as_str().into())),
        ("test", scenario.test.as_deref().map(Value::from)),
        ("starts_first", scenario.starts_first.as_deref().map(Value::from)),
        ("nodes", Some((scenario.nodes as i64).into())),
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
