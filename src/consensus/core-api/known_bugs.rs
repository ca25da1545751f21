//! Switches that reintroduce known bugs, from the crate `kvraft-types`.

pub use kvraft_types::known_bugs::{
    AccessBug, Bug, BugDescription, ByzantineBug, EnabledBug, HostBug,
};
