//! Instructions per request, compared with the figures in `benches/instructions.json`.
//!
//! `make instructions` runs the nodes under valgrind, which leaves their counts in a directory.
//! Three clusters get the same keys. Then one gets nothing, one puts and one gets, in waves of 63
//! through etcd's API. Timing decides how the nodes batch a wave, so the counts vary a little.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use kvraft::testing::{Cluster, Transport};
use kvraft_client::load_generator::{key, value};
use kvraft_etcd_client::{Client, Options};
use kvraft_schema::pb::etcdserverpb::{PutRequest, RangeRequest};

const EXPECTED: &str = include_str!("../instructions.json");

/// Share by which a count may differ from its figure.
const TOLERANCE: f64 = 0.1;

const WAVE: u64 = 63;
const WAVES: u64 = 200;

pub fn compare() -> Result<()> {
    let counts = std::env::var_os("COUNTS").context("run this part with `make instructions`")?;
    let baseline = count(counts.as_ref(), None)?;
    let mut holds = true;
    for (operation, expected) in serde_json::from_str::<BTreeMap<&str, f64>>(EXPECTED)? {
        let counted = (count(counts.as_ref(), Some(operation))? - baseline) / (WAVE * WAVES) as f64;
        let change = counted / expected - 1.0;
        println!(
            "{operation}: {counted:.0} instructions, {:+.1} % from {expected}",
            change * 100.0
        );
        holds &= change.abs() <= TOLERANCE;
    }
    ensure!(holds, "a count has changed; if that is intended, update benches/instructions.json");
    Ok(())
}

/// Returns the instructions of all nodes of one cluster.
fn count(counts: &Path, operation: Option<&str>) -> Result<f64> {
    let builder = Cluster::builder(3).transport(Transport::Tcp).configure(|config| {
        config.timings.heartbeat_millis = 500;
        config.timings.election_timeout_min_millis = 2_000;
        config.timings.election_timeout_max_millis = 4_000;
    });
    let cluster = builder.start()?;
    let endpoints = cluster.etcd_endpoints()?;
    cluster.block_on(async {
        let connect = |it| Client::connect(std::slice::from_ref(it), Options::default());
        let clients = try_join_all(endpoints.iter().map(connect)).await?;
        send_waves(&clients, "put", 10).await?;
        send_waves(&clients, operation.unwrap_or_default(), operation.map_or(0, |_| WAVES)).await
    })?;
    cluster.down()?;
    let mut total = 0.0;
    for file in counts.read_dir()? {
        let path = file?.path();
        let text = std::fs::read_to_string(&path)?;
        let summary = text.lines().find_map(|line| line.strip_prefix("summary: "));
        total += summary.context("valgrind has left no count")?.parse::<f64>()?;
        std::fs::remove_file(path)?;
    }
    Ok(total)
}

async fn send_waves(clients: &[Client], operation: &str, waves: u64) -> Result<()> {
    let send = async |(client, number): (&Client, u64)| {
        let key = key(number % (10 * WAVE));
        match operation {
            "put" => client
                .put(PutRequest { key, value: value(256), ..Default::default() })
                .await
                .map(drop),
            _ => client.range(RangeRequest { key, ..Default::default() }).await.map(drop),
        }
    };
    for wave in 0..waves {
        try_join_all(clients.iter().cycle().zip(wave * WAVE..(wave + 1) * WAVE).map(send)).await?;
    }
    Ok(())
}
