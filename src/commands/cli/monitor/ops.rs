//! `kvctl ops`: Prometheus and Grafana beside the cluster.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::Global;
use crate::common::job::{Job, Needs};
use crate::common::units::{short_duration, since};
use crate::failure::{CommandResult, Exit, Failure};
use crate::output::{self, Format, Progress, Table};
use kvraft_control::{
    AlertWindows, FiringAlert, MonitoringRequest, MonitoringStatus, SidecarState, SidecarStatus,
};
use kvraft_host::process::path_search::first_program;
use kvraft_supervisor::monitoring::container::GrafanaContainer;
use kvraft_supervisor::monitoring::find_grafana;
use kvraft_text::advice::Command;

const GRAFANA_DOWNLOAD: &str = "https://grafana.com/grafana/download";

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

/// Start Prometheus with alerts beside the cluster, and Grafana with dashboards
///
/// Both are separate programs, which kvctl finds on the PATH. The supervisor starts them, keeps
/// them running and stops them with the cluster. When the supervisor starts again, it restarts them
/// with their data. Prometheus scrapes every node and the supervisor once a second and follows
/// changes of the membership. Grafana starts with the data source and the dashboards in place. The
/// command waits until Prometheus has loaded its targets and rules, and names those that it has
/// not.
///
/// Without Grafana, the command prints how to start its official image with Docker Compose.
///
/// Run the command again to change the options; this restarts both programs. They keep their
/// addresses, unless another program has taken a port.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl ops up
  kvctl ops up --windows short             alerts within seconds, for a drill
  kvctl ops up --prometheus /opt/prometheus/prometheus --no-grafana")]
pub struct Up {
    /// Prometheus program [default: `prometheus` on the PATH]
    #[arg(long, value_name = "PROGRAM", env = "PROMETHEUS", hide_env_values = true)]
    pub prometheus: Option<PathBuf>,
    /// Grafana program [default: `grafana-server` or `grafana` on the PATH, or its package]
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
  kvctl ops status -o json | jq -r '.alerts[].name'")]
pub struct Status {}

/// Stop the programs beside the cluster; their data is kept in the cluster's directory
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl ops down")]
pub struct Down {}

/// JSON output of the command.
#[derive(Serialize)]
struct OpsOutput<'s> {
    #[serde(flatten)]
    status: &'s MonitoringStatus,
    grafana_container: Option<&'s ContainerOffer>,
}

/// Way to start Grafana without installing it.
#[derive(Serialize)]
struct ContainerOffer {
    command: String,
    compose_file: PathBuf,
    address: SocketAddr,
}

impl ContainerOffer {
    /// Returns `None` unless Prometheus runs without Grafana.
    fn find(global: &Global, status: &MonitoringStatus) -> Option<ContainerOffer> {
        if status.side_cars.is_empty() || status.side_cars.iter().any(|it| it.name == "grafana") {
            return None;
        }
        let directory = global.cluster().directory().ok()?;
        let GrafanaContainer { compose_file, address } = GrafanaContainer::find(&directory)?;
        let command =
            Command::new("docker compose --file").path(&compose_file).words("up").to_string();
        Some(ContainerOffer { command, compose_file, address })
    }
}

pub fn job(command: Ops) -> Job {
    Job::new(Needs::LocalCluster, command, run).instead(|_, _, _| {
        vec!["scrape port 2381 of each host, as in ops/prometheus/prometheus.yml".to_owned()]
    })
}

async fn run(global: &Global, command: Ops) -> CommandResult {
    let request = match &command {
        Ops::Up(up) => up.request()?,
        Ops::Status(_) => MonitoringRequest::Look,
        Ops::Down(_) => MonitoringRequest::Down,
    };
    let supervisor = global.cluster().supervisor().await?;
    let stops = matches!(command, Ops::Down(_))
        && !supervisor.ops(&MonitoringRequest::Look).await?.side_cars.is_empty();
    let progress = Progress::spinner(match request {
        MonitoringRequest::Up { .. } => "waiting until Prometheus monitors every node",
        MonitoringRequest::Down => "stopping the monitoring",
        MonitoringRequest::Look => "",
    });
    let done = supervisor.ops(&request).await;
    drop(progress);
    let status = done?;
    let container = ContainerOffer::find(global, &status);
    let grafana_container = container.as_ref();
    match global.output {
        Format::Json => output::json(&OpsOutput { status: &status, grafana_container })?,
        Format::Name => status.side_cars.iter().try_for_each(|it| output::verbatim(&it.name))?,
        Format::Table if stops => output::note("stopped the monitoring, and kept its data"),
        Format::Table => {
            print(global, &command, &status)?;
            if let Ops::Up(up) = &command {
                print_ways_to_grafana(global, up, &status, grafana_container);
            }
        }
    }
    let is_up = matches!(command, Ops::Up(_));
    let fails = |it: &SidecarStatus| is_up && it.state != SidecarState::Running;
    let has_problems = is_up && !status.problems.is_empty();
    Ok(if has_problems || status.side_cars.iter().any(fails) { Exit::Failed as u8 } else { 0 })
}

