//! Whether a scenario can run on a cluster, and what `--skip-unsupported` leaves out.

use super::Run;
use kvraft_chaos::scenario::lint::check_leaderless;
use kvraft_chaos::scenario::{Diagnostic, Scenario, Step};
use kvraft_cli::failure::Failure;
use kvraft_cli::monitor::ops::Up;
use kvraft_control::{AlertWindows, MonitoringRequest, MonitoringStatus};
use kvraft_core_api::Algorithm;
use kvraft_supervisor::engine::Engine;
use kvraft_trial::engine_fit::{check_engine, check_step};
use kvraft_trial::program_link::check_without_program;

pub struct Target<'a> {
    pub engine: &'static dyn Engine,
    pub algorithms: &'a [Algorithm],
    pub monitoring: Monitoring<'a>,
}

pub enum Monitoring<'a> {
    /// The cluster has not been asked yet.
    Unknown,
    OfNewCluster,
    Running(&'a MonitoringStatus),
}

impl Target<'_> {
    /// Leaves out what the command may skip. Returns the reasons why the rest cannot run.
    pub fn fit(&self, command: &Run, scenario: &mut Scenario) -> Vec<Diagnostic> {
        let without_alerts = self.why_without_alerts(scenario);
        if command.skip_unsupported {
            scenario.skip_steps(|step| Some(check_step(step, self.engine)?.what));
            if let Some((why, _)) = &without_alerts {
                scenario.skip_expectations(|what| what.needs_alerts().then(|| why.clone()));
            }
        }
        let mut errors = check_engine(scenario, self.engine);
        let of_steps = errors.iter_mut().filter(|error| !error.at.is_empty());
        of_steps.for_each(|error| _ = error.help.get_or_insert("add --skip-unsupported".into()));
        errors.extend(check_without_program(scenario));
        if self.algorithms.iter().any(|algorithm| !algorithm.capabilities().stable_leader) {
            errors.extend(check_leaderless(scenario));
        }
        if let Some((why, remedy)) = without_alerts
            && let Some((_, first)) = scenario.expected().find(|(_, one)| one.what.needs_alerts())
        {
            let help = format!("{remedy}, or add --skip-unsupported");
            errors.push(Diagnostic::new(first.at.clone(), why).help(help));
        }
        let is_refused = |step: &&Step| step.runs_command() && !command.allow_commands;
        errors.extend(scenario.steps.iter().filter(is_refused).map(|step| {
            Diagnostic::new(step.at.clone(), "this step runs a shell command with your rights")
                .help("read the command, and add --allow-commands if you trust it")
        }));
        errors
    }

    /// Returns the reason and the remedy.
    fn why_without_alerts(&self, scenario: &Scenario) -> Option<(String, &'static str)> {
        let (why, remedy) = match self.monitoring {
            Monitoring::Unknown => return None,
            Monitoring::OfNewCluster if monitoring_request(scenario).is_ok() => return None,
            Monitoring::OfNewCluster => {
                ("there is no `prometheus` on the PATH", "install Debian's package prometheus")
            }
            Monitoring::Running(status) => match (windows(scenario), status.side_cars.is_empty()) {
                (AlertWindows::Usual, true) => ("no Prometheus runs", "run `kvctl ops up`"),
                (wanted @ AlertWindows::Short, is_off) if is_off || status.windows != wanted => {
                    ("no Prometheus runs with short windows", "run `kvctl ops up --windows short`")
                }
                _ => return None,
            },
        };
        Some((why.to_owned(), remedy))
    }
}

fn windows(scenario: &Scenario) -> AlertWindows {
    if scenario.has_short_alert_windows { AlertWindows::Short } else { AlertWindows::Usual }
}

/// Returns the request that gives a new cluster the scenario's alerts.
pub fn monitoring_request(scenario: &Scenario) -> Result<MonitoringRequest, Failure> {
    let prometheus = std::env::var_os("PROMETHEUS").map(Into::into);
    Up { prometheus, grafana: None, no_grafana: true, windows: windows(scenario) }.request()
}
