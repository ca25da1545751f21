//! `kvctl console`: web page for monitoring the cluster and injecting faults.

use std::env;
use std::io::IsTerminal;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use serde::Serialize;
use tokio::process::Command;

use super::failure::{CommandResult, Failure};
use super::interrupt::Interrupt;
use super::output::{self, Format};
use super::{Global, cluster, connection};
use kvraft_ca::SUPERVISOR;
use kvraft_config::replace_file;
use kvraft_console::Token;
use kvraft_net::tls::{TlsFiles, cluster_mode};

/// Open the live console in the browser
///
/// The supervisor serves the console only on this machine. It shows the nodes in a ring, their
/// replication, active faults and their effects, and past events. Nodes and links can be broken and
/// healed from the picture. The address contains the access token for these actions: anyone who has
/// it can do everything you can. The token changes every seven days.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl console
  kvctl console --no-open                   print the address only
  kvctl console --ssh h1,h2,h3              for a cluster on other machines, until Ctrl-C

JSON fields: schema_version, url")]
pub struct Console {
    /// Print the address without opening a browser
    #[arg(long)]
    pub no_open: bool,
}

/// Time within which `xdg-open` reports that it cannot open a browser.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// JSON output of the command.
#[derive(Serialize)]
struct ConsoleOutput<'u> {
    url: &'u str,
}

pub async fn run(global: &Global, command: Console) -> CommandResult {
    let mut interrupt = global.remote.attachment.as_ref().map(|_| Interrupt::new()).transpose()?;
    let directory = connection::directory(global)?;
    let status = cluster::status(global).await?;
    let token = Token::read(&directory.console_token())
        .map_err(|error| Failure::failed(error.to_string()))?;
    let mode = cluster_mode(&directory);
    let url =
        format!("{}://{}/console#token={}", mode.scheme(), status.http_address, token.as_str());
    match global.output {
        Format::Json => output::json(&ConsoleOutput { url: &url })?,
        Format::Name | Format::Table => output::line(&url)?,
    }
    if mode.connects_with_tls() && global.output == Format::Table {
        let ca = directory.tls().join(SUPERVISOR).join(TlsFiles::CA);
        output::note(format!("your browser will warn unless it trusts {}", ca.display()));
    }
    if !command.no_open && global.output == Format::Table && has_display() {
        open(&url, &directory.path().join("console.html")).await;
    }
    if let Some(interrupt) = &mut interrupt {
        output::note("this command serves the console; Ctrl-C ends it");
        interrupt.signalled().await;
    }
    Ok(0)
}

/// Returns true if the command runs in a terminal on a graphical desktop.
fn has_display() -> bool {
    let has = |name| env::var_os(name).is_some_and(|value| !value.is_empty());
    std::io::stdout().is_terminal() && (has("DISPLAY") || has("WAYLAND_DISPLAY"))
}

/// Opens the page through a file that only its owner can read. Program arguments are visible to
/// every user of this machine and would reveal the token.
async fn open(url: &str, redirect_file: &Path) {
    let page = format!("<!doctype html><meta http-equiv=\"refresh\" content=\"0; url={url}\">\n");
    let opened = match replace_file(redirect_file, page.as_bytes()) {
        Ok(()) => launch_browser(redirect_file).await,
        Err(error) => Err(error.to_string()),
    };
    if let Err(why) = opened {
        output::note(format!("cannot open a browser ({why}): open the address yourself"));
    }
}

/// Shows a file in the user's browser. `xdg-open` exits at once if it hands the file to a running
/// browser; otherwise it may run as long as the browser it starts.
async fn launch_browser(file: &Path) -> Result<(), String> {
    let mut opener = Command::new("xdg-open");
    opener.arg(file).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let mut opener = opener.spawn().map_err(|error| format!("xdg-open: {error}"))?;
    match tokio::time::timeout(OPEN_TIMEOUT, opener.wait()).await {
        Ok(Ok(status)) if !status.success() => Err(format!("xdg-open: {status}")),
        Ok(Err(error)) => Err(format!("xdg-open: {error}")),
        Ok(Ok(_)) | Err(_) => Ok(()),
    }
}
