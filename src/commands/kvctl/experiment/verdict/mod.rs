//! The verdict of a trial, with one writer for each format.
//!
//! All writers read one [`Judgement`], which covers the guarantees of the store and the
//! expectations of a scenario or a drill. The HTML page is in [`kvraft_trial::report`].

mod json;
pub mod junit;
mod screen;
mod text;
mod timeline;

use std::path::Path;

use crate::check::CheckResult;
use kvraft_chaos::scenario::Finding;
use kvraft_cli::common::output_files::OutputFiles;
use kvraft_text::advice::Command;
use kvraft_trial::experiment::End;
use kvraft_trial::experiment::judgement::Judgement;
use kvraft_trial::summary::Summary;
use kvraft_trial::{Statistics, TrialRecording, TrialVerdict};

pub use json::VerdictJson;

pub struct Verdict<'a> {
    record: &'a TrialRecording,
    verdict: TrialVerdict,
    summary: &'a Summary,
    statistics: &'a Statistics,
    findings: &'a [Finding],
    checked: CheckResult<'a>,
    output_files: &'a OutputFiles,
    interrupted: bool,
    /// File with the steps of the run, if the command has written one.
    pub saved_scenario: Option<&'a Path>,
}

impl<'a> Verdict<'a> {
    pub fn new(judgement: &'a Judgement, output_files: &'a OutputFiles, end: End) -> Verdict<'a> {
        Verdict {
            record: &judgement.record,
            verdict: judgement.result.verdict,
            summary: &judgement.summary,
            statistics: &judgement.statistics,
            findings: &judgement.findings,
            checked: CheckResult::of(judgement),
            output_files,
            interrupted: end == End::Interrupted,
            saved_scenario: None,
        }
    }

    fn check_again(&self) -> String {
        Command::kvctl("check").path(&self.output_files.history).to_string()
    }
}
