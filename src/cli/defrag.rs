//! `kvctl defrag`: defragmentation of the nodes' storage.

use std::time::Instant;

use serde::Serialize;

use super::Global;
use super::confirmation::Confirmation;
use super::etcd_connection::{self, EtcdConnectOptions};
use super::failure::{CommandResult, Failure};
use super::output::{self, Format, Progress};

/// Return space freed by compaction to the disk, node by node
///
/// If a node fails, the command continues with the next one and exits with 1 at the end.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl defrag
  kvctl defrag --timeout 60s -o json

JSON fields: schema_version, endpoints: endpoint, seconds, error (null: done)")]
pub struct Defrag {
    #[command(flatten)]
    pub confirmation: Confirmation,
    #[command(flatten)]
    pub reach: EtcdConnectOptions,
}

/// JSON output of the command.
#[derive(Serialize)]
struct DefragOutput {
    endpoints: Vec<EndpointResult>,
}

#[derive(Serialize)]
struct EndpointResult {
    endpoint: String,
    seconds: f64,
    error: Option<String>,
}

pub async fn run(global: &Global, command: Defrag) -> CommandResult {
    let etcd = etcd_connection::client(global, &command.reach)?;
    let risk = "A member answers no request while it is defragmented.";
    command.confirmation.ask(global, risk).await?;
    let mut endpoints = Vec::new();
    let mut failed = None;
    for client in etcd.client.each() {
        let endpoint = client.endpoint().to_owned();
        let progress = Progress::spinner(format!("defragmenting {endpoint}"));
        let began = Instant::now();
        let done = client.defragment().await;
        let seconds = began.elapsed().as_secs_f64();
        drop(progress);
        let error = done.as_ref().err().map(ToString::to_string);
        match (global.output, &error) {
            (Format::Table, None) => output::line(format!("{endpoint} done in {seconds:.1} s"))?,
            (Format::Name, None) => output::line(&endpoint)?,
            (Format::Table | Format::Name, Some(error)) => output::warn(error),
            (Format::Json, _) => {}
        }
        failed = done.err().or(failed);
        endpoints.push(EndpointResult { endpoint, seconds, error });
    }
    let (all, bad) = (endpoints.len(), endpoints.iter().filter(|it| it.error.is_some()).count());
    if global.output == Format::Json {
        output::json(&DefragOutput { endpoints })?;
    }
    match failed {
        None => Ok(0),
        Some(error) => {
            let Failure { hints: next, .. } = etcd.explain(error).await;
            let failure = Failure::failed(format!("{bad} of {all} nodes were not defragmented"));
            Err(Failure { hints: next, ..failure })
        }
    }
}
