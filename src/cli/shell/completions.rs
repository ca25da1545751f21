//! `kvctl completions`: shell completions for kvctl.

use crate::failure::CommandResult;
use crate::{command_line, output};

/// Print shell completions
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl completions bash > ~/.local/share/bash-completion/completions/kvctl
  kvctl completions zsh > ~/.zfunc/_kvctl
  kvctl completions fish > ~/.config/fish/completions/kvctl.fish")]
pub struct Completions {
    /// Shell to print completions for
    pub shell: clap_complete::Shell,
}

pub fn run(command: &Completions) -> CommandResult {
    let mut text = Vec::new();
    clap_complete::generate(
        command.shell,
        &mut command_line::with_short_forms(),
        "kvctl",
        &mut text,
    );
    output::write(&text)?;
    Ok(0)
}
