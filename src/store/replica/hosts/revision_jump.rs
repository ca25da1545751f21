//! The revision at which a restored or recovered cluster continues.
//!
//! # The problem
//!
//! Nobody knows how many revisions the lost cluster has issued, and no fixed amount is enough:
//!
//! 1. A backup at revision 5 is restored at 1,000,005. That cluster issues the token 1,000,006.
//! 2. The cluster is lost too, and the same backup is restored at 1,000,005 again.
//!
//! # The rule
//!
//! By default, the revision becomes the Unix time in microseconds. No cluster issues a million
//! revisions a second, so every earlier cluster is behind that number.

use std::time::Duration;

use kvraft_types::Revision;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RevisionJump {
    /// The revision and the history stay as they are.
    #[default]
    None,
    By(u64),
    /// A jump to this time since the Unix epoch.
    ToTime(Duration),
}

impl RevisionJump {
    /// Returns the amount to add to `revision`.
    pub fn amount(self, revision: Revision) -> Result<u64, String> {
        match self {
            RevisionJump::None => Ok(0),
            RevisionJump::By(amount) => Ok(amount),
            RevisionJump::ToTime(time) => match time.as_micros() as u64 {
                micros if micros > revision.0 => Ok(micros - revision.0),
                _ => Err(format!(
                    "revision {revision} is ahead of this machine's clock, from which the new \
                     revision is taken: correct the clock, or pass --bump-revision 1000000000"
                )),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_is_behind_the_revision_is_refused() {
        let jump = RevisionJump::ToTime(Duration::from_micros(100));
        assert_eq!(jump.amount(Revision(99)), Ok(1));
        assert!(jump.amount(Revision(100)).unwrap_err().contains("correct the clock"));
    }
}
