//! Output of the trace and the verdict, for people and for programs.

use std::path::Path;

use serde::Serialize;

use crate::recording::{End, Gap, NotRecorded, ReplayResult, ReplayTrace};
use kvraft_cli::Global;
use kvraft_cli::common::units::timestamp;
use kvraft_cli::failure::Failure;
use kvraft_cli::output::{self, Format};

#[derive(Serialize)]
struct ReplayJson<'a> {
    node: u64,
    cluster: u64,
    build: &'a str,
    files: u64,
    lives: u64,
    steps: u64,
    states: u64,
    state: Option<String>,
    from_millis: Option<u64>,
    to_millis: Option<u64>,
    open: bool,
    died: Option<&'a str>,
    missing: Vec<Missing>,
    gaps: Vec<GapJson>,
    not_recorded: Vec<UnrecordedTime>,
    divergence: Option<Divergence>,
    damaged: Vec<FileProblem>,
    skipped: Vec<FileProblem>,
    story: Vec<Line<'a>>,
    story_cut: bool,
}

#[derive(Serialize)]
struct Missing {
    before_millis: Option<u64>,
    steps: u64,
}

#[derive(Serialize)]
struct GapJson {
    from_millis: u64,
    to_millis: u64,
    why: &'static str,
}

#[derive(Serialize)]
struct UnrecordedTime {
    at_millis: u64,
    why: String,
}

#[derive(Serialize)]
struct Divergence {
    file: String,
    step: u64,
    after_millis: Option<u64>,
    why: String,
}

#[derive(Serialize)]
struct FileProblem {
    file: String,
    why: String,
}

#[derive(Serialize)]
struct Line<'a> {
    at_millis: u64,
    says: &'a str,
}

fn millis(unix: u64) -> u64 {
    unix / 1_000_000
}

fn format_time(unix: u64) -> String {
    timestamp(millis(unix))
}

/// Formats the time of day for a line of the trace: `17:03:12.500`.
fn time_of_day(unix: u64) -> String {
    let formatted = format_time(unix);
    formatted
        .split_once('T')
        .map_or(&formatted[..], |(_, time)| time.trim_end_matches('Z'))
        .to_owned()
}

fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Prints the results. `asked` contains the times given by the user, in nanoseconds of Unix time.
pub fn verdict(
    global: &Global,
    found: &ReplayResult,
    trace: &ReplayTrace,
    asked: &[u64],
) -> Result<(), Failure> {
    let outside = |at: &u64| {
        let why = match found.why_not_recorded(*at)? {
            NotRecorded::Before(from) => format!("the recording begins at {}", format_time(from)),
            NotRecorded::After(to) => format!("the recording ends at {}", format_time(to)),
            NotRecorded::In(gap) => describe_gap(&gap),
        };
        Some(UnrecordedTime { at_millis: millis(*at), why })
    };
    let outside: Vec<UnrecordedTime> = asked.iter().filter_map(outside).collect();
    match global.output {
        Format::Json => output::json(&to_json(found, trace, outside)),
        Format::Name => output::verbatim(found.header.node.to_string()),
        Format::Table => print(found, trace, &outside),
    }
}

fn describe_gap(gap: &Gap) -> String {
    let from = format_time(gap.from);
    let to = format_time(gap.to);
    format!("nothing is recorded from {from} to {to}: {}", reason(gap))
}

fn reason(gap: &Gap) -> &'static str {
    match gap.why {
        End::Stopped => "the node was down",
        End::Open => "the node was killed",
        End::Missing => "steps are missing",
    }
}

