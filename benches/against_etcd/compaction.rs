//! The p99 of puts during a compaction of a large history, against its usual value.
//!
//! Nodes remove the old versions gradually, and no API says when they have finished. A long window
//! would hide a short stall below its p99, and a short window would miss a late one. So a round
//! reports both: the first puts after the request, and a window as long as the one before it.

use std::cell::RefCell;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, anyhow, ensure};
use futures::StreamExt;
use kvraft_client::load_generator;
use kvraft_client::load_generator::Workload;
use kvraft_config::retention::Retention;
use kvraft_types::Random;
use serde::Serialize;
use serde_json::json;

use crate::Options;
use crate::grpc::Connection;
use crate::over_grpc::OverGrpc;
use crate::report::{Report, median};
use crate::system::System;

const CLIENTS: usize = 16;
/// Number of puts in the short window.
const FIRST_PUTS: usize = 2000;
/// Number of puts in each transaction that writes the history: the limit of etcd's API.
const PUTS_PER_TRANSACTION: u64 = 128;

#[derive(Serialize)]
struct Round {
    /// The window before the compaction.
    usual: Latencies,
    /// The first puts after the request.
    first_puts: Latencies,
    /// The window after the request.
    whole_window: Latencies,
}

#[derive(Clone, Copy, Serialize)]
struct Latencies {
    p99_ms: f64,
    max_ms: f64,
}

impl Latencies {
    /// Summarises at least one latency.
    fn of(millis: &[f64]) -> Latencies {
        let mut sorted = millis.to_vec();
        sorted.sort_by(f64::total_cmp);
        let rank = (sorted.len() * 99).div_ceil(100);
        Latencies { p99_ms: sorted[rank - 1], max_ms: sorted[sorted.len() - 1] }
    }
}

pub async fn run(options: &Options, directory: &Path, report: &mut Report) -> Result<()> {
    let members = options.fewest_members();
    let cluster = OverGrpc::start_with_retention(members, directory, Retention::All).await?;
    let connections = cluster.connections(CLIENTS).await?;
    let mut rounds = Vec::new();
    for _ in 0..options.rounds {
        rounds.push(round(options, &connections).await?);
    }
    println!(
        "\n{members} members of kvraft, puts of {CLIENTS} clients around a compaction of {} \
         versions",
        options.history
    );
    println!("{:>36}{:>9}{:>14}", "p99 ms", "max ms", "p99 / usual");
    let print_row = |name: &str, window: fn(&Round) -> Latencies| {
        let p99 = median(rounds.iter().map(|round| window(round).p99_ms));
        let max = median(rounds.iter().map(|round| window(round).max_ms));
        let ratio = median(rounds.iter().map(|round| window(round).p99_ms / round.usual.p99_ms));
        println!("  {name:<25}{p99:>9.2}{max:>9.2}{ratio:>14.2}");
        ratio
    };
    print_row(&format!("the {} s before", options.seconds), |round| round.usual);
    let first = print_row(&format!("the next {FIRST_PUTS} puts"), |round| round.first_puts);
    let whole = print_row(&format!("the next {} s", options.seconds), |round| round.whole_window);
    report.compaction = json!({
        "members": members, "clients": CLIENTS, "versions": options.history, "rounds": rounds,
        "p99_ratio": { "first_puts": first, "whole_window": whole },
    });
    cluster.stop().await
}

async fn round(options: &Options, connections: &[Connection]) -> Result<Round> {
    let workload = Workload { clients: CLIENTS, ..options.workload() };
    let revision = write_history(options, connections).await?;
    // This window is not counted, because the nodes may still write a snapshot of the history.
    time_puts(connections, &workload).await?;
    let before = time_puts(connections, &workload).await?;
    let (compacted, after) =
        tokio::join!(connections[0].compact(revision), time_puts(connections, &workload));
    compacted.map_err(|error| anyhow!(error)).context("compacting")?;
    let after = after?;
    Ok(Round {
        usual: Latencies::of(&before),
        first_puts: Latencies::of(&after[..after.len().min(FIRST_PUTS)]),
        whole_window: Latencies::of(&after),
    })
}

/// Overwrites the keys in turn, and returns the last revision.
async fn write_history(options: &Options, connections: &[Connection]) -> Result<i64> {
    let value = load_generator::value(options.value_bytes);
    // A transaction may put a key only once.
    let size = PUTS_PER_TRANSACTION.min(options.keys);
    let transactions = (0..options.history).step_by(size as usize).map(|first| {
        let versions = first..options.history.min(first + size);
        let keys = versions.map(|version| load_generator::key(version % options.keys));
        connections[0].put_all(keys, value.clone())
    });
    let mut answers = futures::stream::iter(transactions).buffer_unordered(4);
    let mut newest = 0;
    while let Some(answer) = answers.next().await {
        let revision = answer.map_err(|error| anyhow!(error)).context("writing the history")?;
        newest = newest.max(revision);
    }
    Ok(newest)
}

/// Returns the latency of each put in milliseconds, in the order of the answers.
async fn time_puts(connections: &[Connection], workload: &Workload) -> Result<Vec<f64>> {
    let value = load_generator::value(workload.value_bytes);
    let latencies = RefCell::new(Vec::new());
    let put = async |connection: &Connection, _, random: &mut Random| {
        let key = load_generator::key(random.below(workload.keys));
        let began = Instant::now();
        connection.put_one(key, value.clone()).await?;
        latencies.borrow_mut().push(began.elapsed().as_secs_f64() * 1e3);
        Ok(())
    };
    let measured = load_generator::drive(connections, workload, put).await;
    if let Some(error) = measured.first_error {
        return Err(anyhow!(error).context("a put failed"));
    }
    let latencies = latencies.into_inner();
    ensure!(!latencies.is_empty(), "no put was sent in {:?}", workload.duration);
    Ok(latencies)
}
