//! Parser for faults of nodes, in the syntax of `kvctl chaos`.

use super::command_line::{CommandLine, SelectorParser};
use super::diagnostic::Diagnostic;
use super::spanned::SpannedText;
use kvraft_consensus::Lie;
use kvraft_engine::chaos::{ClockFault, FaultSpec, NodeFault};
use kvraft_engine::storage::DiskFaultPolicy;
use kvraft_text::units::{
    parse_duration, parse_fraction, parse_jump, parse_positive_duration, parse_size,
};

/// First words of these faults.
pub const VERBS: &[&str] = &[
    "pause",
    "kill",
    "terminate",
    "crash-loop",
    "slow-cpu",
    "memory",
    "clock",
    "disk",
    "corrupt",
    "liar",
];

/// Parses the rest of a fault after its first word.
pub fn parse(
    verb: SpannedText<'_>,
    mut line: CommandLine<'_>,
    reader: &mut SelectorParser,
) -> Result<FaultSpec, Diagnostic> {
    let kind = match verb.text {
        "clock" => line.subcommand("clock", &["jump", "drift", "stop", "strobe"])?.text,
        "disk" => {
            let kinds =
                ["slow", "full", "read-errors", "write-errors", "sync-error", "forget", "tear"];
            line.subcommand("disk", &kinds)?.text
        }
        _ => "",
    };
    let nodes = match (verb.text, kind) {
        ("clock", "jump" | "drift" | "strobe") | ("disk", "slow") => line.expect("a node")?,
        _ => line.rest("a node")?,
    };
    let nodes = reader.nodes(nodes)?;
    let fault = match verb.text {
        "pause" => NodeFault::Pause,
        "kill" => NodeFault::Kill,
        "terminate" => NodeFault::Terminate,
        "crash-loop" => NodeFault::CrashLoop { every_millis: every(&mut line, 1000)? },
        "slow-cpu" => {
            let share = line.required_option("--to", "a share, as in `--to 20%`,")?;
            NodeFault::SlowCpu { share: share.parse(parse_fraction)? }
        }
        "memory" => {
            let limit = line.required_option("--limit", "a size, as in `--limit 64MiB`,")?;
            NodeFault::Memory { bytes: limit.parse(parse_size)? as u64 }
        }
        "corrupt" => {
            let segment = line.option("--segment")?;
            let segment = segment.map(|word| word.parse(parse_whole)).transpose()?;
            NodeFault::Corrupt { segment }
        }
        "liar" => NodeFault::liar(Lie::ALL.into_iter().filter(|it| line.flag(it.flag())).collect()),
        "clock" => NodeFault::Clock(clock(kind, &mut line)?),
        _ => NodeFault::Disk(disk(kind, &mut line)?),
    };
    line.finish()?;
    Ok(FaultSpec::Node { nodes, fault })
}

fn clock(kind: &str, line: &mut CommandLine<'_>) -> Result<ClockFault, Diagnostic> {
    Ok(match kind {
        "jump" => ClockFault::Jump { millis: line.expect("the distance")?.parse(parse_jump)? },
        "drift" => {
            let rate = line.expect("the clock's rate")?;
            ClockFault::Drift { rate: rate.parse(parse_rate)? }
        }
        "stop" => ClockFault::Stop,
        _ => {
            let far = line.expect("the distance")?.parse(parse_positive_duration)?;
            let every_millis = every(line, 100)?;
            ClockFault::Strobe { millis: far.as_millis() as u64, every_millis }
        }
    })
}

fn disk(kind: &str, line: &mut CommandLine<'_>) -> Result<DiskFaultPolicy, Diagnostic> {
    let healthy = DiskFaultPolicy::default();
    let share = |line: &mut CommandLine<'_>| match line.option("--share")? {
        Some(word) => word.parse(parse_fraction),
        None => Ok(1.0),
    };
    Ok(match kind {
        "slow" => {
            let delay = line.expect("the added latency")?.parse(parse_positive_duration)?;
            let jitter = line.option("--jitter")?;
            let jitter = jitter.map(|word| word.parse(parse_duration)).transpose()?;
            let jitter_millis = jitter.unwrap_or_default().as_millis() as u64;
            DiskFaultPolicy { delay_millis: delay.as_millis() as u64, jitter_millis, ..healthy }
        }
        "full" => DiskFaultPolicy { full: true, ..healthy },
        "read-errors" => DiskFaultPolicy { read_errors: share(line)?, ..healthy },
        "write-errors" => DiskFaultPolicy { write_errors: share(line)?, ..healthy },
        "sync-error" => DiskFaultPolicy { sync_error: true, ..healthy },
        "forget" => DiskFaultPolicy { lose_unsynced: true, ..healthy },
        _ => DiskFaultPolicy { torn: true, ..healthy },
    })
}

fn every(line: &mut CommandLine<'_>, default_millis: u64) -> Result<u64, Diagnostic> {
    match line.option("--every")? {
        Some(word) => Ok(word.parse(parse_positive_duration)?.as_millis() as u64),
        None => Ok(default_millis),
    }
}

fn parse_whole(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("`{text}` is not a whole number"))
}

fn parse_rate(text: &str) -> Result<f64, String> {
    text.parse().map_err(|_| format!("`{text}` is not a valid rate: write `1.5` or `0.5`"))
}
