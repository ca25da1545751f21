//! Known bugs of access control. The simulator finds them in runs with users.

family! {
    /// Known bug of access control.
    #[non_exhaustive]
    AccessBug in "docs/security.md" seen "other stores with users";

    101 NestedTxnUnchecked "nested-txn-unchecked"
        "The check of a transaction does not descend into the transactions inside it. Any user \
         reads and writes any key by wrapping the request once more."
        rule "both branches of a transaction are checked, nested ones too",
    102 PrevKvUnchecked "prev-kv-unchecked"
        "A put inside a transaction returns the previous value to a user that may only write the \
         key."
        rule "asking for the previous value needs the right to read",
    103 QuotaSkipsCheck "quota-skips-check"
        "While the quota's alarm is raised, entries take a path without the check of rights. A \
         user fills the store, and then disables authentication."
        rule "rights are checked before the alarms",
    104 RightsLostInRestore "rights-lost-in-restore"
        "A replica that starts from a snapshot has the roles, but not the sets of keys that it \
         derives from them. It denies what the other replicas allow."
        rule "everything derived from the state is rebuilt with it",
    105 RelayLosesCaller "relay-loses-caller"
        "A follower forwards a command to the leader without its caller, so a user is refused \
         through every node but one."
        rule "the caller is part of the log entry",
    106 ChangeEndsAllTokens "change-ends-all-tokens"
        "A token is valid only at the revision of the users and roles at which it was issued. Any \
         change of any user logs out all others."
        rule "a token ends only with its own user or password",
}
