//! Compares the diagnosis with the model, and tries its remedy.

use super::checks::{ensure, items};
use super::model::Model;
use super::network::Service;
use super::run::CHECK_TIMEOUT;
use super::system::System;
use crate::support::wait::wait_at_most;

pub fn compare(system: &System, model: &Model) -> Result<(), String> {
    let status = system.json("status")?;
    let lines = Vec::from_iter(items(&status["diagnosis"]).filter_map(|line| line.as_str()));
    // Released programs have no diagnosis.
    let Some(headline) = lines.first() else { return Ok(()) };
    let service = model.service();
    let continues = headline.ends_with("writes continue");
    let is_right = match service {
        Service::Unknown => true,
        Service::None => !continues,
        Service::Whole(_) | Service::Partial => continues,
    };
    ensure(is_right, || format!("the diagnosis is wrong about writes: {lines:?}"))?;
    let named = lines.iter().filter(|line| line.starts_with("injected fault")).count();
    ensure(named == model.faults.len(), || format!("{lines:?} should name {:?}", model.faults))
}

/// Runs the remedy once, as printed. No problem and no fault may remain.
pub fn follow_remedy(system: &System) -> Result<(), String> {
    let status = system.json("status")?;
    for command in items(&status["remedy"]).filter_map(|command| command.as_str()) {
        let output = system.shell(command);
        ensure(output.code == 0, || format!("the remedy `{command}` fails: {}", output.err))?;
    }
    wait_at_most(CHECK_TIMEOUT, || {
        let after = system.json("status")?;
        ensure(items(&after["remedy"]).count() == 0, || {
            format!("the remedy {} leaves {}", status["remedy"], after["diagnosis"])
        })
    })
}
