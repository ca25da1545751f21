//! Output of the verdict as text, JSON and JUnit XML.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use serde::Serialize;

use super::{OutputFiles, timeline};
use crate::Global;
use crate::common::units::{short_duration, timestamp};
use crate::failure::Failure;
use crate::output::{self, Format, Table};
use crate::testing::check::{CheckResult, render};
use crate::testing::experiment::Wording;
use kvraft_advice::Command;
use kvraft_checker::history::Count;
use kvraft_observe::VERSION;
use kvraft_scenario::ExpectationResult;
use kvraft_trial::disruptions::DisruptionTotals;
use kvraft_trial::history_writer::TrialProgress;
use kvraft_trial::known_bugs::{BugMatch, BugMatches};
use kvraft_trial::properties::PropertyStatus;
use kvraft_trial::rare_states::RareState;
use kvraft_trial::statistics::{FaultKindStatistics, Spread};
use kvraft_trial::verdict::ClusterDescription;
use kvraft_trial::workload::listed;
use kvraft_trial::{HistoryHandle, Statistics, TrialCheck, TrialRecording, TrialVerdict, Workload};
use kvraft_types::NodeId;

/// Rows from which a terminal has room for the statistics. The report always has them.
const ROWS_FOR_STATISTICS: u16 = 50;

/// Data to print.
pub struct TrialSummary<'a> {
    pub record: &'a TrialRecording,
    pub verdict: TrialVerdict,
    pub statistics: &'a Statistics,
    pub checked: CheckResult<'a>,
    pub output_files: &'a OutputFiles,
    pub interrupted: bool,
}

/// JSON output of the command.
#[derive(Serialize)]
struct VerifyJson<'a> {
    verdict: TrialVerdict,
    interrupted: bool,
    seed: u64,
    workload: &'a Workload,
    allowed_faults: &'a [String],
    cluster: &'a ClusterDescription,
    versions: &'a BTreeMap<NodeId, String>,
    build: &'static str,
    began_unix_millis: u64,
    #[serde(flatten)]
    statistics: &'a Statistics,
    expectations: &'a [TrialCheck],
    rare_states: &'a [RareState],
    check: render::CheckJson<'a>,
    known_bugs: Vec<&'a BugMatch>,
    history: HistoryFile<'a>,
    report: String,
    check_again: String,
}

#[derive(Serialize)]
struct HistoryFile<'a> {
    path: String,
    lines: u64,
    xxh3: &'a str,
}

/// Returns the words for the progress of a trial that runs for `duration`.
pub fn progress(history: &HistoryHandle, duration: Duration) -> Wording<'static> {
    let history = history.clone();
    let running = move |faults: Option<String>| {
        let clients = client_progress(&history.progress(), history.elapsed(), duration);
        faults.map_or(clients.clone(), |faults| format!("{clients}; {faults}"))
    };
    Wording { running: Some(Box::new(running)), ..Wording::default() }
}

fn client_progress(seen: &TrialProgress, elapsed: Duration, duration: Duration) -> String {
    let silent = seen.acknowledged.map(Duration::from_nanos).unwrap_or_default();
    let silent = match elapsed.saturating_sub(silent) {
        short if short < Duration::from_millis(300) => String::new(),
        long => format!(", no write acknowledged for {}", short_duration(long)),
    };
    format!(
        "{} of {}: {} ok, {} failed, {} unknown{silent}",
        short_duration(elapsed),
        short_duration(duration),
        seen.ok,
        seen.failed,
        seen.unknown,
    )
}

