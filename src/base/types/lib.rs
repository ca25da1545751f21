//! Basic types that all layers share: identifiers, positions and time.
//!
//! Each kind of number has its own type, so that a term cannot be passed as an index. The types
//! have no behavior beyond the arithmetic that makes sense for them.

pub mod known_bugs;
pub mod limits;
mod trace;

use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use trace::TraceContext;

/// Declares a distinct type for a number.
macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize,
            Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl From<$inner> for $name {
            fn from(value: $inner) -> Self {
                Self(value)
            }
        }
    };
}

number! {
    /// Identifier of a cluster member. Identifiers are never reused: a node that lost its data
    /// returns with a new one. Zero is invalid, and refused in all external input.
    NodeId(u64)
}

number! {
    /// Raft's logical clock, with at most one leader per term (paper §5.1). Zero precedes the first
    /// election.
    Term(u64)
}

number! {
    /// Position of an entry in the log. The first entry has index 1; zero precedes the log.
    LogIndex(u64)
}

number! {
    /// Version of the whole key space, as in etcd. The empty store has revision 1, and only changes
    /// to keys increase it.
    Revision(u64)
}

number! {
    /// Identifier of a lease, chosen by the client that requests it. Zero means "no lease". etcd
    /// uses signed numbers with the same bits.
    LeaseId(u64)
}

number! {
    /// Identifier of a cluster, chosen at random when it is created. Every log segment and every
    /// batch between nodes contains it, so that two clusters never mix.
    ClusterId(u64)
}

number! {
    /// Number of a disk write of a consensus core, counted from 1 after each start.
    WriteId(u64)
}

number! {
    /// Identifier that a caller gives to a request, and that the response repeats. Unique between
    /// two starts of a node.
    RequestId(u64)
}

impl Term {
    /// Returns the next term.
    pub fn next(self) -> Term {
        Term(self.0 + 1)
    }
}

impl LogIndex {
    /// Returns the next position.
    pub fn next(self) -> LogIndex {
        LogIndex(self.0 + 1)
    }

    /// Returns the previous position; zero if there is none.
    pub fn previous(self) -> LogIndex {
        LogIndex(self.0.saturating_sub(1))
    }

    /// Returns the number of entries in `self..other`; zero if `other` is not greater than `self`.
    pub fn distance_to(self, other: LogIndex) -> u64 {
        other.0.saturating_sub(self.0)
    }
}

impl Add<u64> for LogIndex {
    type Output = LogIndex;
    fn add(self, entries: u64) -> LogIndex {
        LogIndex(self.0 + entries)
    }
}

impl WriteId {
    /// Returns the next number.
    pub fn next(self) -> WriteId {
        WriteId(self.0 + 1)
    }
}

/// Time on a node's monotonic clock, counted from that node's own origin.
///
/// The deterministic layers receive the time from their callers, and never read a clock. Times of
/// different nodes are not comparable, and no time is valid after a restart.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Instant(pub Duration);

impl Instant {
    /// Returns the time `millis` milliseconds after the origin.
    pub const fn from_millis(millis: u64) -> Instant {
        Instant(Duration::from_millis(millis))
    }

    /// Returns the time elapsed since `earlier`; zero if `earlier` is in the future.
    pub fn since(self, earlier: Instant) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;
    fn add(self, duration: Duration) -> Instant {
        Instant(self.0.saturating_add(duration))
    }
}

impl Sub<Duration> for Instant {
    type Output = Instant;
    fn sub(self, duration: Duration) -> Instant {
        Instant(self.0.saturating_sub(duration))
    }
}

impl fmt::Display for Instant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}ms", self.0.as_millis())
    }
}

/// Seeded random generator (SplitMix64, Steele et al. 2014).
///
/// This is not taken from a crate for two reasons. A core must be a value that can be compared,
/// hashed and cloned *without* forking the sequence. And a recorded seed must produce the same
/// sequence after any upgrade of a dependency.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Random(u64);

impl Random {
    /// Returns the generator for `seed`.
    pub fn from_seed(seed: u64) -> Random {
        Random(seed)
    }

    /// Returns the next 64 random bits.
    pub fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a random number below `bound`, which must not be zero. The bias is below 2⁻³² for
    /// the bounds used here (milliseconds, counts).
    pub fn below(&mut self, bound: u64) -> u64 {
        self.bits() % bound
    }

    /// Returns a random duration in `range`, with a resolution of one microsecond.
    pub fn duration(&mut self, range: std::ops::Range<Duration>) -> Duration {
        let width = range.end.saturating_sub(range.start).as_micros() as u64;
        range.start + Duration::from_micros(self.below(width.max(1)))
    }

    /// Returns true with probability `p` (0: never, 1: always).
    pub fn chance(&mut self, p: f64) -> bool {
        p > 0.0 && (self.bits() >> 11) as f64 * (1.0 / (1u64 << 53) as f64) < p
    }
}
