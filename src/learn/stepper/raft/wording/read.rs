//! Sentences about reads.

use std::fmt;

use super::super::reason::{Confirmation, Read};
use crate::stepper::frame::Sentence;

pub fn sentence(reason: &Read) -> Sentence {
    let text = match reason {
        Read::AwaitsOwnEntry => {
            "holds the read until it has committed an entry of its own term".into()
        }
        Read::AwaitsMajority { uses_leases } => {
            let lease = if *uses_leases { ": it has no lease now" } else { "" };
            format!("holds the read until a majority confirms that it still leads{lease}")
        }
        Read::AwaitsLeader { leader } => {
            format!("holds the read until leader {leader} says how much is committed")
        }
        Read::AsksAgain { leader } => format!("asks leader {leader} again how much is committed"),
        Read::IsAsked { follower } => {
            format!("is asked how much node {follower} must apply before a read")
        }
        Read::Tells { follower, index, by } => {
            format!("tells node {follower} that its read must include entry {index}: {by}")
        }
        Read::IgnoresAnswer { from } => {
            format!("ignores the answer of node {from}: no read waits for it")
        }
        Read::Confirmed { index, by } => {
            let text = format!("answers the read once it has applied entry {index}: {by}");
            return Sentence::notable("read_index", text);
        }
    };
    Sentence::detail("read_index", text)
}

impl fmt::Display for Confirmation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const CONFIRMED: &str = "confirmed that it leads, after the read arrived";
        match self {
            Confirmation::Majority { is_joint: false } => write!(f, "a majority has {CONFIRMED}"),
            Confirmation::Majority { is_joint: true } => {
                write!(f, "majorities of both the old and the new voters have {CONFIRMED}")
            }
            Confirmation::Asker(follower) => write!(
                f,
                "the question confirms that node {follower} still follows it, and the two are a \
                 majority"
            ),
            Confirmation::OnlyVoter => {
                f.write_str("it is the only voter, so no other node can lead")
            }
            Confirmation::Lease => f.write_str("its lease is running, so it asks no other node"),
            Confirmation::Leader(leader) => write!(f, "leader {leader} has named that entry"),
            Confirmation::Nobody => {
                f.write_str("the rule is off, so it does not ask whether it still leads")
            }
            Confirmation::BeforeOwnEntry => {
                f.write_str("the rule is off, so it does not wait for an entry of its own term")
            }
        }
    }
}
