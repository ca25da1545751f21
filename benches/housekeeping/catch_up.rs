//! Speed at which a restarted follower catches up, and the cost to clients.
//!
//! **The method.** Ten marker keys are spread evenly over the entries that the follower misses.
//! After its restart, a client connected only to it counts the markers that it has applied. The
//! speed is measured from the first marker to the last. The report also shows the total time, which
//! includes starting the process and reading its log. The load generator counts its own
//! acknowledged writes.
//!
//! **The baselines.** The disk's baseline is the throughput of one writer that syncs after each
//! megabyte. The link's baseline is the speed of the same follower without load.
//!
//! **The caveats.** The follower competes with the leader and the clients for cores and the disk,
//! which it would not do on its own machine. A snapshot delivers all markers at once; the speed is
//! then measured from the follower's start.

use std::cell::Cell;
use std::fs::File;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use kvraft::testing::Cluster;
use kvraft_client::load_generator::{Mix, Target, Workload};
use kvraft_client::{
    Client, Options as ClientOptions, Query, RangeRequest, load_generator, prefix_end,
};
use kvraft_config::Address;
use kvraft_control::Action;
use kvraft_kv::protocol::Consistency;
use kvraft_types::NodeId;

use crate::{Options, workload};

/// Bytes of an entry on disk, and roughly on the wire: value, key and metadata.
const ENTRY_BYTES: u64 = 380;
const MARKERS: u64 = 10;
/// Time until the load is steady.
const RAMP_UP: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(2);
const DEADLINE: Duration = Duration::from_secs(120);

/// A client whose acknowledged puts are counted.
struct CountingClient(Client, Rc<Cell<u64>>);

impl Target for CountingClient {
    async fn put(&self, key: Bytes, value: Bytes) -> Result<(), String> {
        self.0.put(key, value).await.map_err(|error| error.to_string())?;
        self.1.set(self.1.get() + 1);
        Ok(())
    }

    async fn get(&self, _: Bytes, _: bool) -> Result<(), String> {
        Err("this load only writes".to_owned())
    }
}

/// Measurements of a follower that catches up.
#[derive(Debug, Default)]
struct CatchUp {
    /// Time from its start until it had caught up.
    took: Duration,
    /// Speed between the first observed marker and the last.
    bytes_per_second: f64,
    /// Acknowledged writes per second: before its start, while it caught up, and afterwards.
    puts: [f64; 3],
}

pub fn measure(options: &Options) -> Result<()> {
    for round in 1..=options.rounds {
        let cluster = Cluster::start(3)?;
        let leader = cluster.leader()?;
        let nodes = cluster.nodes();
        let index = nodes.iter().position(|id| *id != leader).context("no follower")?;
        let follower = (nodes[index], cluster.endpoints()?[index].clone());
        let disk = disk_speed(&cluster)?;

        fall_behind(&cluster, follower.0, "alone/", options)?;
        let nobody = Cell::new(0);
        let alone = cluster
            .block_on(restart_and_catch_up(&cluster, &follower, "alone/", options, &nobody))?;
        let steady = crate::measure(&cluster, &workload(options, 10_000, 256, options.seconds))?;
        fall_behind(&cluster, follower.0, "loaded/", options)?;
        let loaded = under_load(&cluster, &follower, "loaded/", options)?;
        cluster.down()?;

        let [before, meanwhile, after] = loaded.puts;
        println!(
            "catch-up, round {round}: {} entries. Without load {:.0} MB/s, done {:.2?} after \
             its start; under load {:.0} MB/s ({:.2}; the disk gives one writer {:.0} MB/s), \
             done after {:.2?}. Puts/s: {:.0} with three nodes, {before:.0} with two, \
             {meanwhile:.0} during catch-up ({:.2} and {:.2}), then {after:.0}",
            options.missed,
            alone.bytes_per_second / 1e6,
            alone.took,
            loaded.bytes_per_second / 1e6,
            loaded.bytes_per_second / alone.bytes_per_second,
            disk / 1e6,
            loaded.took,
            steady.rate(),
            meanwhile / steady.rate(),
            meanwhile / before,
        );
    }
    Ok(())
}

