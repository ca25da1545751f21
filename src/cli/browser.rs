//! Opening of a page in the user's browser.

use std::env;
use std::io::IsTerminal;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

use super::output;
use kvraft_config::replace_file;

/// Time within which `xdg-open` reports that it cannot open a browser.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns true if the command runs in a terminal on a graphical desktop.
pub fn has_display() -> bool {
    let has = |name| env::var_os(name).is_some_and(|value| !value.is_empty());
    std::io::stdout().is_terminal() && (has("DISPLAY") || has("WAYLAND_DISPLAY"))
}

/// Opens the page through a file that only its owner can read. Program arguments are visible to
/// every user of this machine and would reveal the token.
pub async fn open(url: &str, redirect_file: &Path) {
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
