//! Switches that reintroduce known bugs, from the crate `kvraft-known-bugs`.

pub use kvraft_known_bugs::{AccessBug, Bug, BugDescription, ByzantineBug, EnabledBug, HostBug};
