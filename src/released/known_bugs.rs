pub use kvraft_consensus::known_bugs::{
    AccessBug, Bug, BugDescription as Text, BugDescription, ByzantineBug, EnabledBug as Bugs,
    EnabledBug, HostBug, RepairBug, describe as text, describe,
};
