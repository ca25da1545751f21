pub use kvraft_known_bugs::{
    AccessBug, Bug, BugDescription as Text, BugDescription, ByzantineBug, EnabledBug as Bugs,
    EnabledBug, HostBug, PeerBug, RepairBug, StoreBug, describe as text, describe,
};
