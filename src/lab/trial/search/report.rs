//! Report of one run: an HTML page without scripts, on which all of the program's text is escaped.

use std::collections::BTreeSet;

use crate::report::STYLE;
use crate::search::findings::Finding;
use crate::search::record::{Outcome, RunRecord};
use crate::search::timeline::{self, Entry, EntryKind};
use kvraft_text::units::short_duration;

/// Maximum number of calls in the table.
const MAX_CALLS: usize = 3_000;

/// Number of positions in a lane.
const RESOLUTION: f64 = 1000.0;

pub struct Report<'r> {
    pub command: &'r str,
    /// Outcome and summary of all runs.
    pub outcome: Outcome,
    pub summary: &'r str,
    pub scenario: &'r str,
    pub run: &'r RunRecord,
    pub findings: &'r [Finding],
    /// Labels and texts of the first screen, such as the faults, the cause and the last output.
    pub facts: &'r [(&'static str, String)],
}

impl Report<'_> {
    pub fn html(&self) -> String {
        let Report { run, findings, .. } = *self;
        let (class, badge) = match self.outcome {
            Outcome::Passed => ("valid", "Passed"),
            Outcome::Failed | Outcome::Hung => ("violation", "Failed"),
            Outcome::NeverConnected | Outcome::NotFired => ("unknown", "Not tested"),
        };
        let story = |(index, it): (usize, &Finding)| {
            let time = run.offset(it.micros).as_secs_f64();
            let text = escape(&it.text);
            format!("<p class=story><a href=#finding-{index}>At {time:.3} s</a>, {text}.</p>\n")
        };
        let fact = |(label, text): &(&str, String)| {
            format!("<dt>{label}<dd><pre>{}</pre></dd>\n", escape(text))
        };
        let mut omissions = run.omissions.clone();
        let calls = timeline::entries(run);
        if calls.len() > MAX_CALLS {
            let count = calls.len() - MAX_CALLS;
            omissions.push(format!("the {count} calls that are furthest from faults and findings"));
        }
        format!(
            include_str!("report.html"),
            style = STYLE,
            class = class,
            badge = badge,
            command = escape(self.command),
            summary = escape(self.summary),
            facts = String::from_iter(self.facts.iter().map(fact)),
            scenario = escape(self.scenario),
            stories = String::from_iter(findings.iter().enumerate().map(story)),
            lanes = lanes(run, &calls),
            lasted = short_duration(run.lasted),
            omissions =
                String::from_iter(omissions.iter().map(|it| format!("Omitted: {}. ", escape(it)))),
            rows = rows(run, &calls, findings),
        )
    }
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('\0', "\\0")
}

fn lanes(run: &RunRecord, calls: &[Entry<'_>]) -> String {
    let x = |micros| (run.offset(micros).div_duration_f64(run.lasted).min(1.0) * RESOLUTION) as u32;
    let lane = |name: &str, marks: BTreeSet<(EntryKind, u32, u32)>| {
        let percent = |x: u32| f64::from(x) * 100.0 / RESOLUTION;
        let marks = marks.into_iter().map(|(colour, from, to)| {
            let x = percent(from);
            let width = percent(to.saturating_sub(from).max(1));
            format!("<rect x={x}% width={width}% style='color:var(--{colour})'/>")
        });
        format!("<dt>{}<dd><svg>{}</svg></dd>\n", escape(name), String::from_iter(marks))
    };
    let faults = run.faults.iter().map(|fault| {
        let marks = fault.span.iter().map(|it| (EntryKind::Fault, x(it.0), x(it.1)));
        lane(&fault.what, marks.collect())
    });
    let clients = run.clients.iter().map(|name| {
        let calls = calls.iter().filter(|entry| entry.call.client == *name);
        lane(name, calls.map(|it| (it.kind, x(it.began_micros), x(it.ended_micros))).collect())
    });
    faults.chain(clients).collect()
}

fn rows(run: &RunRecord, calls: &[Entry<'_>], findings: &[Finding]) -> String {
    let hit =
        calls.iter().filter(|call| call.kind == EntryKind::Fault).map(|call| call.ended_micros);
    let notable = findings.iter().map(|it| it.micros).chain(run.events.iter().map(|it| it.0));
    let notable: BTreeSet<u64> = notable.chain(hit).collect();
    let mut calls: Vec<_> = calls.iter().collect();
    calls.sort_by_cached_key(|&&Entry { ended_micros: at, .. }| {
        let neighbours =
            notable.range(..at).next_back().into_iter().chain(notable.range(at..).next());
        neighbours.map(|it| it.abs_diff(at)).min()
    });

    let mut rows = Vec::new();
    let mut add = |micros: u64, attributes: &str, column: usize, text: &str| {
        let (time, mut cells) = (run.offset(micros).as_secs_f64(), <[String; 3]>::default());
        cells[column] = escape(text);
        rows.push((
            micros,
            format!("<tr {attributes}><td>{time:.3}<td>{}</tr>\n", cells.join("<td>")),
        ));
    };
    for call in calls.into_iter().take(MAX_CALLS) {
        add(call.ended_micros, &format!("class={}", call.kind), 1, &call.text);
    }
    run.events.iter().for_each(|(micros, text)| add(*micros, "class=fault", 0, text));
    run.output.iter().for_each(|line| add(line.micros, "", 2, &line.to_string()));
    for (index, it) in findings.iter().enumerate() {
        add(it.micros, &format!("class=finding id=finding-{index}"), 0, &it.text);
    }
    rows.sort_by_key(|row| row.0);
    rows.into_iter().map(|row| row.1).collect()
}
