//! The lessons of `kvctl learn`, as a web page, as one HTML file, and as text.
//!
//! [`kvraft_stepper`] runs the scripts. The page only draws the frames that it is given, and sends
//! each move of the student back as a line of a script. So it contains no rule of Raft.

pub mod catalog;
mod export;
mod page;
mod server;
mod source;
mod transcript;

#[cfg(test)]
mod tests;

pub use export::export;
pub use server::serve;
pub use source::{STEPPER_THREAD, Source};
pub use transcript::transcript;