/// Measures the bytes per second of one writer that syncs after each megabyte.
fn disk_speed(cluster: &Cluster) -> Result<f64> {
    let path = cluster.home().join("disk-speed");
    let mut file = File::create(&path)?;
    file.write_all(&vec![0; 64 << 20])?;
    file.sync_all()?;
    let chunk = vec![7; 1 << 20];
    let began = Instant::now();
    for index in 0..64 {
        file.write_all_at(&chunk, index << 20)?;
        file.sync_data()?;
    }
    let speed = f64::from(64 << 20) / began.elapsed().as_secs_f64();
    std::fs::remove_file(&path)?;
    Ok(speed)
}

/// Stops `follower`, and writes the entries that it will miss, including the markers.
fn fall_behind(cluster: &Cluster, follower: NodeId, marks: &str, options: &Options) -> Result<()> {
    cluster.stop(follower)?;
    let targets = [cluster.client()?];
    let tenth = Workload { mix: Mix::Get, ..workload(options, options.missed / MARKERS, 256, 0) };
    cluster.block_on(async {
        for mark in 0..MARKERS {
            load_generator::fill(&targets, &tenth).await.map_err(|error| anyhow!(error))?;
            targets[0].put(format!("{marks}{mark}"), "").await?;
        }
        anyhow::Ok(())
    })
}

fn under_load(
    cluster: &Cluster,
    follower: &(NodeId, Address),
    marks: &str,
    options: &Options,
) -> Result<CatchUp> {
    let puts = Rc::new(Cell::new(0));
    let targets = (0..4)
        .map(|_| Ok(CountingClient(cluster.client()?, Rc::clone(&puts))))
        .collect::<Result<Vec<_>>>()?;
    let seconds = options.seconds + 2 * RAMP_UP.as_secs();
    let load = workload(options, 10_000, 256, seconds);
    let (report, seen) = cluster.block_on(async {
        tokio::join!(
            load_generator::run(&targets, &load),
            restart_and_catch_up(cluster, follower, marks, options, &puts)
        )
    });
    ensure!(report.errors == 0, "{} errors: {:?}", report.errors, report.first_error);
    seen
}

/// Starts the follower, and polls it until it has caught up. `puts` counts acknowledged writes.
async fn restart_and_catch_up(
    cluster: &Cluster,
    (node, address): &(NodeId, Address),
    marks: &str,
    options: &Options,
    puts: &Cell<u64>,
) -> Result<CatchUp> {
    let rate = async |time: Duration| {
        let (began, had) = (Instant::now(), puts.get());
        tokio::time::sleep(time).await;
        (puts.get() - had) as f64 / began.elapsed().as_secs_f64()
    };
    let supervisor = cluster.supervisor().await?;
    tokio::time::sleep(RAMP_UP / 2).await;
    let before = rate(RAMP_UP / 2).await;
    let (began, had) = (Instant::now(), puts.get());
    supervisor.act(Some(*node), Action::Start, true).await?;
    let client = loop {
        ensure!(began.elapsed() < DEADLINE, "the follower did not start");
        let address = std::slice::from_ref(address);
        match Client::connect(address, ClientOptions::default()).await {
            Ok(client) => break client,
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    };
    let mut first: Option<(Instant, u64)> = None;
    loop {
        ensure!(began.elapsed() < DEADLINE, "the follower did not catch up");
        let start = marks.to_owned().into();
        let range = RangeRequest {
            start,
            end: prefix_end(marks.as_bytes()),
            count_only: true,
            ..Default::default()
        };
        let applied = client.query(&Query::Range(range), Consistency::Stale).await?.0.count;
        let now = Instant::now();
        first = first.or((applied > 0).then_some((now, applied)));
        if applied == MARKERS {
            let took = began.elapsed();
            let meanwhile = (puts.get() - had) as f64 / took.as_secs_f64();
            let by_entries = first.filter(|(_, seen)| *seen < MARKERS);
            let (since, seen) = by_entries.unwrap_or((began, 0));
            let bytes = ENTRY_BYTES * options.missed * (applied - seen) / MARKERS;
            return Ok(CatchUp {
                took,
                bytes_per_second: bytes as f64 / now.duration_since(since).as_secs_f64(),
                puts: [before, meanwhile, rate(RAMP_UP / 2).await],
            });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
