//! Tests of the checker against an oracle that tries every order, and against planted faults.

mod generated;
mod kubernetes;
mod multi_key;
mod oracle;
mod planted;
mod planted_multi_key;
mod reader;
mod store;
mod watches;

use super::check_history;
use super::history::{BadLine, History};
use super::judge::{Limits, Subject, SubjectVerdict};

fn read(text: &str) -> Result<History, BadLine> {
    History::parse(text)
}

fn check_all(history: &History) -> Vec<SubjectVerdict> {
    verdicts(check_history(history, Limits { steps: 1_000_000, go_on: &mut |_| true }).subjects)
}

fn verdicts(subjects: Vec<Subject>) -> Vec<SubjectVerdict> {
    subjects.into_iter().map(|subject| subject.verdict).collect()
}
