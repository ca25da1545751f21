//! Runs steps on a real cluster, and shrinks those that fail to a short script.

use std::fmt::Write;
use std::time::{Duration, Instant};

use super::checks::{Baseline, Check, Checks};
use super::client::Writer;
use super::features::Feature;
use super::model::{Model, Outcome, Phase};
use super::step::{Accident, Setup, Step};
use super::system::{System, TIMED_OUT, programs};
use crate::support::programs::etcd;
use crate::support::wait::wait_at_most;

/// Time in which a check must come to hold.
pub const CHECK_TIMEOUT: Duration = Duration::from_secs(40);

/// The same while steps are shrunk, when most runs fail.
const SHRINKING_CHECK_TIMEOUT: Duration = Duration::from_secs(8);

/// A check that did not hold.
#[derive(Clone, Debug)]
pub struct Finding {
    pub check: Check,
    pub problem: String,
    /// The steps up to the one after which it failed.
    pub steps: Vec<Step>,
}

/// Returns the steps whose results the model can predict, in order. It adds those that restart the
/// cluster without faults, because only then every acknowledged write must be readable from disk.
pub fn complete(setup: Setup, steps: &[Step]) -> Vec<(Step, Model, Outcome)> {
    let mut model = Model::new(setup);
    let predict = |step: &Step| {
        let (next, outcome) = model.after(step)?;
        model = next.clone();
        Some((step.clone(), next, outcome))
    };
    let end = [Step::Use(Feature::RemoveFork), Step::Down, Step::Up, Step::Down];
    steps.iter().chain(&end).filter_map(predict).collect()
}

/// Runs the steps. A check that has failed is skipped from then on, so that the run can find more.
pub fn run(setup: Setup, steps: &[Step], timeout: Duration) -> Vec<Finding> {
    let mut system = System::new(setup);
    let mut writer = Writer::start();
    let mut findings: Vec<Finding> = Vec::new();
    let mut done = Vec::new();
    let mut before = Model::new(setup);
    let planned = complete(setup, steps);
    // The model need not predict a remedy that comes just before the final down, up and down.
    let final_restart = planned.len().saturating_sub(3);
    for (step, model, outcome) in planned {
        if done.len() == final_restart
            && matches!(step, Step::Down)
            && before.phase == Phase::Up
            && before.has_supervisor
            && let Err(problem) = super::diagnosis::follow_remedy(&system)
        {
            findings.push(Finding { check: Check::Diagnosis, problem, steps: done.clone() });
        }
        // Another test may take the port of a node that is down.
        let mut staying = &before.running() & &model.running();
        if matches!(step, Step::DisturbFiles(Accident::CopySegments, _)) {
            // A copy stays exact only while nobody writes.
            staying.clear();
        }
        writer.write_to(&system.root, system.client_addresses(&staying));
        if model.phase == Phase::Missing {
            writer = Writer::start();
        }
        done.push(step.clone());
        let finding = |check, problem| Finding { check, problem, steps: done.clone() };
        let baseline = Baseline::take(&system, &writer);
        let performed = perform(&system, &step.command(&setup), outcome)
            .and_then(|()| learn_addresses(&mut system, &before, &model));
        if let Err(problem) = performed {
            findings.push(finding(Check::Command, problem));
            break;
        }
        system.update_clients(model.features);
        writer.write_to(&system.root, system.client_addresses(&model.running()));
        let checks =
            Checks { system: &system, model: &model, writer: &writer, step: &step, baseline };
        for check in Check::ALL {
            if findings.iter().any(|it| it.check == check) {
                continue;
            }
            if let Err(problem) = wait_at_most(timeout, || checks.attempt(check)) {
                findings.push(finding(check, problem));
                if check.ends_the_run() {
                    return findings;
                }
            }
        }
        before = model;
    }
    findings
}

/// Asks for the nodes' addresses if they may have changed: with a new supervisor or a new member.
fn learn_addresses(system: &mut System, before: &Model, after: &Model) -> Result<(), String> {
    let is_news = !before.has_supervisor || before.members() != after.members();
    if is_news && after.has_supervisor {
        system.update_addresses()?;
    }
    let is_news = is_news || !before.features.has_named_client || before.learners != after.learners;
    if is_news && after.has_supervisor && after.features.has_named_client {
        wait_at_most(CHECK_TIMEOUT, || system.update_relays(after))?;
    }
    Ok(())
}

fn perform(system: &System, command: &str, expected: Outcome) -> Result<(), String> {
    let output = system.shell(command);
    let problem = match (output.code, expected) {
        (TIMED_OUT, _) => "hangs",
        (0, Outcome::Refused) => "succeeds, but should be refused",
        (0, Outcome::Done) => return Ok(()),
        (_, Outcome::Refused) if output.err.contains("error: ") => return Ok(()),
        _ => "fails",
    };
    Err(format!("`{command}` {problem}: {}{}", output.out, output.err))
}

/// Removes steps for as long as the same check still fails, or until the time is up.
pub fn shrink(setup: Setup, mut finding: Finding, limit: Duration) -> Finding {
    let start = Instant::now();
    let mut length = finding.steps.len() / 2;
    while length > 0 {
        // The first step creates the cluster.
        let mut first = 1;
        while first < finding.steps.len() && start.elapsed() < limit {
            let mut fewer = finding.steps.clone();
            fewer.drain(first..fewer.len().min(first + length));
            let found = run(setup, &fewer, SHRINKING_CHECK_TIMEOUT);
            let is_better =
                |it: &Finding| it.check == finding.check && it.steps.len() < finding.steps.len();
            match found.into_iter().find(is_better) {
                Some(shorter) => finding = shorter,
                None => first += length,
            }
        }
        length /= 2;
    }
    finding
}

/// Returns a shell script that repeats the steps of a finding, and then shows the cluster.
pub fn script(setup: Setup, finding: &Finding) -> String {
    let mut text = format!(
        "#!/bin/sh\n\
         PROGRAMS=${{PROGRAMS:-'{}'}}\n\
         ETCD=${{ETCD:-'{}'}}\n\
         KVRAFT_HOME=$(mktemp -d)\n\
         export KVRAFT_HOME PATH=\"$KVRAFT_HOME/bin:$PATH\"\n\
         trap 'kvctl down; kvctl --name twin down 2>/dev/null; rm -rf \"$KVRAFT_HOME\"' EXIT\n\
         {}\
         settle() {{ sleep 2; }}\n\
         install_programs\n\n",
        programs().display(),
        etcd(),
        setup.prelude()
    );
    for step in &finding.steps {
        writeln!(text, "{}; settle", step.command(&setup)).unwrap();
    }
    for line in format!("{:?} check: {}", finding.check, finding.problem).lines() {
        writeln!(text, "# {line}").unwrap();
    }
    text + "kvctl status; kvctl chaos status; kvctl put k v\n"
}
