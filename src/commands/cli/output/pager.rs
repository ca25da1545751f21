//! The user's pager, for help that is longer than the terminal.

use std::env;
use std::io::{self, Seek, Write};
use std::os::unix::process::CommandExt;
use std::process::Command;

use anstream::{AutoStream, ColorChoice};

use super::{styled_line, terminal_size};
use crate::failure::Failure;
use kvraft_host::process::path_search::first_program;

/// Prints `text`, which may have colours. A pager replaces this process, so that it alone decides
/// what Ctrl-C means.
pub fn page(text: &str) -> Result<(), Failure> {
    let is_long = terminal_size().is_some_and(|(_, rows)| text.lines().count() >= rows.into());
    let is_dumb = env::var_os("TERM").is_none_or(|name| name == "dumb");
    let pager = env::var_os("PAGER").or_else(|| first_program(["less"]).map(|_| "less".into()));
    if let Some(pager) = pager.filter(|it| is_long && !is_dumb && !it.is_empty())
        && let Ok(input) = as_file(text)
    {
        // These are git's options: show colours, and leave the text on the screen.
        let options = env::var_os("LESS").unwrap_or("FRX".into());
        let script = ["-c", "trap : INT; eval \"$0\""];
        // This returns only if there is no shell.
        let _ = Command::new("sh").args(script).arg(pager).env("LESS", options).stdin(input).exec();
    }
    styled_line(text)
}

fn as_file(text: &str) -> io::Result<std::fs::File> {
    // The user's own options for less may show colours as their codes.
    let colours = match env::var_os("LESS") {
        Some(_) => ColorChoice::Never,
        None => AutoStream::choice(&io::stdout()),
    };
    let mut stream = AutoStream::new(tempfile::tempfile()?, colours);
    writeln!(stream, "{text}")?;
    let mut file = stream.into_inner();
    file.rewind()?;
    Ok(file)
}
