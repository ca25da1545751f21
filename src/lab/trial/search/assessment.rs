//! Outcome of the search's examination of a run, or of a test.

use std::collections::BTreeSet;

/// Meaning of a run for the verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Assessment {
    NoFailure,
    /// The command has stopped at an injected error, as the options allow.
    Allowed,
    Advice,
    /// The entries at these positions accept the failure.
    Accepted(BTreeSet<usize>),
    Unconfirmed(Doubt),
    Confirmed,
}

/// Reason why no fault is blamed for a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    NeverFired,
    NotRepeated,
    FailsWithoutFaults,
    Unfinished,
}

kvraft_text::impl_words!(Doubt: NeverFired = "its fault never fired",
    NotRepeated = "it did not come again reliably",
    FailsWithoutFaults = "the test also fails without faults",
    Unfinished = "the search ended before it could repeat it");

/// Reason why a test of a suite gets no faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Skip {
    NoCall,
    NoFaultApplies,
    NoResult,
    FailsWithoutFaults,
    NotInSuite,
    /// A subtest passes only with the others of its parent, which gets the faults instead.
    NeedsOtherTests,
}

kvraft_text::impl_words!(Skip: NoCall = "no-call", NoFaultApplies = "no-fault-applies",
    NoResult = "no-result", FailsWithoutFaults = "fails-without-faults",
    NotInSuite = "not-in-suite", NeedsOtherTests = "needs-other-tests");
