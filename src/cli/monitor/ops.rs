//! `kvctl ops`: Prometheus and Grafana beside the cluster.

use std::env;
use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::Global;
use crate::common::units::{short_duration, since};
use crate::failure::{CommandResult, Exit, Failure};
use crate::output::{self, Format, Progress};
use kvraft_control::{
    AlertWindows, FiringAlert, MonitoringRequest, MonitoringStatus, SidecarState, SidecarStatus,
};

/// Subcommands of `kvctl ops`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl ops up
  kvctl ops status
  kvctl ops down")]
pub enum Ops {
    Up(Up),
    Status(Status),
    Down(Down),
}

/// Start Prometheus with alerts beside the cluster, and Grafana if it is installed
///
/// Both are separate programs, which kvctl finds on the PATH. The supervisor starts them, keeps
/// them running and stops them with the cluster. When the supervisor starts again, it restarts them
/// with their data. Prometheus scrapes every node and the supervisor once a second and follows
/// changes of the membership. Grafana starts with the data source and the dashboards in place. The
/// command waits until Prometheus has loaded its targets and rules, and names those that it has
/// not.
///
/// Run the command again to change the options; this restarts both programs.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl ops up
  kvctl ops up --windows short             alerts within seconds, for a drill
  kvctl ops up --prometheus /opt/prometheus/prometheus --no-grafana

JSON fields: same as `kvctl ops status`")]
pub struct Up {
    /// Prometheus program [default: `prometheus` on the PATH]
    #[arg(long, value_name = "PROGRAM", env = "PROMETHEUS", hide_env_values = true)]
    pub prometheus: Option<PathBuf>,
    /// Grafana program [default: `grafana-server` or `grafana` on the PATH, if installed]
    #[arg(long, value_name = "PROGRAM")]
    pub grafana: Option<PathBuf>,
    /// Do not start Grafana, even if it is installed
    #[arg(long, conflicts_with = "grafana")]
    pub no_grafana: bool,
    /// Time windows for rates and alerts
    #[arg(long, value_enum, default_value_t, value_name = "WINDOWS")]
    pub windows: AlertWindows,
}

/// Show the programs beside the cluster and the firing alerts
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl ops status
  kvctl ops status -o json | jq -r '.alerts[].name'

JSON fields: schema_version, windows, dashboards (a directory), side_cars: name, state, address,
pid, restarts, problem, log; problems (what Prometheus has not loaded), alerts (firing): name, node,
severity, summary, runbook, since_millis (all but the name may be null)")]
pub struct Status {}

/// Stop the programs beside the cluster; their data is kept in the cluster's directory
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl ops down

JSON fields: schema_version, windows, dashboards, side_cars (none)")]
pub struct Down {}

/// JSON output of the command.
#[derive(Serialize)]
struct OpsOutput<'s> {
    #[serde(flatten)]
    status: &'s MonitoringStatus,
}

pub async fn run(global: &Global, command: Ops) -> CommandResult {
    let request = match &command {
        Ops::Up(up) => up.request()?,
        Ops::Status(_) => MonitoringRequest::Look,
        Ops::Down(_) => MonitoringRequest::Down,
    };
    let supervisor = global.cluster().supervisor().await?;
    let progress = Progress::spinner(match request {
        MonitoringRequest::Up { .. } => "waiting until Prometheus monitors every node",
        MonitoringRequest::Down => "stopping the monitoring",
        MonitoringRequest::Look => "",
    });
    let done = supervisor.ops(&request).await;
    drop(progress);
    let status = done?;
    match global.output {
        Format::Json => output::json(&OpsOutput { status: &status })?,
        Format::Name => status.side_cars.iter().try_for_each(|it| output::line(&it.name))?,
        Format::Table => print(global, &command, &status)?,
    }
    let is_up = matches!(command, Ops::Up(_));
    let fails = |it: &SidecarStatus| is_up && it.state != SidecarState::Running;
    let has_problems = is_up && !status.problems.is_empty();
    Ok(if has_problems || status.side_cars.iter().any(fails) { Exit::Failed as u8 } else { 0 })
}