impl TrialSummary<'_> {
    pub fn print(&self, global: &Global) -> Result<(), Failure> {
        match global.output {
            Format::Json => output::json(&self.to_json()),
            Format::Name => output::line(self.verdict.name()),
            Format::Table => match output::terminal_size() {
                Some((columns, rows)) => self.print_screen(columns, rows),
                None => self.print_text(),
            },
        }
    }

    fn check_again(&self) -> String {
        Command::kvctl("check").path(&self.output_files.history).to_string()
    }

    fn to_json(&self) -> VerifyJson<'_> {
        let recording = &self.record.recording;
        VerifyJson {
            verdict: self.verdict,
            interrupted: self.interrupted,
            seed: self.record.seed,
            workload: &self.record.workload,
            allowed_faults: &self.record.allowed_faults,
            cluster: &self.record.cluster,
            versions: &self.record.versions,
            build: VERSION,
            began_unix_millis: self.record.began_unix_millis,
            statistics: self.statistics,
            expectations: &self.record.checks,
            rare_states: &self.record.rare_states,
            check: render::to_json(&self.checked),
            known_bugs: self.checked.known_bugs.bugs(),
            history: HistoryFile {
                path: self.output_files.history.display().to_string(),
                lines: recording.lines,
                xxh3: &recording.hash,
            },
            report: self.output_files.report.display().to_string(),
            check_again: self.check_again(),
        }
    }

    /// Prints everything, with the verdict at the end, where a script finds it.
    fn print_text(&self) -> Result<(), Failure> {
        let check = render::to_json(&self.checked);
        self.print_statistics()?;
        self.print_guarantees()?;
        render::print_violations(&check)?;
        self.print_setup()?;
        self.print_files()?;
        output::line(self.verdict_line(&check))?;
        self.print_next_steps(&check)
    }

    /// Prints the verdict and the timeline first, and then what the terminal has room for.
    fn print_screen(&self, columns: u16, rows: u16) -> Result<(), Failure> {
        let check = render::to_json(&self.checked);
        output::paragraph(self.verdict_line(&check))?;
        let timeline = timeline::lines(self.record, self.statistics, columns.into());
        output::line(format!("\n{}\n", timeline.join("\n")))?;
        if rows >= ROWS_FOR_STATISTICS {
            self.print_statistics()?;
            self.print_guarantees()?;
            self.print_setup()?;
        } else {
            self.print_checks_briefly()?;
        }
        render::print_violations(&check)?;
        output::line("")?;
        self.print_files()?;
        if self.verdict != TrialVerdict::Valid {
            // The violations may have moved the first line off the screen.
            output::paragraph(self.verdict_line(&check))?;
        }
        self.print_next_steps(&check)
    }

    fn print_guarantees(&self) -> Result<(), Failure> {
        render::print_properties(&self.checked.properties)?;
        print_checks(&self.record.checks, self.checked.known_bugs)?;
        for state in &self.record.rare_states {
            output::paragraph(format!("{}: {}", state.name, describe_state(state)))?;
        }
        Ok(())
    }

    /// Prints only the names of what held, with the amount of evidence, and of what was not tested.
    fn print_checks_briefly(&self) -> Result<(), Failure> {
        let checks = &self.record.checks;
        let with = |status| self.checked.properties.iter().filter(move |it| it.status == status);
        let names = |status| with(status).map(|it| it.name.to_owned());
        let held = with(PropertyStatus::Held).map(|it| format!("{} ({})", it.name, it.evidence));
        let passed = checks.iter().filter(|check| check.held == ExpectationResult::Yes);
        let missed = self.record.rare_states.iter().filter(|state| state.reached == 0);
        let missed = missed.map(|state| state.name.to_owned());
        for (label, names) in [
            ("held", Vec::from_iter(held.chain(passed.map(|check| check.name.to_owned())))),
            ("not tested", names(PropertyStatus::NotTested).chain(missed).collect()),
            ("not decided", names(PropertyStatus::Unknown).collect()),
            ("violated", names(PropertyStatus::Violated).collect()),
        ] {
            if !names.is_empty() {
                output::paragraph(format!("{label}: {}", names.join(", ")))?;
            }
        }
        for (index, check) in checks.iter().enumerate() {
            if check.held != ExpectationResult::Yes {
                print_check(check, self.checked.known_bugs.of_checks.get(&index))?;
            }
        }
        Ok(())
    }

    fn print_statistics(&self) -> Result<(), Failure> {
        let Statistics { latency_seconds: latency, longest_gap: gap, leaders, .. } =
            self.statistics;
        render::print_operations(&self.statistics.operations)?;
        output::paragraph(format!(
            "{:.0} per second, answered in {} (p50), {} (p99), {} at most; {} final reads",
            self.statistics.ops_per_second,
            time(latency.p50),
            time(latency.p99),
            time(latency.max),
            self.statistics.final_reads,
        ))?;
        self.print_faults()?;
        output::paragraph(format!(
            "\nlongest time without an acknowledged write: {}, starting at {}",
            time(gap.seconds),
            time(gap.began_seconds),
        ))?;
        if let Some(watches) = &self.statistics.watches {
            output::paragraph(format!(
                "{} watches received {} events despite {} interruptions; {} restarted after a \
                 compaction; longest silence on a watch: {}",
                watches.watches,
                watches.events,
                watches.interruptions,
                watches.compactions,
                time(watches.longest_silence_seconds),
            ))?;
        }
        let led =
            leaders.nodes.iter().map(|led| format!("node {} {}", led.node, time(led.seconds)));
        // A Byzantine cluster has no leaders to observe.
        if !self.record.leaderships.is_empty() {
            output::paragraph(format!(
                "{} leaderships in terms {} to {}: {}; no leader {}",
                leaders.leaderships,
                leaders.first_term,
                leaders.last_term,
                led.collect::<Vec<_>>().join(", "),
                time(leaders.leaderless_seconds),
            ))?;
        }
        output::paragraph(describe_disruptions(&self.statistics.casualties))
    }

    fn print_faults(&self) -> Result<(), Failure> {
        if self.statistics.faults.is_empty() {
            return output::line("\nno faults were injected");
        }
        output::line("")?;
        let head = ["fault", "injected", "silence", "at most", "recovery", "at most"];
        let mut table = Table::new(&head);
        for FaultKindStatistics { kind, injected, refused, silence_seconds, recovery_seconds } in
            &self.statistics.faults
        {
            let refused = match refused {
                0 => String::new(),
                refused => format!(" ({refused} refused)"),
            };
            let [Spread { median: silence, max: longest }, Spread { median, max }] =
                [*silence_seconds, *recovery_seconds];
            let time = |seconds: Option<f64>| seconds.map_or("-".to_owned(), time);
            table.add_row([
                kind.clone(),
                format!("{injected}{refused}"),
                time(silence),
                time(longest),
                time(median),
                time(max),
            ]);
        }
        table.print()
    }

    fn print_setup(&self) -> Result<(), Failure> {
        let TrialRecording { workload, cluster, .. } = self.record;
        let kinds: Vec<_> = listed(&workload.kinds).map(|kind| kind.name()).collect();
        output::paragraph(format!(
            "\n{} clients ({}), {}, transport {}, durability {}, build {}, {}",
            workload.clients,
            kinds.join(", "),
            output::nodes(cluster.nodes),
            cluster.transport,
            cluster.durability,
            cluster.build,
            timestamp(self.record.began_unix_millis),
        ))?;
        let versions = &self.record.versions;
        if BTreeSet::from_iter(versions.values()).len() > 1 {
            let members = versions.iter().map(|(node, it)| format!("node {node} {it}"));
            output::line(format!("versions: {}", Vec::from_iter(members).join(", ")))?;
        }
        Ok(())
    }

    fn print_files(&self) -> Result<(), Failure> {
        let recording = &self.record.recording;
        let lines = recording.lines;
        let history = self.output_files.history.display();
        output::paragraph(format!("history: {history} ({lines} lines, XXH3 {})", recording.hash))?;
        output::line(format!("report: {}", self.output_files.report.display()))
    }

    fn verdict_line(&self, check: &render::CheckJson<'_>) -> String {
        let seed = self.record.seed;
        let cut = if self.interrupted { ", interrupted" } else { "" };
        format!(
            "{}: {} operations on {} keys, {} faults in {}{cut}, seed {seed}; \
             {} keys valid, {} violated, {} unknown{}",
            self.verdict.name(),
            self.record.history().operations.len(),
            check.keys,
            self.statistics.injected(),
            time(self.statistics.seconds),
            check.keys_valid,
            check.keys_violated,
            check.keys_unknown,
            describe_accepted(self.checked.known_bugs),
        )
    }

    fn print_next_steps(&self, check: &render::CheckJson<'_>) -> Result<(), Failure> {
        if self.verdict != TrialVerdict::Valid {
            output::line(format!("check it again: {}", self.check_again()))?;
        }
        render::print_hints(check, &self.check_again());
        Ok(())
    }
}

