//! Scripts that drive a group of consensus cores by hand, one message or timer at a time.
//!
//! The lessons of `kvctl learn` and the golden scripts in `tests/consensus/raft` share this
//! interpreter. It splits each command into steps, and returns a [`Frame`] for each: the new state,
//! the reasons for it, and the verdicts of the safety checks. A frame also has the command that
//! repeats exactly its step. So the frames up to any point are a script again, which a student can
//! continue.
//!
//! ```text
//!   script ──► Interpreter ──► Group: cores, disks, network, clients, checks ──► frames
//! ```

mod assertion;
mod clients;
mod command;
mod comparison;
mod disk;
mod entry_text;
mod execution;
mod frame;
mod group;
mod interpreter;
pub mod limits;
pub mod log;
mod machine;
mod network;
mod properties;
mod raft;
mod replayer;
mod script;
mod setup;
mod shorthand;
mod signed_write;
mod simplex;
mod stepped_core;
mod visibility;

#[cfg(test)]
mod tests;

pub use command::COMMANDS;
pub use frame::{ClientView, Frame, NodeView, Sentence};
pub use group::Group;
pub use interpreter::{Interpreter, Outcome};
pub use network::Selection;
pub use replayer::{Continuation, Replayer};
pub use script::{Run, Script, ScriptError};
pub use setup::Setup;
pub use visibility::Part;
