//! Captures the traffic between `kvctl verify` and a real etcd, for `tests/deterministic/mutation`.

use std::fs::File;
use std::io::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use flate2::Compression;
use flate2::write::GzEncoder;
use kvraft_etcd_client::{Client, Options, pb};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::grpc_relay::{self, Filter};
use crate::support::{Kind, TestCluster, block_on};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/verify-traffic.jsonl.gz");

struct Capture {
    began: Instant,
    calls: AtomicU64,
    file: Mutex<GzEncoder<File>>,
}

fn filter(capture: Arc<Capture>, call: u64, method: String, direction: &'static str) -> Filter {
    let needs_end = method.ends_with("/RangeStream");
    let write = move |content: Value| {
        let time = capture.began.elapsed().as_nanos() as u64;
        let packet = json!({ "call": call, "method": method, "time": time, "content": content });
        writeln!(capture.file.lock().unwrap(), "{packet}").unwrap();
    };
    let mut received: Vec<u8> = Vec::new();
    Box::new(move |frame| {
        received.extend(frame.data_ref().into_iter().flatten());
        while let [_, a, b, c, d, ref rest @ ..] = received[..]
            && let Some(message) = rest.get(..u32::from_be_bytes([a, b, c, d]) as usize)
        {
            write(json!({ direction: message }));
            received.drain(..5 + message.len());
        }
        let status = frame.trailers_ref().and_then(tonic::Status::from_header_map);
        match status {
            Some(it) if it.code() != tonic::Code::Ok => write(json!({ "refusal": it.message() })),
            Some(_) if needs_end => write(json!("end")),
            _ => {}
        }
        frame
    })
}

/// Compacts twice, which a run on somebody else's etcd does not.
async fn compact(endpoint: &str) {
    let client = Client::connect(&[endpoint], Options::default()).await.unwrap();
    let mut ticks = tokio::time::interval(Duration::from_millis(50));
    for revision in [60, 150] {
        while client.status().await.unwrap().header.unwrap().revision < revision {
            ticks.tick().await;
        }
        client.compact(pb::CompactionRequest { revision, physical: true }).await.unwrap();
    }
}

#[test]
#[ignore = "on request: after a change of the workloads"]
fn capture() {
    let mut cluster = TestCluster::builder(Kind::ExternalEtcd, 1).without_starting();
    let file = Mutex::new(GzEncoder::new(File::create(FILE).unwrap(), Compression::best()));
    let capture = Arc::new(Capture { began: Instant::now(), calls: AtomicU64::new(1), file });
    let filters = move |method: &str| {
        let call = capture.calls.fetch_add(1, Ordering::Relaxed);
        ["request", "response"].map(|it| filter(capture.clone(), call, method.to_owned(), it))
    };
    block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let front = listener.local_addr().unwrap().to_string();
        cluster.host(1).options += &format!(" --advertise-client-urls http://{front}");
        // The large values take a part of the quota.
        cluster.host(1).options += " --quota-backend-bytes 8000000";
        cluster.start_missing_nodes();
        cluster.wait_for_reads();
        tokio::spawn(grpc_relay::serve(listener, cluster.endpoint(1), filters));
        let line =
            format!("verify --endpoints {front} --duration 20s --rate 200 --clients 4 --seed 1");
        let mut verify = tokio::process::Command::from(cluster.command(&line));
        let (output, ()) = tokio::join!(verify.output(), compact(&front));
        assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    });
}