impl Up {
    fn request(&self) -> Result<MonitoringRequest, Failure> {
        let prometheus = match &self.prometheus {
            Some(named) => find_program(named).ok_or_else(|| program_not_found(named))?,
            None => find_program(Path::new("prometheus")).ok_or_else(|| {
                Failure::usage(
                    "there is no `prometheus` on the PATH: install Debian's package prometheus, \
                     or name the program with --prometheus; `make ops` in kvraft's source tree \
                     does all of this",
                )
            })?,
        };
        let grafana = match &self.grafana {
            _ if self.no_grafana => None,
            Some(named) => Some(find_program(named).ok_or_else(|| program_not_found(named))?),
            // From version 13 on, there is only `grafana server`.
            None => ["grafana-server", "grafana"].iter().find_map(|it| find_program(Path::new(it))),
        };
        Ok(MonitoringRequest::Up { prometheus, grafana, windows: self.windows })
    }
}

fn program_not_found(named: &Path) -> Failure {
    Failure::usage(format!("there is no program {}", named.display()))
}

/// Finds a program by its path, or by its name on the PATH.
fn find_program(named: &Path) -> Option<PathBuf> {
    if named.components().count() > 1 {
        return std::path::absolute(named).ok().filter(|path| path.is_file());
    }
    let path = env::var_os("PATH")?;
    let candidates = env::split_paths(&path).map(|directory| directory.join(named));
    candidates.into_iter().find(|path| path.is_file()).and_then(|path| path.canonicalize().ok())
}

fn print(global: &Global, command: &Ops, status: &MonitoringStatus) -> Result<(), Failure> {
    if status.side_cars.is_empty() {
        let next = format!("`kvctl ops up{}`", global.flag());
        output::note(format!("monitoring is not running; {next} starts Prometheus"));
        return Ok(());
    }
    for it in &status.side_cars {
        let SidecarStatus { name, state, address, pid, problem, log, .. } = it;
        let pid = pid.map_or(String::new(), |pid| format!(", pid {pid}"));
        output::line(format!("{name:<11} {:<12} http://{address}{pid}", state.as_str()))?;
        if let Some(problem) = problem {
            output::warn(format!("{name} {problem}; its log: {}", log.display()));
        }
    }
    if let Some(prometheus) = status.side_cars.iter().find(|it| it.name == "prometheus") {
        for problem in &status.problems {
            output::warn(format!("Prometheus {problem}; its log: {}", prometheus.log.display()));
        }
        if matches!(command, Ops::Status(_)) || !status.alerts.is_empty() {
            print_alerts(prometheus, &status.alerts)?;
        }
    }
    let grafana = status.side_cars.iter().any(|it| it.name == "grafana");
    let prometheus = status.side_cars.iter().find(|it| it.name == "prometheus");
    if let (Ops::Up(_), false, Some(prometheus)) = (command, grafana, prometheus) {
        output::note(format!(
            "Grafana was not started; in your own Grafana, add the data source http://{} \
             (Prometheus) and import the dashboards in {}",
            prometheus.address,
            status.dashboards.display()
        ));
    }
    Ok(())
}

/// Prints the firing alerts, if Prometheus is running.
fn print_alerts(prometheus: &SidecarStatus, alerts: &[FiringAlert]) -> Result<(), Failure> {
    if prometheus.state != SidecarState::Running {
        return Ok(());
    }
    if alerts.is_empty() {
        return output::line("no alerts are firing");
    }
    let mut table = output::table(&["alert", "node", "severity", "since", "summary"]);
    for FiringAlert { name, node, severity, summary, since_millis, .. } in alerts {
        let or_none = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        table.add_row([
            name.clone(),
            or_none(node.map(|node| node.to_string())),
            or_none(severity.clone()),
            or_none(since_millis.map(|at| format!("{} ago", short_duration(since(at))))),
            or_none(summary.clone()),
        ]);
    }
    output::print_table(&mut table)
}
