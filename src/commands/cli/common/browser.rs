//! Opening of a page in the user's browser.

use std::env;
use std::ffi::OsStr;
use std::io::{self, IsTerminal};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

use crate::common::interrupt::Interrupt;
use crate::output::{self, Progress};
use kvraft_supervisor::console::Redirect;

/// Time for a browser to start and ask for the page.
const OPEN_TIMEOUT: Duration = Duration::from_secs(60);
/// Time in which `xdg-open` fails if it finds no browser.
const LAUNCH_TIME: Duration = Duration::from_secs(2);

/// Returns true if the command runs in a terminal on a graphical desktop.
pub fn has_display() -> bool {
    let has = |name| env::var_os(name).is_some_and(|value| !value.is_empty());
    io::stdout().is_terminal() && (has("DISPLAY") || has("WAYLAND_DISPLAY"))
}

/// Opens the page without showing its token to other users, and waits until the browser has it.
pub async fn open(url: &str) {
    if let Err(why) = redirect_browser(url).await {
        output::note(format!("cannot open a browser ({why}): open the address yourself"));
    }
}

/// Opens a file, and does not wait for the user to close the browser.
pub async fn open_file(path: &Path) {
    if let Ok(Err(why)) = timeout(LAUNCH_TIME, launch_browser(path)).await {
        output::note(format!("cannot open a browser (xdg-open: {why}): open the file yourself"));
    }
}

/// Waits for Ctrl-C, and meanwhile opens the page if there is one.
pub async fn open_and_wait(url: Option<&str>, interrupt: &mut Interrupt) {
    if let Some(url) = url {
        tokio::select! {
            () = open(url) => {}
            () = interrupt.signalled() => return,
        }
    }
    interrupt.signalled().await;
}

async fn redirect_browser(url: &str) -> io::Result<()> {
    let _progress = Progress::spinner("waiting for the browser");
    let redirect = Redirect::listen(nix::unistd::geteuid().as_raw()).await?;
    tokio::select! {
        Err(error) = launch_browser(redirect.url()) => {
            Err(io::Error::other(format!("xdg-open: {error}")))
        }
        sent = redirect.send_to(url) => sent,
        () = tokio::time::sleep(OPEN_TIMEOUT) => Err(io::ErrorKind::TimedOut.into()),
    }
}

/// `xdg-open` exits at once if it hands the address to a running browser. Otherwise it may run as
/// long as the browser that it starts.
async fn launch_browser(url: impl AsRef<OsStr>) -> io::Result<()> {
    let mut opener = Command::new("xdg-open");
    opener.arg(url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // Ctrl-C must end this command, and not the user's browser.
    kvraft_host::process::inherited::clean(opener.as_std_mut())?;
    let status = opener.status().await?;
    if status.success() { Ok(()) } else { Err(io::Error::other(status.to_string())) }
}
