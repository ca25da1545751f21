//! The released functions for each family of bugs. The project's own code uses [`KnownBug`].

use std::fmt;
use std::str::FromStr;

use crate::{
    AccessBug, Bug, BugDescription, ByzantineBug, EnabledBug, HostBug, KnownBug, PeerBug,
    RepairBug, StoreBug,
};

macro_rules! switches {
    ($($variant:ident($family:ident): $only:ident $has:ident $($describe:ident)?,)*) => {$(
        impl EnabledBug {
            /// Returns a value with one enabled bug.
            pub const fn $only(bug: $family) -> EnabledBug {
                EnabledBug(Some(KnownBug::$variant(bug)))
            }

            /// Returns true if `bug` is enabled.
            pub fn $has(self, bug: $family) -> bool {
                self.is(bug)
            }
        }

        $(impl $family {
            pub fn $describe(self) -> BugDescription {
                self.row().text
            }
        })?
    )*};
}

switches! {
    Raft(Bug): only has,
    Access(AccessBug): only_access has_access describe,
    Byzantine(ByzantineBug): only_byzantine has_byzantine describe,
    Host(HostBug): only_host has_host describe,
    Repair(RepairBug): only_repair has_repair describe,
    Peer(PeerBug): only_peer has_peer describe,
    Store(StoreBug): only_store has_store describe,
}

/// Returns the description of `bug`.
pub fn describe(bug: Bug) -> BugDescription {
    bug.row().text
}

impl Bug {
    /// Returns its number in the list of known bugs.
    pub fn number(self) -> u32 {
        self.row().number
    }
}

impl fmt::Display for Bug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.slug())
    }
}

impl FromStr for Bug {
    type Err = String;

    fn from_str(text: &str) -> Result<Bug, String> {
        Bug::ALL.iter().copied().find(|bug| bug.slug() == text).ok_or_else(|| {
            let known: Vec<_> = Bug::ALL.iter().map(|bug| bug.slug()).collect();
            format!("`{text}` is not a known bug; choose one of {}", known.join(", "))
        })
    }
}
