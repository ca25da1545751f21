//! `kvctl console`: web page for monitoring the cluster and injecting faults.

use serde_json::json;

use crate::Global;
use crate::common::browser;
use crate::common::interrupt::Interrupt;
use crate::common::job::{Job, Needs};
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format};
use kvraft_host::ca::SUPERVISOR;
use kvraft_net::tls::{TlsFiles, cluster_mode};
use kvraft_supervisor::console::Token;

/// Open the live console in the browser
///
/// The supervisor serves the console only on this machine. It shows the nodes in a ring, their
/// replication, active faults and their effects, and past events. It can break and heal nodes and
/// links, split the nodes into groups, and write and read a key through a chosen node. The address
/// contains the access token for these actions: anyone who has it can do everything you can. The
/// token changes every seven days.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl console
  kvctl console --no-open                   print the address only
  kvctl console --ssh h1,h2,h3              for a cluster on other machines, until Ctrl-C")]
pub struct Console {
    /// Print the address without opening a browser
    #[arg(long)]
    pub no_open: bool,
}

pub fn job(command: Console) -> Job {
    Job::new(Needs::Session, command, run)
}

async fn run(global: &Global, command: Console) -> CommandResult {
    let must_serve = global.cluster().is_supervisor_temporary();
    let mut interrupt = must_serve.then(Interrupt::new).transpose()?;
    let directory = global.cluster().directory()?;
    let status = global.cluster().status().await?;
    let token = Token::read(&directory.console_token())
        .map_err(|error| Failure::failed(error.to_string()))?;
    let mode = cluster_mode(&directory);
    let url =
        format!("{}://{}/console#token={}", mode.scheme(), status.http_address, token.as_str());
    match global.output {
        Format::Json => output::json(&json!({ "url": url }))?,
        Format::Name | Format::Table => output::verbatim(&url)?,
    }
    if mode.connects_with_tls() && global.output == Format::Table {
        let ca = directory.tls().join(SUPERVISOR).join(TlsFiles::CA);
        output::note(format!("your browser will warn unless it trusts {}", ca.display()));
    }
    let opens = !command.no_open && global.output == Format::Table && browser::has_display();
    if let Some(interrupt) = &mut interrupt {
        output::note("this command serves the console; Ctrl-C ends it");
        browser::open_and_wait(opens.then_some(&url), interrupt).await;
        if let Some(hosts) = global.cluster().hosts() {
            hosts.close_console().await;
        }
    } else if opens {
        browser::open(&url).await;
    }
    Ok(0)
}
