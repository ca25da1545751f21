//! The lessons and challenges, and the calls with which their page runs them.

mod calls;
pub mod catalog;
mod script_file;

pub use calls::{Calls, UNTITLED};
pub use script_file::{run_built_in, run_script, too_large};
