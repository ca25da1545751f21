//! Sick nodes: the share of their puts that the clients of a healthy follower keep.
//!
//! The leader falls sick, with as many followers as the cluster can spare. Every round has a new
//! cluster, and the two engines take turns.

use std::cell::Cell;
use std::convert::Infallible;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use clap::ValueEnum;
use serde_json::json;
use tokio::time::{sleep, sleep_until, timeout};

use crate::Options;
use crate::faulty_cluster::{Engine, FaultyCluster};
use crate::grpc::Connection;
use crate::report::{Report, median};

const CLIENTS: usize = 4;
/// Shortest time between two puts of a client.
const PUT_INTERVAL: Duration = Duration::from_millis(20);
const PUT_TIMEOUT: Duration = Duration::from_secs(5);

/// Lengths of the measurement before the fault, of the wait after it, and of the next measurement.
const BEFORE: Duration = Duration::from_secs(1);
const SETTLE: Duration = Duration::from_secs(5);
const DURING: Duration = Duration::from_secs(4);

/// A growing delay has this many steps, this far apart.
const RAMP_STEPS: usize = 10;
const RAMP_PAUSE: Duration = Duration::from_millis(700);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Sickness {
    /// Links that delay by 50 ms.
    Delay,
    /// Links that slow down to 500 ms.
    Ramp,
    /// Links of 8 KiB/s.
    Rate,
    /// Links that lose 20 %.
    Loss,
    /// A tenth of a CPU.
    Cpu,
    /// A disk that takes 200 ms.
    SlowDisk,
    /// A full disk.
    FullDisk,
    /// All links of the cluster lose 5 %.
    AllLose,
}

impl Sickness {
    /// Returns the arguments of `kvctl chaos` for a cluster of this size.
    fn fault(self, members: usize) -> String {
        let sick = |suffix| {
            Vec::from_iter((1..=(members - 1) / 2).map(|id| format!("{id}{suffix}"))).join(",")
        };
        match self {
            Sickness::Delay | Sickness::Ramp => format!("delay 50ms --links {}", sick("-all")),
            Sickness::Rate => format!("rate 8KiB --links {}", sick("-all")),
            Sickness::Loss => format!("loss 20% --links {}", sick("-all")),
            Sickness::Cpu => format!("slow-cpu {} --to 10%", sick("")),
            Sickness::SlowDisk => format!("disk slow {} 200ms", sick("")),
            Sickness::FullDisk => format!("disk full {}", sick("")),
            Sickness::AllLose => "loss 5%".to_owned(),
        }
    }

    /// The supervisor can neither drop single messages of etcd nor fill its disk.
    fn works_on_etcd(self) -> bool {
        !matches!(self, Sickness::Loss | Sickness::FullDisk | Sickness::AllLose)
    }
}

pub async fn run(options: &Options, directory: &Path, report: &mut Report) -> Result<()> {
    let mut results = Vec::new();
    for members in options.members.iter().copied() {
        ensure!(members >= 3, "a cluster of {members} cannot spare a node; use --members 3");
        println!("\n{members} members, the share of its puts that a healthy follower keeps");
        println!("  median, and each round");
        for sickness in options.sicknesses.iter().copied() {
            let mut ours = Vec::new();
            let mut etcd = Vec::new();
            for _ in 0..options.sick_rounds {
                ours.push(measure(Engine::Kvraft, members, sickness, directory).await?);
                if sickness.works_on_etcd() {
                    etcd.push(measure(Engine::Etcd, members, sickness, directory).await?);
                }
            }
            let value = sickness.to_possible_value().expect("no sickness is hidden");
            let name = value.get_name();
            print_row(name, "kvraft", &ours);
            print_row("", "etcd", &etcd);
            results.push(json!({ "members": members, "case": name, "kvraft": ours, "etcd": etcd }));
        }
    }
    report.sick_nodes = results.into();
    Ok(())
}

fn print_row(case: &str, engine: &str, shares: &[f64]) {
    if !shares.is_empty() {
        let each = Vec::from_iter(shares.iter().map(|share| format!("{share:.2}"))).join(" ");
        println!("  {case:<20}{engine:<8}{:>7.2}   {each}", median(shares.iter().copied()));
    }
}

/// Returns the rate of puts during the sickness, divided by the rate before it.
async fn measure(
    engine: Engine,
    members: usize,
    sickness: Sickness,
    directory: &Path,
) -> Result<f64> {
    let cluster = FaultyCluster::start(engine, members, directory).await?;
    cluster.kvctl("leader transfer 1")?;
    let connection = Connection::open(&cluster.addresses[members - 1].to_string()).await?;
    let puts = Cell::new(0);
    let clients = (0..CLIENTS).map(|_| Box::pin(put_forever(&connection, &puts)));
    let rate = async |time: Duration| {
        puts.set(0);
        sleep(time).await;
        f64::from(puts.get()) / time.as_secs_f64()
    };
    let share = async {
        sleep(BEFORE / 2).await;
        let before = rate(BEFORE).await;
        let command = format!("chaos {}", sickness.fault(members));
        cluster.kvctl(&command)?;
        if sickness == Sickness::Ramp {
            for _ in 1..RAMP_STEPS {
                sleep(RAMP_PAUSE).await;
                cluster.kvctl(&command)?;
            }
        }
        sleep(SETTLE).await;
        Ok(rate(DURING).await / before)
    };
    tokio::select! {
        share = share => share,
        (never, ..) = futures::future::select_all(clients) => match never {},
    }
}

async fn put_forever(connection: &Connection, acknowledged: &Cell<u32>) -> Infallible {
    loop {
        let next = Instant::now() + PUT_INTERVAL;
        let put = connection.put_one("k".into(), Bytes::from_static(&[0; 256]));
        if let Ok(Ok(_)) = timeout(PUT_TIMEOUT, put).await {
            acknowledged.update(|count| count + 1);
        }
        sleep_until(next.into()).await;
    }
}
