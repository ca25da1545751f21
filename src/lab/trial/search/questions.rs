//! Three questions about a test that has failed under faults.
//!
//! 1. [Did the injected error reach the test?](crate::search::giving_up) Then it has given up, and
//!    has computed nothing wrong.
//! 2. If not, does the program [redo](crate::search::recovery) what the fault has broken, once it
//!    has more time? Then it is only slower than the test. kvctl sees that while a hook holds the
//!    test before its clean-up, or while it [waits](crate::search::kubernetes::silence) for a
//!    silent service.
//! 3. Otherwise, the failure is a bug. So is a crash, a data race, a hang, and a finding before
//!    the failure.
//!
//! A program that retries four times or more with a dead lease, token or node has not given up.

#[cfg(test)]
mod tests;

use std::fmt;
use std::time::Duration;

use serde::Serialize;

use crate::search::failed_calls::own_faults;
use crate::search::findings::{FindingKind, find};
use crate::search::giving_up::has_given_up;
use crate::search::kubernetes::silence;
use crate::search::record::RunRecord;
use crate::search::recovery;
use crate::suite::FailureSource;
use kvraft_chaos::client::ClientFaultKind as Kind;

/// The more serious kinds come later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FailureKind {
    /// The program ended at an error that the fault has caused.
    GaveUp,
    Hang,
    WrongResult,
}

impl fmt::Display for FailureKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            FailureKind::GaveUp => "gave up at the injected error",
            FailureKind::Hang => "hang",
            FailureKind::WrongResult => "wrong result",
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    GaveUp,
    Advice(Advice),
    /// A bug, unless the program recovers while the test is held.
    NoRecovery,
    Bug,
}

/// Failure of a test that shows no bug of its program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Advice {
    /// Both times count from the moment at which the fault met the program.
    SlowRecovery { test_waited: Duration, program_needed: Duration },
    /// The test has lost a lock by a revocation, of which no client can know in time.
    RevokedLease,
    /// The client has not noticed a half-open connection.
    MissingKeepalive,
}

/// Faults that an ordinary test of a suite need not survive.
#[derive(Clone, Copy, Default)]
pub struct Excuses {
    /// The holder of a lock learns of a revocation too late, and need not take the lock again.
    /// Without a hook, no recovery from one can be seen.
    pub revocation: bool,
    pub half_open: bool,
}

impl Answer {
    /// Returns `None` if the command has not failed. `reference` is its run without faults.
    pub fn of(run: &RunRecord, reference: &RunRecord, excuses: Excuses) -> Option<Answer> {
        if run.has_passed() {
            return None;
        }
        let before = run.until_first_failure().unwrap_or_else(|| run.clone());
        let usual = find(reference, reference);
        let mut findings = find(&before, reference);
        findings
            .retain(|found| found.suspicious && usual.iter().all(|other| other.kind != found.kind));
        // These say only that the program has not recovered so far.
        let can_end = |kind| {
            use FindingKind::{KeyNeverReturned, TokenNeverRenewed, WatchNeverResumed};
            matches!(kind, KeyNeverReturned | TokenNeverRenewed | WatchNeverResumed)
        };
        let first = &run.first_failure;
        let has_crashed = first.crash.is_some()
            && (first.source == FailureSource::Crash || first.micros.is_none());
        let recovered = if run.is_hooked {
            recovery::time(run, before.ended_micros())
        } else {
            silence::noticed_after_the_test(run)
        };
        let has_got_the_error = findings.is_empty() && has_given_up(&before, reference);
        let has_retried = recovery::retries_in_vain(&before);
        let has_kind = |kind| own_faults(run).any(|fault| fault.is(kind));
        Some(if has_got_the_error && !has_retried {
            Answer::GaveUp
        } else if has_crashed || findings.iter().any(|finding| !can_end(finding.kind)) {
            Answer::Bug
        } else if excuses.revocation && has_kind(Kind::RevokeLeases) && !has_got_the_error {
            Answer::Advice(Advice::RevokedLease)
        } else if excuses.half_open && has_kind(Kind::HalfOpen) {
            Answer::Advice(Advice::MissingKeepalive)
        } else if let Some(recovered) = recovered {
            let hit = run.offset(run.first_hit().unwrap_or_default());
            Answer::Advice(Advice::SlowRecovery {
                test_waited: before.lasted.saturating_sub(hit),
                program_needed: run.offset(recovered).saturating_sub(hit),
            })
        } else {
            Answer::NoRecovery
        })
    }

    pub fn kind(self, run: &RunRecord) -> FailureKind {
        let first = &run.first_failure;
        match self {
            Answer::GaveUp => FailureKind::GaveUp,
            _ if run.exit_code.is_none() && first.micros.is_none() && first.crash.is_none() => {
                FailureKind::Hang
            }
            _ => FailureKind::WrongResult,
        }
    }

    pub fn advice(self) -> Option<Advice> {
        if let Answer::Advice(advice) = self { Some(advice) } else { None }
    }
}
