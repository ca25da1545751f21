//! One round of load through the crate etcd-client, for `make bench ARGS="--parts third-party"`.
//!
//! The client changes the ratios between two stores, so this program shares no code with kvraft.
//! Each client has one request in flight. The result is one line of JSON.

mod operations;

use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Parser;
use etcd_client::Client;
use hdrhistogram::Histogram;
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use operations::Op;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Timeout of an operation.
const TIMEOUT: Duration = Duration::from_secs(60);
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
    /// Number of connections that the clients share; at least one for each endpoint.
    #[arg(long, default_value_t = 0)]
    connections: usize,
    /// Number of watches that each put must reach.
    #[arg(long, default_value_t = 0)]
    watches: usize,
    /// Number of keys. For reads, they must exist.
    #[arg(long)]
    keys: u64,
    #[arg(long)]
    value_bytes: usize,
    #[arg(long)]
    seconds: f64,
}

struct Load {
    options: Options,
    value: Vec<u8>,
    /// Time from which no operation begins.
    end: Instant,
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

async fn run_client(mut client: Client, load: Arc<Load>) -> Tally {
    let mut tally = Tally::new();
    loop {
        let began = Instant::now();
        if began >= load.end {
            return tally;
        }
        if let Ok(Ok(())) = timeout(TIMEOUT, operations::execute(&load, &mut client)).await {
            tally.latencies.saturating_record(began.elapsed().as_micros() as u64);
        } else {
            tally.errors += 1;
            tokio::time::sleep(ERROR_PAUSE).await;
        }
    }
}

/// Opens `count` watches, and returns a counter of all their events.
async fn start_watches(connections: &[Client], count: usize) -> Result<watch::Receiver<u64>> {
    let (counter, events) = watch::channel(0);
    for connection in connections.iter().cycle().take(count) {
        let mut stream = operations::watch(connection, 0).await?;
        // The first message confirms the watch.
        operations::next_events(&mut stream).await?;
        let counter = counter.clone();
        tokio::spawn(async move {
            while let Ok(events) = operations::next_events(&mut stream).await {
                counter.send_modify(|count| *count += events);
            }
        });
    }
    Ok(events)
}

// One thread leaves the other cores to the members.
#[tokio::main(worker_threads = 1)]
async fn main() -> Result<()> {
    let options = Options::parse();
    let mut connections = Vec::new();
    let count = options.connections.max(options.endpoints.len());
    for endpoint in options.endpoints.iter().cycle().take(count) {
        connections.push(Client::connect([endpoint], None).await?);
    }
    let mut events = start_watches(&connections, options.watches).await?;
    let began = Instant::now();
    let load = Arc::new(Load {
        value: std::iter::repeat_with(|| fastrand::u8(..)).take(options.value_bytes).collect(),
        end: began + Duration::from_secs_f64(options.seconds),
        options,
    });
    let mut clients = JoinSet::new();
    for connection in connections.iter().cycle().take(load.options.clients) {
        clients.spawn(run_client(connection.clone(), load.clone()));
    }
    let mut total = Tally::new();
    for tally in clients.join_all().await {
        total.latencies.add(tally.latencies)?;
        total.errors += tally.errors;
    }
    let expected = total.latencies.len() * load.options.watches as u64;
    timeout(TIMEOUT, events.wait_for(|count| *count >= expected))
        .await
        .map_err(|_| "the watches did not get all events")??;
    let result = json!({
        "seconds": began.elapsed().as_secs_f64(),
        "operations": total.latencies.len(),
        "errors": total.errors,
        "p50_us": total.latencies.value_at_quantile(0.5),
        "p99_us": total.latencies.value_at_quantile(0.99),
    });
    println!("{result}");
    Ok(())
}
