//! The lessons of `kvctl learn`, as a web page, as one HTML file, and as text.
//!
//! [`kvraft_learn::stepper`] runs the scripts. The page only draws the frames that it is given, and
//! sends each move of the student back as a line of a script. So it contains no rule of Raft.

mod export;
mod page;
mod server;
mod source;
mod transcript;

#[cfg(test)]
mod tests;

pub use export::{export, playable_file};
pub use kvraft_learn::course::catalog;
pub use server::serve;
pub use source::{STEPPER_THREAD, Source};
pub use transcript::transcript;
