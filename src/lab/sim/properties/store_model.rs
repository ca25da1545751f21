//! Every field of every response agrees with one model of the store.
//!
//! Why it matters: equal replicas may all give the same wrong answer. Watches and the deadlines of
//! leases are not even replicated.
//!
//! Checked after the run, by the model that also judges `kvctl verify`.

use super::soundness::unsound;
use super::{PropertyResult, Rule, linearizability};
use crate::transcript::Transcript;
use kvraft_checker::judge::{Property, SubjectVerdict};
use kvraft_checker::store;

const SECTION: &str = "schema/etcd/README.md";

static REVISIONS: Rule = Rule {
    name: "revisions",
    section: SECTION,
    says: "each change has a revision of its own, and the revisions agree with real time",
};

static TRANSACTIONS: Rule = Rule {
    name: "transactions",
    section: SECTION,
    says: "a transaction runs the branch that its conditions select, completely or not at all",
};

static LEASES: Rule = Rule {
    name: "leases",
    section: SECTION,
    says: "a lease lives for as long as it is kept alive, and its keys end with it",
};

pub(crate) static WATCHES: Rule = Rule {
    name: "watches",
    section: SECTION,
    says: "a watch receives every change, once and in order, or is canceled",
};

pub fn check(transcript: Transcript) -> PropertyResult {
    let verdicts = store::check_lines(transcript.into_lines()).map_err(unsound)?;
    for subject in verdicts.subjects {
        let SubjectVerdict::Violated(violation) = subject.verdict else { continue };
        let rule = match violation.property {
            Property::Revisions => &REVISIONS,
            Property::Transactions => &TRANSACTIONS,
            Property::Leases | Property::Locks => &LEASES,
            Property::Watches => &WATCHES,
            _ => &linearizability::RULE,
        };
        let story = violation.story;
        return rule.violated(format!("{}\n  {}", story.why, story.lines.join("\n  ")));
    }
    Ok(())
}