fn time(seconds: f64) -> String {
    short_duration(Duration::try_from_secs_f64(seconds).unwrap_or_default())
}

fn describe_state(state: &RareState) -> String {
    match state.reached {
        0 => format!("not tested: it needs {}", state.needs),
        1 => "reached once".to_owned(),
        times => format!("reached {times} times"),
    }
}

/// Describes the effects of the trial on the nodes.
fn describe_disruptions(disruptions: &DisruptionTotals) -> String {
    format!(
        "{} leader changes, {} node starts; at least {} snapshots were installed, {} of them on a \
         node with an open watch",
        disruptions.leader_changes,
        disruptions.node_starts,
        disruptions.snapshots_installed,
        disruptions.snapshots_installed_under_watches,
    )
}

/// Prints the results of the final checks.
pub fn print_checks(checks: &[TrialCheck], known_bugs: &BugMatches) -> Result<(), Failure> {
    for (index, check) in checks.iter().enumerate() {
        print_check(check, known_bugs.of_checks.get(&index))?;
    }
    Ok(())
}

fn print_check(check: &TrialCheck, bug: Option<&BugMatch>) -> Result<(), Failure> {
    let TrialCheck { name, held, detail } = check;
    let bug = bug.map(|bug| format!(" (known bug {})", bug.name)).unwrap_or_default();
    output::paragraph(format!("{name}: {}: {detail}{bug}", result_label(*held)))
}

