//! Cost of the relay: the same load on one cluster, directly and as a named client.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use kvraft_client::load_generator;
use kvraft_client::load_generator::{Mix, Report, Workload};

use crate::over_grpc::OverGrpc;
use crate::report::median;
use crate::system::System;
use crate::{Options, grpc};

pub async fn run(options: &Options, directory: &tempfile::TempDir) -> Result<()> {
    let cluster = OverGrpc::start(options.members[0], directory.path()).await?;
    let paths = [cluster.addresses().await?, cluster.0.named_client()?];
    let leader = cluster.0.status().await?.leader.context("the cluster has no leader")?;
    for (mix, &clients) in [Mix::Put, Mix::Get]
        .into_iter()
        .flat_map(|mix| std::iter::repeat(mix).zip(&options.clients))
    {
        let Options { value_bytes, keys, .. } = *options;
        let duration = Duration::from_secs_f64(options.seconds);
        let workload =
            Workload { mix, clients, value_bytes, keys, warm_up: duration / 5, duration, seed: 1 };
        let filler = Workload { clients: 64, ..workload.clone() };
        load_generator::fill(&cluster.connections(64).await?, &filler)
            .await
            .map_err(|it| anyhow!(it))?;
        let mut rounds: [Vec<Report>; 2] = Default::default();
        for path in (0..2).cycle().take(2 * options.rounds) {
            let connections =
                grpc::connections(paths[path].clone(), leader.0 as usize - 1, clients).await?;
            let round = load_generator::run(&connections, &workload).await;
            ensure!(round.errors == 0, "a call failed: {:?}", round.first_error);
            rounds[path].push(round);
        }
        let [(rate, p50), (relayed_rate, relayed_p50)] = rounds.map(|rounds| {
            let p50 = rounds.iter().map(|it| it.latency_at(0.5).as_secs_f64() * 1e3);
            (median(rounds.iter().map(Report::rate)), median(p50))
        });
        println!(
            "{mix:?}, {clients} client(s): {rate:.0}/s, relayed {:.2} of that; p50 {p50:.3} ms, \
             relayed {:+.3} ms",
            relayed_rate / rate,
            relayed_p50 - p50
        );
    }
    cluster.stop().await
}