fn to_json<'a>(
    found: &'a ReplayResult,
    trace: &'a ReplayTrace,
    not_recorded: Vec<UnrecordedTime>,
) -> ReplayJson<'a> {
    let problem = |path: &Path, why: String| FileProblem { file: name(path), why };
    ReplayJson {
        node: found.header.node.0,
        cluster: found.header.cluster.0,
        build: &found.header.build,
        files: found.files,
        lives: found.incarnations,
        steps: found.steps,
        states: found.states,
        state: found.state.map(|state| format!("{:016x}", state.digest)),
        from_millis: found.span.map(|span| millis(span.0)),
        to_millis: found.span.map(|span| millis(span.1)),
        open: found.is_open,
        died: found.died.as_deref(),
        missing: found
            .missing
            .iter()
            .map(|it| Missing { before_millis: it.before.map(millis), steps: it.steps })
            .collect(),
        gaps: found
            .gaps()
            .iter()
            .map(|gap| GapJson {
                from_millis: millis(gap.from),
                to_millis: millis(gap.to),
                why: reason(gap),
            })
            .collect(),
        not_recorded,
        divergence: found.divergence.as_ref().map(|it| Divergence {
            file: name(&it.file),
            step: it.step,
            after_millis: it.after.map(millis),
            why: it.why.to_string(),
        }),
        damaged: found.damaged.iter().map(|(path, why)| problem(path, why.to_string())).collect(),
        skipped: found.skipped.iter().map(|(path, why)| problem(path, why.to_string())).collect(),
        story: trace
            .lines
            .iter()
            .map(|line| Line { at_millis: millis(line.unix), says: &line.says })
            .collect(),
        story_cut: trace.is_truncated,
    }
}

fn print(
    found: &ReplayResult,
    trace: &ReplayTrace,
    outside: &[UnrecordedTime],
) -> Result<(), Failure> {
    if trace.is_wanted() {
        output::line("What happened (times are UTC; 5/3: the entry at index 5, of term 3):\n")?;
        for line in &trace.lines {
            output::line(format!("{}  {}", time_of_day(line.unix), line.says))?;
        }
        match (trace.is_truncated, trace.lines.is_empty()) {
            (true, _) => output::warn("the trace is truncated: choose a shorter time window"),
            (false, true) => output::line("no notable events; --trace shows every step")?,
            (false, false) => {}
        }
        output::line("")?;
    }
    for UnrecordedTime { at_millis, why } in outside {
        output::warn(format!("the recording does not cover {}: {why}", timestamp(*at_millis)));
    }
    for (path, why) in &found.skipped {
        output::warn(format!("{} was skipped: {why}", name(path)));
    }
    for missing in &found.missing {
        let before =
            missing.before.map_or_else(String::new, |at| format!(" before {}", format_time(at)));
        output::line(format!("{} steps are missing{before}", missing.steps))?;
    }
    for gap in found.gaps() {
        output::line(describe_gap(&gap))?;
    }
    for (path, why) in &found.damaged {
        output::line(format!("{}: {why}; the rest of the file is not replayed", name(path)))?;
    }
    output::line(summary(found))?;
    if let Some(why) = &found.died {
        output::line(format!("the core stopped its node at this point: {why}"))?;
    }
    match (&found.divergence, found.is_open) {
        (Some(it), _) => {
            output::line(format!("step {} of {} differs: {}", it.step, name(&it.file), it.why))
        }
        (None, true) => {
            output::line("the recording is open: it is being written, or its node was killed")
        }
        (None, false) => Ok(()),
    }
}

fn summary(found: &ReplayResult) -> String {
    let count = |number: u64, one: &str, many: &str| match number {
        1 => format!("1 {one}"),
        number => format!("{number} {many}"),
    };
    let mut text =
        format!("replayed {} of node {}", count(found.steps, "step", "steps"), found.header.node);
    if found.incarnations > 1 {
        text += &format!(", in {} incarnations", found.incarnations);
    }
    if let Some((from, to)) = found.span {
        text += &format!(", from {} to {}", format_time(from), format_time(to));
    }
    text += ": all effects match";
    if let Some(state) = found.state {
        let states = count(found.states, "state", "states");
        text += &format!(", {states} reached, the last with the hash {:016x}", state.digest);
    }
    text
}
