//! Settings that are in a cluster's files, but not yet in effect.

use crate::Global;
use crate::failure::Failure;
use crate::output;
use kvraft_config::ClusterConfig;
use kvraft_config::applied::{self, Pending};
use kvraft_config::settings::{self, Change};
use kvraft_control::ClusterStatus;
use kvraft_handle::SupervisorView;
use kvraft_handle::check_config;
use kvraft_text::advice::{Advice, Command};
use serde_json::Value;

/// Returns the pending settings of a local cluster that has just reported its `status`.
pub fn of(global: &Global, status: &ClusterStatus) -> Result<Vec<Pending>, Failure> {
    let directory = match global.cluster().directory() {
        Ok(directory) if !global.remote.replaces_local_cluster() => directory,
        _ => return Ok(Vec::new()),
    };
    let running = status.nodes.iter().filter(|node| node.state.is_alive()).map(|node| node.node);
    let pending = applied::pending(&directory, &Vec::from_iter(running))?;
    if pending.iter().any(|setting| setting.change == Change::DownAndUp) {
        // The supervisor may have refused the file, and then nobody must be told to stop it.
        check_config(global.cluster().engine(), &ClusterConfig::read(&directory.cluster_toml())?)?;
    }
    Ok(pending)
}

/// Asks the supervisor, which then takes over what it can. Returns `None` if the cluster is down.
pub async fn ask(global: &Global) -> Result<Option<Vec<Pending>>, Failure> {
    match global.cluster().supervisor_view().await {
        SupervisorView::Report(status) => of(global, &status).map(Some),
        SupervisorView::Elsewhere => Ok(Some(Vec::new())),
        SupervisorView::Silent => Ok(None),
    }
}

/// Names the settings, and returns the commands that apply them. `pending` must not be empty.
pub fn advice(global: &Global, pending: &[Pending]) -> Advice {
    let needs = |change| pending.iter().any(|setting| setting.change == change);
    let keys = Vec::from_iter(pending.iter().map(|setting| setting.key.as_str())).join(", ");
    // A node that skipped a mode of TLS could not talk to the running ones.
    if needs(Change::DownAndUp) || needs(Change::SwitchTls) {
        let commands = [global.command("cluster down"), global.command("cluster up")];
        return Advice::new(format!("to apply {keys}, all nodes must stop together"), commands);
    }
    Advice::run(format!("to apply {keys} node by node"), global.command("cluster restart"))
}

/// Warns about pending settings, or about a file that the nodes cannot get.
pub fn warn(global: &Global, pending: &Result<Vec<Pending>, Failure>) {
    match pending {
        Ok(pending) if pending.is_empty() => {}
        Ok(pending) => output::warn(format!("settings are pending; {}", advice(global, pending))),
        Err(failure) => output::warn(format!("the nodes keep their settings: {}", failure.message)),
    }
}

/// Returns the commands that give the settings their values in effect again.
pub fn way_back(global: &Global, pending: &[Pending]) -> Vec<Command> {
    let undo = |Pending { key, in_effect, .. }: &Pending| match in_effect {
        Value::Null => global.command("config unset").arg(key),
        value => global.command("config set").arg(format!("{key}={}", plain(value))),
    };
    pending.iter().map(undo).collect()
}

/// Returns a value as `config set` takes it.
pub fn plain(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => settings::as_toml(other),
    }
}