impl Up {
    pub fn request(&self) -> Result<MonitoringRequest, Failure> {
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
            None => find_grafana(),
        };
        Ok(MonitoringRequest::Up { prometheus, grafana, windows: self.windows })
    }

    /// Returns the user's own command, for a second run that starts Grafana too.
    fn with_grafana(&self, global: &Global) -> Command {
        let mut command = global.command("ops up");
        if let Some(program) = &self.prometheus {
            command = command.option("--prometheus", program.display());
        }
        if self.windows == AlertWindows::Short {
            command = command.words("--windows short");
        }
        command
    }
}

fn program_not_found(named: &Path) -> Failure {
    Failure::usage(format!("there is no program {}", named.display()))
}

/// Finds a program by its path, or by its name on the PATH.
fn find_program(named: &Path) -> Option<PathBuf> {
    if named.components().count() > 1 {
        // If the file is not executable, the attempt to start it says so.
        return std::path::absolute(named).ok().filter(|path| path.is_file());
    }
    first_program([named])
}

fn print(global: &Global, command: &Ops, status: &MonitoringStatus) -> Result<(), Failure> {
    if status.side_cars.is_empty() {
        output::note(format!("monitoring is not running; start it: {}", global.command("ops up")));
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
    Ok(())
}

/// Says how to get to the dashboards, unless Grafana is among the sidecars.
fn print_ways_to_grafana(
    global: &Global,
    up: &Up,
    status: &MonitoringStatus,
    container: Option<&ContainerOffer>,
) {
    let [prometheus] = &status.side_cars[..] else { return };
    output::note("Grafana was not started.");
    if let Some(ContainerOffer { command, address, .. }) = container {
        output::note(format!("Its official image shows the dashboards at http://{address}:"));
        output::note(format!("  {command}"));
    }
    output::note(format!("To run it without Docker, install it from {GRAFANA_DOWNLOAD}, then:"));
    output::note(format!("  {}", up.with_grafana(global)));
    output::note(format!(
        "In your own Grafana, add the data source http://{} (Prometheus) and import the \
         dashboards in {}",
        prometheus.address,
        status.dashboards.display()
    ));
}

/// Returns the command that prints the runbook at `path`, such as `ops/runbooks/quota.md`.
fn runbook_command(path: &str) -> Option<String> {
    let name = Path::new(path).file_stem()?;
    Some(Command::kvctl("help runbook").arg(name.display()).to_string())
}

/// Prints the firing alerts, if Prometheus is running.
fn print_alerts(prometheus: &SidecarStatus, alerts: &[FiringAlert]) -> Result<(), Failure> {
    if prometheus.state != SidecarState::Running {
        return Ok(());
    }
    if alerts.is_empty() {
        return output::line("no alerts are firing");
    }
    let mut table = Table::new(&["alert", "node", "severity", "since", "runbook", "summary"])
        .optional(&["since", "runbook", "severity"]);
    for FiringAlert { name, node, severity, summary, runbook, since_millis } in alerts {
        let or_none = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        table.add_row([
            name.clone(),
            or_none(node.map(|node| node.to_string())),
            or_none(severity.clone()),
            or_none(since_millis.map(|at| format!("{} ago", short_duration(since(at))))),
            or_none(runbook.as_deref().and_then(runbook_command)),
            or_none(summary.clone()),
        ]);
    }
    table.print()?;
    // A narrow terminal has no room for that column.
    if output::terminal_size().is_some() {
        let runbooks = alerts.iter().filter_map(|it| runbook_command(it.runbook.as_deref()?));
        BTreeSet::from_iter(runbooks).into_iter().for_each(output::hint);
    }
    Ok(())
}
