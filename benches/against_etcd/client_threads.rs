//! The gain from client threads. Two cores cannot show all of it, so there are two measurements.
//!
//! The first estimates the gain on many cores from the CPU time of the busiest thread. The second
//! measures a rate directly: one node and a light client leave some of the two cores free.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use kvraft_schema::pb::etcdserverpb::RangeRequest;
use prost::Message;
use serde_json::{Value, json};

use crate::Options;
use crate::etcd::Etcd;
use crate::kvraft_cluster::KvraftCluster;
use crate::over_grpc::OverGrpc;
use crate::report::{Report, median};
use crate::system::System;
use crate::third_party::{Members, Rounds};
use crate::workloads::Workload;

const THREADS: usize = 4;
/// The default of a node that has two cores to itself.
const DIRECT_THREADS: usize = 2;
const WORKLOADS: [Workload; 6] = [
    Workload::Put,
    Workload::Get,
    Workload::List,
    Workload::Connect,
    Workload::Watches,
    Workload::SinglePut,
];
const KEY: &str = "key";

pub async fn run(options: &Options, directory: &Path, report: &mut Report) -> Result<()> {
    println!(
        "\nkvraft with {THREADS} client threads and with none. \"cores\" is the CPU time of etcd's \
         busiest member,\ndivided by that of kvraft's busiest thread. The other columns divide \
         {THREADS} threads by none.\n\n{:12}{:>16}{:>16}{:>10}{:>10}",
        "", "cores, none", "cores, threads", "CPU", "ops/s"
    );
    let mut workloads = Vec::new();
    for workload in WORKLOADS.into_iter().filter(|name| options.workloads.contains(name)) {
        let result = estimate(workload, options, directory).await;
        workloads.push(result.with_context(|| format!("the workload {}", workload.name()))?);
    }
    let direct = measure_directly(options, directory).await.context("gets over TLS")?;
    report.client_threads = json!({ "workloads": workloads, "gets_over_tls": direct });
    Ok(())
}

async fn estimate(workload: Workload, options: &Options, directory: &Path) -> Result<Value> {
    let members = options.fewest_members();
    // A connection uses one thread.
    let load = workload.load(options).with_connections(THREADS * members);
    let count = members.to_string();
    let without = OverGrpc(KvraftCluster::with_threads(0, &["-n", &count], directory)?);
    let with = OverGrpc(KvraftCluster::with_threads(THREADS, &["-n", &count], directory)?);
    let etcd = Etcd::start_with_default_flags(members, directory).await?;
    load.fill(&without, options).await?;
    load.fill(&with, options).await?;
    load.fill(&etcd, options).await?;
    let [mut of_none, mut of_threads, mut of_etcd] = <[Rounds; 3]>::default();
    for _ in 0..options.rounds {
        let [members_without, etcd_members] = Members::of_both(&without, &etcd).await?;
        let [members_with, _] = Members::of_both(&with, &etcd).await?;
        of_none.measure(load, &members_without).await.context("no client threads")?;
        of_threads.measure(load, &members_with).await.context("client threads")?;
        of_etcd.measure(load, &etcd_members).await.context("etcd")?;
    }
    without.stop().await?;
    with.stop().await?;
    etcd.stop().await?;
    let errors = of_none.errors + of_threads.errors + of_etcd.errors;
    ensure!(errors == 0, "{errors} operations failed");

    let cores =
        |ours| of_etcd.median(ours, |etcd, own| etcd.busiest_node_us / own.busiest_thread_us);
    let cores_without = cores(&of_none);
    let cores_with = cores(&of_threads);
    let cpu = of_threads
        .median(&of_none, |with, without| with.cpu_us_per_operation / without.cpu_us_per_operation);
    let rate = of_threads.median(&of_none, |with, without| {
        with.operations_per_second / without.operations_per_second
    });
    let name = workload.name();
    println!("  {name:10}{cores_without:>16.1}{cores_with:>16.1}{cpu:>10.2}{rate:>10.2}");
    Ok(json!({
        "workload": name, "cores_without_threads": cores_without, "cores": cores_with,
        "cpu_ratio": cpu, "throughput_ratio": rate,
    }))
}

async fn measure_directly(options: &Options, directory: &Path) -> Result<Value> {
    let start = async |threads| {
        // h2load cannot present a certificate.
        let up = ["-n", "1", "--tls", "--set", "tls.client_certificates=false"];
        let cluster = KvraftCluster::with_threads(threads, &up, directory)?;
        cluster.kvctl(&["put", KEY, &"v".repeat(options.value_bytes)])?;
        anyhow::Ok(OverGrpc(cluster))
    };
    let without = start(0).await?;
    let with = start(DIRECT_THREADS).await?;
    let request = directory.join("range-request");
    let message = RangeRequest { key: KEY.into(), ..Default::default() }.encode_to_vec();
    std::fs::write(&request, [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat())?;
    let mut rounds = Vec::new();
    for _ in 0..options.rounds {
        let rate_without = get_with_h2load(&without, &request, options).await?;
        rounds.push([rate_without, get_with_h2load(&with, &request, options).await?]);
    }
    without.stop().await?;
    with.stop().await?;
    let [rate_without, rate_with] = [0, 1].map(|side| median(rounds.iter().map(|pair| pair[side])));
    let ratio = median(rounds.iter().map(|[without, with]| with / without));
    println!(
        "\nLinearizable gets over TLS from h2load, on one node: {rate_without:.0}/s without client \
         threads,\nand {rate_with:.0}/s with {DIRECT_THREADS}. The ratio is {ratio:.2}."
    );
    Ok(json!({ "without_threads": rate_without, "with_threads": rate_with, "ratio": ratio }))
}

/// Returns the gets per second of one round.
async fn get_with_h2load(node: &OverGrpc, request: &Path, options: &Options) -> Result<f64> {
    let output = tokio::process::Command::new("h2load")
        .args(["--npn-list=h2", "--clients=8", "--max-concurrent-streams=32"])
        .arg(format!("--duration={}ms", (options.seconds * 1e3) as u64))
        .args(["--header=content-type: application/grpc", "--header=te: trailers", "--data"])
        .arg(request)
        .arg(format!("https://{}/etcdserverpb.KV/Range", node.addresses().await?[0]))
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await
        .context("running h2load")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let number_before = |label: &str| {
        let word = text.split_once(label).and_then(|(before, _)| before.rsplit([' ', '(']).next());
        word.and_then(|word| word.parse::<f64>().ok()).with_context(|| format!("h2load: {text}"))
    };
    // A gRPC error also has the HTTP status 200, but no value.
    let gets = number_before(" succeeded")?;
    let has_values = gets > 0.0 && number_before(") data")? >= gets * options.value_bytes as f64;
    ensure!(has_values, "not every response has the value: {text}");
    number_before(" req/s")
}
