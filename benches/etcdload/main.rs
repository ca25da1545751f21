//! One round of load through the crate etcd-client, for `make bench ARGS="--parts third-party"`.
//!
//! The client changes the ratios between two stores, so this program shares no code with kvraft.
//! Each client has one request in flight, and the clients share one connection to each endpoint.
//! The result is one line of JSON.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::{Parser, ValueEnum};
use etcd_client::Client;
use hdrhistogram::Histogram;
use serde_json::json;
use tokio::task::JoinSet;

/// Timeout of a request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Pause of a client after an error.
const ERROR_PAUSE: Duration = Duration::from_millis(10);

#[derive(Parser)]
struct Options {
    /// Addresses of the members, as HOST:PORT.
    #[arg(long, value_delimiter = ',', required = true)]
    endpoints: Vec<String>,
    #[arg(long)]
    op: Op,
    #[arg(long)]
    clients: usize,
    /// Number of keys. For gets, they must exist.
    #[arg(long)]
    keys: u64,
    #[arg(long)]
    value_bytes: usize,
    #[arg(long)]
    seconds: f64,
}

#[derive(Clone, Copy, ValueEnum)]
enum Op {
    Put,
    /// Linearizable.
    Get,
}

struct Workload {
    op: Op,
    keys: u64,
    value: Vec<u8>,
    end: Instant,
}

impl Workload {
    /// Executes one operation on a random key. Returns true if it succeeded.
    async fn operate(&self, client: &mut Client) -> bool {
        // The benchmark writes these keys before the first round.
        let key = format!("bench/{:012}", fastrand::u64(..self.keys));
        match self.op {
            Op::Put => client.put(key, self.value.clone(), None).await.is_ok(),
            // A store that answers without the value must not win.
            Op::Get => client.get(key, None).await.is_ok_and(|found| !found.kvs().is_empty()),
        }
    }
}

struct Tally {
    /// Latencies of the successful operations, in microseconds.
    latencies: Histogram<u64>,
    errors: u64,
}

impl Tally {
    fn new() -> Tally {
        let latencies = Histogram::new_with_max(TIMEOUT.as_micros() as u64, 3);
        Tally { latencies: latencies.expect("the bounds are constants"), errors: 0 }
    }
}

async fn run_client(mut client: Client, workload: Arc<Workload>) -> Tally {
    let mut tally = Tally::new();
    loop {
        let began = Instant::now();
        let outcome = tokio::time::timeout(TIMEOUT, workload.operate(&mut client)).await;
        let ended = Instant::now();
        if outcome != Ok(true) {
            tally.errors += 1;
            tokio::time::sleep(ERROR_PAUSE).await;
        } else if ended <= workload.end {
            tally.latencies.saturating_record((ended - began).as_micros() as u64);
        }
        if ended >= workload.end {
            return tally;
        }
    }
}

// One thread leaves the other cores to the members.
#[tokio::main(worker_threads = 1)]
async fn main() -> Result<(), Box<dyn Error>> {
    let options = Options::parse();
    let mut connections = Vec::new();
    for endpoint in &options.endpoints {
        connections.push(Client::connect([endpoint], None).await?);
    }
    let workload = Arc::new(Workload {
        op: options.op,
        keys: options.keys,
        value: std::iter::repeat_with(|| fastrand::u8(..)).take(options.value_bytes).collect(),
        end: Instant::now() + Duration::from_secs_f64(options.seconds),
    });
    let mut clients = JoinSet::new();
    for connection in connections.iter().cycle().take(options.clients) {
        clients.spawn(run_client(connection.clone(), workload.clone()));
    }
    let mut total = Tally::new();
    for tally in clients.join_all().await {
        total.latencies.add(tally.latencies)?;
        total.errors += tally.errors;
    }
    let result = json!({
        "operations": total.latencies.len(),
        "errors": total.errors,
        "p50_us": total.latencies.value_at_quantile(0.5),
        "p99_us": total.latencies.value_at_quantile(0.99),
    });
    println!("{result}");
    Ok(())
}
