//! The workloads of the program in `benches/etcdload`, which uses the crate etcd-client.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use kvraft_client::load_generator;
use serde::Deserialize;

use crate::system::System;
use crate::{Options, throughput};

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub enum Workload {
    /// New watches catch up on 2,000 events of 2 kB.
    CatchUp,
    /// Puts of 2 kB reach 300 watches.
    Watches,
    /// Lists of 40 MB.
    List,
    /// Puts of 100 kB.
    LargePut,
    /// A new connection for each get.
    Connect,
    Get,
    /// Transactions of 100 puts.
    Batch,
    Put,
    /// Puts of a single client.
    SinglePut,
    /// Puts over 1,000 connections.
    Connections,
    Lock,
    /// Pages of 500 keys of 2 kB.
    Page,
    Lease,
}

impl Workload {
    pub fn name(self) -> String {
        self.to_possible_value().map(|it| it.get_name().to_owned()).unwrap_or_default()
    }

    /// Returns true if the no-op server can answer this workload.
    pub fn has_floor(self) -> bool {
        use Workload::{CatchUp, Connect, LargePut, List, Watches};
        matches!(self, CatchUp | Watches | List | LargePut | Connect)
    }

    pub fn load(self, options: &Options) -> Load {
        let Options { keys, value_bytes, seconds, scale, .. } = *options;
        let scaled = |count: usize| (count as f64 * scale).ceil() as usize;
        let put =
            Load { op: "put", clients: 64, connections: 0, watches: 0, keys, value_bytes, seconds };
        let objects = Load { clients: 8, keys: scaled(20_000) as u64, value_bytes: 2_000, ..put };
        match self {
            Workload::CatchUp => Load { op: "catch-up", clients: 32, keys: 5_000, ..objects },
            Workload::Watches => {
                Load { connections: 30, watches: scaled(300), keys: 1_000, ..objects }
            }
            Workload::List => Load { op: "list", seconds: 2.0 * seconds, ..objects },
            Workload::LargePut => Load { clients: 16, keys: 200, value_bytes: 100_000, ..put },
            Workload::Connect => Load { op: "connect", clients: 32, keys: 100, ..put },
            Workload::Get => Load { op: "get", ..put },
            Workload::Batch => Load { op: "batch", clients: 16, ..put },
            Workload::Put => put,
            Workload::SinglePut => Load { clients: 1, ..put },
            Workload::Connections => {
                Load { clients: scaled(1_000), connections: scaled(1_000), ..put }
            }
            Workload::Lock => Load { op: "lock", clients: 32, keys: 100, ..put },
            Workload::Page => Load { op: "page", ..objects },
            Workload::Lease => Load { op: "lease", keys: 100, ..put },
        }
    }
}

/// Options of `etcdload`.
#[derive(Clone, Copy)]
pub struct Load {
    pub op: &'static str,
    pub clients: usize,
    connections: usize,
    watches: usize,
    pub keys: u64,
    pub value_bytes: usize,
    seconds: f64,
}

/// Output of `etcdload`.
#[derive(Deserialize)]
pub struct LoadResult {
    pub seconds: f64,
    pub operations: u64,
    pub errors: u64,
    pub p50_us: f64,
    pub p99_us: f64,
}

impl Load {
    /// Spreads the clients over at least `count` connections.
    pub fn with_connections(self, count: usize) -> Load {
        Load { connections: self.connections.max(count), ..self }
    }

    /// Writes the keys that this load reads.
    pub async fn fill(self, system: &impl System, options: &Options) -> Result<()> {
        let Load { keys, value_bytes, .. } = self;
        let data = load_generator::Workload { keys, value_bytes, ..options.workload() };
        throughput::fill(system, &data).await
    }

    /// Runs one round.
    pub async fn run(self, addresses: &[String]) -> Result<LoadResult> {
        let program = std::env::var_os("ETCDLOAD");
        let program = program.context("ETCDLOAD is not set; `make bench` builds that program")?;
        let output = tokio::process::Command::new(&program)
            .args(["--endpoints", &addresses.join(",")])
            .args(["--op", self.op])
            .args(["--clients", &self.clients.to_string()])
            .args(["--connections", &self.connections.to_string()])
            .args(["--watches", &self.watches.to_string()])
            .args(["--keys", &self.keys.to_string()])
            .args(["--value-bytes", &self.value_bytes.to_string()])
            .args(["--seconds", &self.seconds.to_string()])
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output()
            .await
            .with_context(|| format!("running {}", program.display()))?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "etcdload failed: {stderr}");
        let result: LoadResult =
            serde_json::from_slice(&output.stdout).context("the output of etcdload")?;
        ensure!(result.operations > 0, "no operation succeeded, and {} failed", result.errors);
        Ok(result)
    }
}
