//! Time that a user waits for each command of kvctl, on an empty store and on a full one.

use std::fmt::Write;
use std::path::Path;
use std::time::Instant;

use anyhow::Result;
use serde_json::json;

use crate::Options;
use crate::kvraft_cluster::KvraftCluster;
use crate::machine::Machine;
use crate::report::Report;

const COMMANDS: &str = include_str!("commands.txt");

/// Number of keys in the full store, before `--scale`.
const KEYS: f64 = 1e6;

struct Timing {
    seconds: f64,
    /// CPU time of the whole machine. If it is far below the wall time, the command has waited.
    cpu_seconds: f64,
}

fn commands() -> impl Iterator<Item = &'static str> {
    COMMANDS.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Runs all commands, which import this many keys.
fn time_commands(keys: u64, directory: &Path) -> Result<Vec<Timing>> {
    let cluster = KvraftCluster::create(directory)?;
    let mut records = String::new();
    for number in 0..keys {
        writeln!(records, r#"{{"key":"k/{number:07}","value":"{number:016}"}}"#)?;
    }
    std::fs::write(cluster.home().join("records.jsonl"), records)?;
    let timings = time_each(&cluster);
    // The second cluster exists only if a command has failed.
    let _ = cluster.kvctl(&["cluster", "down", "--purge", "--name", "twin"]);
    timings
}

fn time_each(cluster: &KvraftCluster) -> Result<Vec<Timing>> {
    let mut last_names = String::new();
    let mut timings = Vec::new();
    for command in commands() {
        let line = command.replace("NAMES", &last_names);
        let before = Machine::now(&[])?;
        let began = Instant::now();
        let output = cluster.kvctl(&Vec::from_iter(line.split(' ')))?;
        let seconds = began.elapsed().as_secs_f64();
        timings
            .push(Timing { seconds, cpu_seconds: before.busy_seconds_until(&Machine::now(&[])?) });
        if command.ends_with("-o name") {
            last_names = Vec::from_iter(output.lines()).join(",");
        }
    }
    Ok(timings)
}

pub fn run(options: &Options, directory: &Path, report: &mut Report) -> Result<()> {
    let keys = (KEYS * options.scale) as u64;
    let empty = time_commands(1, directory)?;
    let full = time_commands(keys, directory)?;
    println!("\nSeconds that a command takes, and the machine's CPU time meanwhile");
    println!("{:>60}{:>16}", "1 key", format!("{keys} keys"));
    let mut results = Vec::new();
    for ((command, empty), full) in commands().zip(empty).zip(full) {
        let both = [empty, full];
        let cells =
            both.each_ref().map(|run| format!("{:>9.2}{:>7.2}", run.seconds, run.cpu_seconds));
        println!("  {command:<42}{}", cells.concat());
        let [empty, full] =
            both.map(|run| json!({ "seconds": run.seconds, "cpu_seconds": run.cpu_seconds }));
        results.push(json!({ "command": command, "empty": empty, "full": full }));
    }
    report.commands = json!({ "keys": keys, "commands": results });
    Ok(())
}
