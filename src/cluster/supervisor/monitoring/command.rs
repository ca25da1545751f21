//! Command lines of the sidecars.

use std::env;
use std::path::Path;
use std::process::Command;

use super::files::MonitoringPaths;
use super::{Sidecar, SidecarRecord, grafana};

/// Beginnings of the variables that would override the paths and the address in `grafana.ini`.
const OVERRIDING_VARIABLES: [&str; 2] = ["GF_PATHS_", "GF_SERVER_HTTP_"];

/// Returns the command that starts `sidecar`.
pub fn command(sidecar: Sidecar, record: &SidecarRecord, paths: &MonitoringPaths) -> Command {
    let program = match sidecar {
        Sidecar::Prometheus => record.program.clone(),
        Sidecar::Grafana => grafana::server(&record.program),
    };
    let mut command = Command::new(&program);
    match sidecar {
        Sidecar::Prometheus => {
            let config = paths.config(sidecar);
            // Prometheus joins relative paths in the configuration to the path of that file and
            // then treats them as patterns. So the file is given relative to the working
            // directory.
            command.current_dir(config.parent().unwrap_or(Path::new("/")));
            command
                .arg("--config.file")
                .args(config.file_name())
                .arg("--storage.tsdb.path")
                .arg(paths.data(sidecar))
                .arg(format!("--web.listen-address={}", record.at))
                // By default, pages of every origin may read the metrics.
                .arg("--web.cors.origin=none")
                .args(["--storage.tsdb.retention.time=7d"])
                // Every target is scraped once per second, so a value that is older than this
                // is outdated. With the default, old values would count for five minutes after
                // a restart.
                .arg("--query.lookback-delta=15s")
                .args(["--storage.tsdb.retention.size=1GB", "--log.level=warn"]);
        }
        Sidecar::Grafana => {
            // The program `grafana` has several subcommands.
            if program.file_name().is_some_and(|name| name == "grafana") {
                command.arg("server");
            }
            command.arg("--config").arg(paths.config(sidecar));
            if let Some(home) = grafana::home(&record.program) {
                command.arg("--homepath").arg(home);
            }
            for (name, _) in env::vars_os() {
                if OVERRIDING_VARIABLES.iter().any(|it| name.to_string_lossy().starts_with(it)) {
                    command.env_remove(name);
                }
            }
        }
    }
    command
}
