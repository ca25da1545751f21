//! Known bugs of access control. The simulator finds them in runs with users.

use super::BugDescription;

/// Known bug of access control.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum AccessBug {
    NestedTxnUnchecked,
    PrevKvUnchecked,
    QuotaSkipsCheck,
    RightsLostInRestore,
    RelayLosesCaller,
    ChangeEndsAllTokens,
}

impl AccessBug {
    pub const ALL: &'static [AccessBug] = &[
        AccessBug::NestedTxnUnchecked,
        AccessBug::PrevKvUnchecked,
        AccessBug::QuotaSkipsCheck,
        AccessBug::RightsLostInRestore,
        AccessBug::RelayLosesCaller,
        AccessBug::ChangeEndsAllTokens,
    ];

    /// Returns its name on the command line.
    pub fn slug(self) -> &'static str {
        match self {
            AccessBug::NestedTxnUnchecked => "nested-txn-unchecked",
            AccessBug::PrevKvUnchecked => "prev-kv-unchecked",
            AccessBug::QuotaSkipsCheck => "quota-skips-check",
            AccessBug::RightsLostInRestore => "rights-lost-in-restore",
            AccessBug::RelayLosesCaller => "relay-loses-caller",
            AccessBug::ChangeEndsAllTokens => "change-ends-all-tokens",
        }
    }

    pub fn describe(self) -> BugDescription {
        let (what, rule) = match self {
            AccessBug::NestedTxnUnchecked => (
                "The check of a transaction does not descend into the transactions inside it. Any \
                 user reads and writes any key by wrapping the request once more.",
                "both branches of a transaction are checked, nested ones too",
            ),
            AccessBug::PrevKvUnchecked => (
                "A put inside a transaction returns the previous value to a user that may only \
                 write the key.",
                "asking for the previous value needs the right to read",
            ),
            AccessBug::QuotaSkipsCheck => (
                "While the quota's alarm is raised, entries take a path without the check of \
                 rights. A user fills the store, and then disables authentication.",
                "rights are checked before the alarms",
            ),
            AccessBug::RightsLostInRestore => (
                "A replica that starts from a snapshot has the roles, but not the sets of keys \
                 that it derives from them. It denies what the other replicas allow.",
                "everything derived from the state is rebuilt with it",
            ),
            AccessBug::RelayLosesCaller => (
                "A follower forwards a command to the leader without its caller, so a user is \
                 refused through every node but one.",
                "the caller is part of the log entry",
            ),
            AccessBug::ChangeEndsAllTokens => (
                "A token is valid only at the revision of the users and roles at which it was \
                 issued. Any change of any user logs out all others.",
                "a token ends only with its own user or password",
            ),
        };
        BugDescription { what, rule, section: "docs/security.md", seen: "other stores with users" }
    }
}
