//! Commands that kvctl suggests to its user.
//!
//! # The problem
//! People paste a suggested command into a shell. If it lacks the `--name` of their own call, it
//! acts on another cluster. If it lacks `--cacert`, it fails. A path with a space falls apart, and
//! a repeated `--user` may put a password into a log.
//!
//! # The rule
//! No code formats such a command as text. A [`Kvctl`] holds the options of the user's call, and
//! builds a [`Command`] from words. An [`Advice`] puts its commands at the ends of lines, so that
//! they can be copied.
//!
//! Code that does not know the user's call, such as a supervisor, names only a subcommand.

mod command;
mod kvctl;
mod next_step;

pub use command::{Command, quote};
pub use kvctl::Kvctl;
pub use next_step::Advice;
