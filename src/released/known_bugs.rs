pub use kvraft_known_bugs::{
    AccessBug, Bug, BugDescription as Text, BugDescription, ByzantineBug, EnabledBug as Bugs,
    EnabledBug, HostBug, RepairBug, describe as text, describe,
};