/// Returns the end of a verdict's line, which names the bugs that the verdict ignores.
pub fn describe_accepted(known_bugs: &BugMatches) -> String {
    let accepted = known_bugs.bugs().into_iter().filter(|bug| bug.accepted);
    let names: Vec<_> = accepted.map(|bug| bug.name).collect();
    if names.is_empty() { String::new() } else { format!("; accepted: {}", names.join(", ")) }
}

/// Returns a word for the result of an expectation.
pub fn result_label(held: ExpectationResult) -> &'static str {
    match held {
        ExpectationResult::Yes => "held",
        ExpectationResult::No => "BROKEN",
        ExpectationResult::Unknown => "not checked",
    }
}

/// Returns the report of `kvctl check`, with a test case for each expectation and the statistics as
/// properties.
pub fn junit(
    checked: &CheckResult<'_>,
    record: &TrialRecording,
    statistics: &Statistics,
) -> Report {
    let mut report = render::junit("kvctl verify", checked);
    let mut suite = TestSuite::new("expectations");
    for Count { f, ok, fail, mismatch, info } in &statistics.operations {
        let counts = format!("{ok} ok, {fail} fail, {mismatch} mismatch, {info} info");
        suite.add_property((format!("operations.{f}"), counts));
    }
    let gap = statistics.longest_gap.seconds.to_string();
    suite.add_property(("longest_gap_seconds", gap.as_str()));
    if let Some(watches) = &statistics.watches {
        let silence = watches.longest_silence_seconds.to_string();
        suite.add_property(("watches.longest_silence_seconds", silence.as_str()));
    }
    let disruptions = &statistics.casualties;
    for (name, count) in [
        ("leader_changes", disruptions.leader_changes),
        ("node_starts", disruptions.node_starts),
        ("snapshots_installed", disruptions.snapshots_installed),
        ("snapshots_installed_under_watches", disruptions.snapshots_installed_under_watches),
    ] {
        suite.add_property((format!("casualties.{name}"), count.to_string()));
    }
    for (index, TrialCheck { name, held, detail }) in record.checks.iter().enumerate() {
        let status = match held {
            ExpectationResult::Yes => TestCaseStatus::success(),
            ExpectationResult::No => {
                render::violated_status(detail, checked.known_bugs.of_checks.get(&index))
            }
            ExpectationResult::Unknown => {
                let mut status = TestCaseStatus::non_success(NonSuccessKind::Error);
                status.set_message(detail.clone());
                status
            }
        };
        suite.add_test_case(TestCase::new(*name, status));
    }
    report.add_test_suite(suite);
    let mut suite = TestSuite::new("rare states");
    for state in &record.rare_states {
        suite.add_property((state.name, state.reached.to_string().as_str()));
        let mut status =
            if state.reached > 0 { TestCaseStatus::success() } else { TestCaseStatus::skipped() };
        status.set_message(describe_state(state));
        suite.add_test_case(TestCase::new(state.name, status));
    }
    report.add_test_suite(suite);
    report
}
