//! Bytes that the members of both stores send each other, as the kernel counts them.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde::Serialize;
use serde_json::json;

use crate::Options;
use crate::etcd::Etcd;
use crate::over_grpc::OverGrpc;
use crate::report::{Report, median};
use crate::system::System;
use crate::third_party::Members;
use crate::workloads::Workload;

/// Size of the headers of IPv4 and TCP, with a timestamp.
const HEADER_BYTES: f64 = 52.0;

const CASES: [(&str, Option<Workload>); 3] = [
    ("an idle second", None),
    ("a put of a single client", Some(Workload::SinglePut)),
    ("a put of 64 clients", Some(Workload::Put)),
];

#[derive(Clone, Copy, Serialize)]
struct Traffic {
    payload: f64,
    with_headers: f64,
}

/// Returns the traffic so far on the connections that have one of `pids` at both ends.
fn traffic_between(pids: &[u32]) -> Result<Traffic> {
    let options = ["--tcp", "--info", "--processes", "--numeric", "--oneline"];
    let output = Command::new("ss").args(options).output().context("running ss of iproute2")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let is_owned = |line: &&str| pids.iter().any(|pid| line.contains(&format!("pid={pid},")));
    // The columns are the state, two queues, the local and the remote address, and then details.
    let mut sockets: Vec<Vec<&str>> =
        text.lines().filter(is_owned).map(|line| line.split_whitespace().collect()).collect();
    let ends: BTreeSet<_> = sockets.iter().map(|it| (it[3], it[4])).collect();
    sockets.retain(|it| ends.contains(&(it[4], it[3])));
    ensure!(!sockets.is_empty(), "ss shows no TCP connection between the members");
    let sum = |name: &str| -> f64 {
        sockets.iter().flatten().filter_map(|it| it.strip_prefix(name)?.parse::<f64>().ok()).sum()
    };
    let payload = sum("bytes_sent:");
    Ok(Traffic { payload, with_headers: payload + HEADER_BYTES * sum("segs_out:") })
}

/// Returns the traffic per operation of `workload`, or else per idle second.
async fn round(
    members: &Members,
    workload: Option<Workload>,
    options: &Options,
) -> Result<Traffic> {
    let before = traffic_between(&members.pids)?;
    let began = Instant::now();
    let units = if let Some(workload) = workload {
        workload.load(options).run(&members.addresses).await?.operations as f64
    } else {
        tokio::time::sleep(Duration::from_secs_f64(options.seconds)).await;
        began.elapsed().as_secs_f64()
    };
    let after = traffic_between(&members.pids)?;
    Ok(Traffic {
        payload: (after.payload - before.payload) / units,
        with_headers: (after.with_headers - before.with_headers) / units,
    })
}

pub async fn run(options: &Options, directory: &Path, report: &mut Report) -> Result<()> {
    let members = options.fewest_members();
    let ours = OverGrpc::start(members, directory).await?;
    let etcd = Etcd::start_with_default_flags(members, directory).await?;
    let clusters = Members::of_both(&ours, &etcd).await?;
    println!("\nBytes between {members} members, and with the headers of TCP and IP");
    println!("{:>46}{:>18}", "kvraft", "etcd");
    let mut results = Vec::new();
    for (name, workload) in CASES {
        let mut rounds = [Vec::new(), Vec::new()];
        for _ in 0..options.rounds {
            for (cluster, rounds) in clusters.iter().zip(&mut rounds) {
                rounds.push(round(cluster, workload, options).await?);
            }
        }
        let medians = rounds.map(|rounds| Traffic {
            payload: median(rounds.iter().map(|it| it.payload)),
            with_headers: median(rounds.iter().map(|it| it.with_headers)),
        });
        let cells = medians.map(|it| format!("{:>10.0}{:>8.0}", it.payload, it.with_headers));
        println!("  {name:<26}{}", cells.concat());
        results.push(json!({ "case": name, "kvraft": medians[0], "etcd": medians[1] }));
    }
    report.peer_bytes = results.into();
    ours.stop().await?;
    etcd.stop().await
}
