//! Output of the trace and the verdict, for people and for programs.

use std::path::Path;

use serde::Serialize;

use super::story::Story;
use super::verdict::{self, NotRecorded, Verdict};
use crate::cli::Global;
use crate::cli::failure::Failure;
use crate::cli::output::{self, Format};
use crate::cli::units::timestamp;

#[derive(Serialize)]
struct Printed<'a> {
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
    gaps: Vec<Gap>,
    not_recorded: Vec<NotThen>,
    divergence: Option<Divergence>,
    damaged: Vec<Trouble>,
    skipped: Vec<Trouble>,
    story: Vec<Line<'a>>,
    story_cut: bool,
}

#[derive(Serialize)]
struct Missing {
    before_millis: Option<u64>,
    steps: u64,
}

#[derive(Serialize)]
struct Gap {
    from_millis: u64,
    to_millis: u64,
    why: &'static str,
}

#[derive(Serialize)]
struct NotThen {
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
struct Trouble {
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

fn moment(unix: u64) -> String {
    timestamp(millis(unix))
}

/// Formats the time of day for a line of the trace: `17:03:12.500`.
fn time_of_day(unix: u64) -> String {
    let moment = moment(unix);
    moment.split_once('T').map_or(&moment[..], |(_, time)| time.trim_end_matches('Z')).to_owned()
}

fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Prints the results. `asked` contains the times given by the user, in nanoseconds of Unix time.
pub fn verdict(
    global: &Global,
    found: &Verdict,
    story: &Story,
    asked: &[u64],
) -> Result<(), Failure> {
    let outside = |at: &u64| {
        let why = match found.why_not(*at)? {
            NotRecorded::Before(from) => format!("the recording begins at {}", moment(from)),
            NotRecorded::After(to) => format!("the recording ends at {}", moment(to)),
            NotRecorded::In(gap) => gap_in_words(&gap),
        };
        Some(NotThen { at_millis: millis(*at), why })
    };
    let outside: Vec<NotThen> = asked.iter().filter_map(outside).collect();
    match global.output {
        Format::Json => output::json(&printed(found, story, outside)),
        Format::Name => output::line(found.header.node.to_string()),
        Format::Table => print(found, story, &outside),
    }
}

fn gap_in_words(gap: &verdict::Gap) -> String {
    let (from, to) = (moment(gap.from), moment(gap.to));
    format!("nothing is recorded from {from} to {to}: {}", gap.why)
}

fn printed<'a>(found: &'a Verdict, story: &'a Story, not_recorded: Vec<NotThen>) -> Printed<'a> {
    let trouble = |path: &Path, why: String| Trouble { file: name(path), why };
    Printed {
        node: found.header.node.0,
        cluster: found.header.cluster.0,
        build: &found.header.build,
        files: found.files,
        lives: found.lives,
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
            .map(|gap| Gap {
                from_millis: millis(gap.from),
                to_millis: millis(gap.to),
                why: gap.why,
            })
            .collect(),
        not_recorded,
        divergence: found.differs.as_ref().map(|it| Divergence {
            file: name(&it.file),
            step: it.step,
            after_millis: it.after.map(millis),
            why: it.why.to_string(),
        }),
        damaged: found.damaged.iter().map(|(path, why)| trouble(path, why.to_string())).collect(),
        skipped: found.skipped.iter().map(|(path, why)| trouble(path, why.to_string())).collect(),
        story: story
            .lines
            .iter()
            .map(|line| Line { at_millis: millis(line.unix), says: &line.says })
            .collect(),
        story_cut: story.is_cut,
    }
}

fn print(found: &Verdict, story: &Story, outside: &[NotThen]) -> Result<(), Failure> {
    if story.is_wanted() {
        output::line("What happened (times are UTC; 5/3: the entry at index 5, of term 3):\n")?;
        for line in &story.lines {
            output::line(format!("{}  {}", time_of_day(line.unix), line.says))?;
        }
        match (story.is_cut, story.lines.is_empty()) {
            (true, _) => output::warn("the trace is truncated: choose a shorter time window"),
            (false, true) => output::line("no notable events; --trace shows every step")?,
            (false, false) => {}
        }
        output::line("")?;
    }
    for NotThen { at_millis, why } in outside {
        output::warn(format!("the recording does not cover {}: {why}", timestamp(*at_millis)));
    }
    for (path, why) in &found.skipped {
        output::warn(format!("{} was skipped: {why}", name(path)));
    }
    for missing in &found.missing {
        let before =
            missing.before.map_or_else(String::new, |at| format!(" before {}", moment(at)));
        output::line(format!("{} steps are missing{before}", missing.steps))?;
    }
    for gap in found.gaps() {
        output::line(gap_in_words(&gap))?;
    }
    for (path, why) in &found.damaged {
        output::line(format!("{}: {why}; the rest of the file is not replayed", name(path)))?;
    }
    output::line(words(found))?;
    if let Some(why) = &found.died {
        output::line(format!("the core stopped its node at this point: {why}"))?;
    }
    match (&found.differs, found.is_open) {
        (Some(it), _) => {
            output::line(format!("step {} of {} differs: {}", it.step, name(&it.file), it.why))
        }
        (None, true) => {
            output::line("the recording is open: it is being written, or its node was killed")
        }
        (None, false) => Ok(()),
    }
}

fn words(found: &Verdict) -> String {
    let count = |number: u64, one: &str, many: &str| match number {
        1 => format!("1 {one}"),
        number => format!("{number} {many}"),
    };
    let mut words =
        format!("replayed {} of node {}", count(found.steps, "step", "steps"), found.header.node);
    if found.lives > 1 {
        words += &format!(", in {} incarnations", found.lives);
    }
    if let Some((from, to)) = found.span {
        words += &format!(", from {} to {}", moment(from), moment(to));
    }
    words += ": all effects match";
    if let Some(state) = found.state {
        let states = count(found.states, "state", "states");
        words += &format!(", {states} reached, the last with the hash {:016x}", state.digest);
    }
    words
}
