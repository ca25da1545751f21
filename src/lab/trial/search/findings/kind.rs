//! Kinds of findings.

use serde::{Serialize, Serializer};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingKind {
    AppliedTwice,
    EndStateDiffers,
    EventNeverDelivered,
    FailedWriteApplied,
    HeldKeyOverwritten,
    KeyNeverReturned,
    LeaseLost,
    SurplusObject,
    Takeover,
    TokenNeverRenewed,
    TwoHolders,
    WatchBehind,
    WatchGap,
    WatchNeverResumed,
    WriteAfterLostLease,
    WriteFailed,
}

kvraft_text::impl_words!(FindingKind:
    AppliedTwice = "applied-twice",
    EndStateDiffers = "end-state-differs",
    EventNeverDelivered = "event-never-delivered",
    FailedWriteApplied = "failed-write-applied",
    HeldKeyOverwritten = "held-key-overwritten",
    KeyNeverReturned = "key-never-returned",
    LeaseLost = "lease-lost",
    SurplusObject = "surplus-object",
    Takeover = "takeover",
    TokenNeverRenewed = "token-never-renewed",
    TwoHolders = "two-holders",
    WatchBehind = "watch-behind",
    WatchGap = "watch-gap",
    WatchNeverResumed = "watch-never-resumed",
    WriteAfterLostLease = "write-after-lost-lease",
    WriteFailed = "write-failed"
);

impl Serialize for FindingKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}
