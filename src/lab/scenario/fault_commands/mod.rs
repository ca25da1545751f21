//! The commands that inject faults, for both `kvctl chaos` and the steps of scenarios.

mod clients;
mod links;
mod nodes;
mod syntax;

pub use crate::spanned::SpannedText;
pub use syntax::{Argument, Body, Build, FaultCommand, ParsedFault, Values};

pub fn all() -> impl Iterator<Item = &'static FaultCommand> + Clone {
    links::COMMANDS.iter().chain(nodes::COMMANDS).chain([&clients::COMMAND])
}
