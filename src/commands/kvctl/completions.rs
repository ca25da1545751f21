//! `kvctl completions`: shell completions for kvctl.

use crate::command_line;
use kvraft_cli::common::job::{Job, Needs};
use kvraft_cli::failure::CommandResult;
use kvraft_cli::output;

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

pub fn job(command: Completions) -> Job {
    Job::new(Needs::NoCluster, command, async |_, command| run(&command))
}

fn run(command: &Completions) -> CommandResult {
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
