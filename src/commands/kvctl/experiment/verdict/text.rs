//! The verdict on a terminal.

use std::collections::BTreeSet;
use std::time::Duration;

use super::screen::{Importance, Screen};
use super::{Verdict, timeline};
use crate::check::render;
use crate::experiment::guarantees::{
    brief_untested_row, describe_accepted, guarantee_row, print_findings, row, untested_rows,
};
use kvraft_cli::common::units::{short_duration, timestamp};
use kvraft_cli::failure::Failure;
use kvraft_cli::output::{self, Table};
use kvraft_text::advice::Command;
use kvraft_trial::disruptions::DisruptionTotals;
use kvraft_trial::properties::PropertyStatus;
use kvraft_trial::statistics::{FaultKindStatistics, Spread};
use kvraft_trial::summary::Summary;
use kvraft_trial::wording::counted;
use kvraft_trial::{Statistics, TrialRecording, TrialVerdict};

/// Rows from which a terminal has room for the statistics. The report always has them.
const ROWS_FOR_STATISTICS: u16 = 50;
/// Steps of a long story that a small terminal shows.
const LAST_STEPS: usize = 2;

impl Verdict<'_> {
    /// Ends with the verdict, where both a script and the user's eye find it.
    pub fn print_text(&self) -> Result<(), Failure> {
        let check = render::to_json(&self.checked);
        let terminal = output::terminal_size();
        let has_room = terminal.is_none_or(|(_, rows)| rows >= ROWS_FOR_STATISTICS);
        // A scenario's expectations measure what its author cares about.
        if !self.findings.is_empty() {
            print_findings(self.findings)?;
        } else if has_room {
            self.print_statistics()?;
            self.print_setup()?;
            output::line("")?;
        }
        let mut screen = Screen::default();
        if let Some((columns, _)) = terminal {
            let timeline = timeline::lines(self.record, self.statistics, columns.into());
            screen.add(Importance::Timeline, timeline.join("\n"));
        }
        self.add_guarantees(&mut screen, has_room);
        if let Some(found) = check.violation_of(self.summary.subject) {
            let story = found.describe(usize::MAX);
            screen.add_with_short_form(Importance::Evidence, story, found.describe(LAST_STEPS));
        }
        for bug in check.describe_known_bugs() {
            screen.add(Importance::Evidence, bug);
        }
        if has_room {
            screen.add(Importance::Background, output::paragraph(self.describe_history_file()));
        }
        if self.summary.subject.is_some() {
            let again = format!("check it again: {}", self.check_again());
            screen.add(Importance::Context, output::paragraph(again));
        }
        if let Some(path) = self.saved_scenario
            && self.verdict == TrialVerdict::Violation
            && !self.record.steps.is_empty()
        {
            let live = Command::kvctl("chaos run --up").path(path);
            let simulated = Command::kvctl("sim --seeds 20 --scenario").path(path);
            screen
                .add(Importance::Context, output::paragraph(format!("repeat its faults: {live}")));
            screen
                .add(Importance::Context, output::paragraph(format!("simulate them: {simulated}")));
        }
        let report = output::paragraph(format!("report: {}", self.output_files.report.display()));
        let end = format!("{report}\n{}", output::paragraph(self.verdict_line()));
        if !has_room && let Some(size) = terminal {
            screen.fit(size, &end);
        }
        screen.print()?;
        render::suggest_accepting(&check);
        render::print_hints(&check, &self.check_again());
        output::styled_line(end)
    }

    fn add_guarantees(&self, screen: &mut Screen, has_room: bool) {
        // Beside a violation, it matters little what held or was not tested.
        let importance = match self.verdict {
            TrialVerdict::Violation => Importance::Background,
            _ => Importance::Essential,
        };
        for guarantee in &self.summary.guarantees {
            let text = guarantee_row(guarantee);
            match guarantee.status {
                PropertyStatus::Violated => {
                    let short = row(guarantee.name, "VIOLATED");
                    screen.add_with_short_form(Importance::Timeline, text, short);
                }
                _ => screen.add(importance, text),
            }
        }
        let reached = self.record.rare_states.iter().filter(|state| state.reached > 0);
        let reached = reached.map(|state| format!("{} ({})", state.name, state.reached));
        let reached = Vec::from_iter(reached).join(", ");
        if !reached.is_empty() {
            screen.add(Importance::Background, row("rare states", &reached));
        }
        let Summary { not_tested, not_injected, .. } = self.summary;
        for (label, all) in [("not tested", not_tested), ("not injected", not_injected)] {
            match has_room {
                true => screen.add(importance, untested_rows(label, all).join("\n")),
                false => screen.add(importance, brief_untested_row(label, all)),
            }
        }
    }

    fn print_statistics(&self) -> Result<(), Failure> {
        let Statistics { latency_seconds: latency, longest_gap: gap, leaders, .. } =
            self.statistics;
        render::print_operations(&self.statistics.operations)?;
        output::line(format!(
            "{:.0} per second, answered in {} (p50), {} (p99), {} at most; {} final reads",
            self.statistics.ops_per_second,
            time(latency.p50),
            time(latency.p99),
            time(latency.max),
            self.statistics.final_reads,
        ))?;
        self.print_faults()?;
        output::line(format!(
            "\nlongest time without an acknowledged write: {}, starting at {}",
            time(gap.seconds),
            time(gap.began_seconds),
        ))?;
        if let Some(watches) = &self.statistics.watches {
            output::line(format!(
                "{} watches received {} despite {}; {} restarted after a \
                 compaction; longest silence on a watch: {}",
                watches.watches,
                counted(watches.events, "event"),
                counted(watches.interruptions, "interruption"),
                watches.compactions,
                time(watches.longest_silence_seconds),
            ))?;
        }
        let led =
            leaders.nodes.iter().map(|led| format!("node {} {}", led.node, time(led.seconds)));
        // A Byzantine cluster has no leaders to observe.
        if !self.record.leaderships.is_empty() {
            output::line(format!(
                "time as leader: {}; no leader {}",
                led.collect::<Vec<_>>().join(", "),
                time(leaders.leaderless_seconds),
            ))?;
        }
        output::line(describe_disruptions(&self.statistics.casualties))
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
                refused => format!(" ({refused} without effect)"),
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
        table.print()?;
        for fault in self.record.injected_faults.iter().filter(|it| it.is_users) {
            let [from, to] =
                [fault.begun, fault.ended].map(|it| short_duration(Duration::from_nanos(it)));
            output::line(format!("yours: {}, from {from} to {to}", fault.what))?;
        }
        Ok(())
    }

    fn print_setup(&self) -> Result<(), Failure> {
        let TrialRecording { workload, cluster, .. } = self.record;
        let kinds: Vec<_> = workload.kinds.iter().map(|kind| kind.name()).collect();
        output::line(format!(
            "\n{} ({}), {}, transport {}, durability {}, build {}, {}",
            counted(workload.clients.into(), "client"),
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

    fn describe_history_file(&self) -> String {
        let recording = &self.record.recording;
        let lines = recording.lines;
        let history = self.output_files.history.display();
        format!("\nhistory: {history} ({lines} lines, XXH3 {})", recording.hash)
    }

    fn verdict_line(&self) -> String {
        let verdict = self.verdict.name();
        if let Some(reason) = &self.summary.reason {
            return format!("{verdict}: {reason}");
        }
        format!(
            "{verdict}: {} on {}, {} in {}{}, seed {}{}",
            counted(self.record.history().calls().count() as u64, "operation"),
            counted(self.record.history().keys.len() as u64, "key"),
            counted(self.statistics.injected() as u64, "fault"),
            time(self.statistics.seconds),
            if self.interrupted { ", interrupted" } else { "" },
            self.record.seed,
            describe_accepted(self.checked.known_bugs),
        )
    }
}

fn time(seconds: f64) -> String {
    short_duration(Duration::try_from_secs_f64(seconds).unwrap_or_default())
}

/// Describes the effects of the trial on the nodes.
fn describe_disruptions(disruptions: &DisruptionTotals) -> String {
    format!(
        "{}, {}; {} seen, {} on a node with an open watch",
        counted(disruptions.leader_changes, "leader change"),
        counted(disruptions.node_starts, "node start"),
        counted(disruptions.snapshots_installed, "snapshot install"),
        disruptions.snapshots_installed_under_watches,
    )
}
