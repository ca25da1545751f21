//! Parts of a scenario that an engine does not support.

use kvraft_chaos::scenario::action::{AdminStep, StepAction};
use kvraft_chaos::scenario::{Diagnostic, Scenario, Step};
use kvraft_config::settings::{Change, Edit};
use kvraft_supervisor::engine::{Engine, Feature};

/// Returns the reasons why the scenario cannot run on `engine`.
pub fn check_engine(scenario: &Scenario, engine: &'static dyn Engine) -> Vec<Diagnostic> {
    let mut errors = Vec::new();
    if scenario.lease
        && let Err(refusal) = engine.require(Feature::LeaseReads, "`lease = true`")
    {
        let help = "leave it out: etcd confirms every linearizable read with a majority";
        errors.push(Diagnostic::new(0..0, refusal.to_string()).help(help));
    }
    errors.extend(scenario.steps.iter().filter_map(|step| check_step(step, engine)));
    errors
}

pub fn check_step(step: &Step, engine: &'static dyn Engine) -> Option<Diagnostic> {
    match &step.action {
        StepAction::Fault(fault) => {
            let refusal = engine.check_fault(fault).err()?;
            Some(Diagnostic::new(step.at.clone(), refusal.to_string()))
        }
        StepAction::Admin(AdminStep::Snapshot) => {
            let refusal = engine.require(Feature::SnapshotOnRequest, "`snapshot now`").err()?;
            let help = "make it take snapshots often: etcd_flags = [\"--snapshot-count=100\"]";
            Some(Diagnostic::new(step.at.clone(), refusal.to_string()).help(help))
        }
        StepAction::Admin(AdminStep::Configure { settings }) => {
            let mut edits = settings.iter().flat_map(|setting| setting.parse::<Edit>());
            let edit = edits.find(|edit| edit.setting.change != Change::AtOnce)?;
            let what = format!("the setting `{}`", edit.key());
            let refusal = engine.require(Feature::NodeSettings, &what).err()?;
            Some(Diagnostic::new(step.at.clone(), refusal.to_string()))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_chaos::scenario::{Source, read};
    use kvraft_supervisor::engine::{Etcd, Kvraft};

    #[test]
    fn etcd_gets_its_flags_and_refuses_by_name_what_it_lacks() {
        let text = "name = ''\nteaches = ''\nlasts = '9s'\nlease = true\netcd_flags = ['--a=1']\n\
                    step = [{ do = 'loss 5%' }, { do = 'disk slow 1 5s' }, { do = 'compact' },\n\
                    { do = 'defrag' }, { do = 'snapshot now' }, { do = 'heal' }]";
        let scenario = read(Source { name: "", text }).unwrap();
        assert_eq!(scenario.etcd_flags, ["--a=1"]);
        let errors = check_engine(&scenario, &Etcd);
        let names: Vec<_> = errors.iter().map(|it| it.what.split('`').nth(1).unwrap()).collect();
        assert_eq!(names, ["lease = true", "loss", "snapshot now"]);
        assert_eq!(check_engine(&scenario, &Kvraft), []);
    }
}
