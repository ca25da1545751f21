//! Ordinary clients that ask for too much: large values, large ranges, many watchers, slow readers
//! and many connections, on nodes with little memory.

mod memory;
mod mixed;
mod planned_change;
mod refusals;
mod remedies;

use std::io::Write;
use std::net::TcpStream;

use bytes::Bytes;
use kvraft_host::observe::ProcessStats;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_types::limits::Limits;
use serde_json::Value;
use tonic::{Code, Status};

use crate::support::etcd_client::{self, Client};
use crate::support::http::{base64, metric};
use crate::support::wait::eventually;
use crate::support::{Kind, TestCluster, node_limit};

const MIB: usize = 1 << 20;

/// Resource limit of each node, and the budget that follows from it while the store is empty.
const MEMORY_LIMIT: usize = 512 * MIB;
const BUDGET: usize = 96 * MIB;

/// Use from which the budget has no room for another list of 16 MiB.
const FULL_OF_LISTS: usize = 48 * MIB;

const USED: &str = "kvraft_client_memory_bytes";
const LIMIT: &str = "kvraft_client_memory_limit_bytes";
const WATCHES: &str = "kvraft_watch_watches";

const TOO_MANY: &str = "etcdserver: too many requests";
const RETRY_LATER: &str = "etcdserver: too many requests, retry later";
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
const TIMED_OUT: &str = "etcdserver: request timed out";

/// Cluster whose nodes exit if they need more than their resource limit.
struct SmallCluster {
    cluster: TestCluster,
    addresses: Vec<String>,
    /// Status of each node after the limit was set.
    nodes: Vec<Value>,
}

impl SmallCluster {
    fn start(nodes: u32) -> SmallCluster {
        SmallCluster::within(nodes, MEMORY_LIMIT, Limits::DEFAULT)
    }

    fn within(nodes: u32, memory: usize, limits: Limits) -> SmallCluster {
        node_limit::reserve_a_core();
        let builder = TestCluster::builder(Kind::Local, nodes).in_memory().steady_leader();
        let cluster = builder.limits(limits).start();
        let addresses = etcd_client::addresses(&cluster);
        cluster.ok(&format!("chaos memory all --limit {}MiB --for 1h", memory / MIB));
        let nodes = cluster.status()["nodes"].as_array().unwrap().clone();
        let small = SmallCluster { cluster, addresses, nodes };
        crate::support::wait_until("the budgets do not follow the limit", || {
            small.metrics(LIMIT).into_iter().all(|limit| limit <= memory / 4)
        });
        small
    }

    /// Returns the value of a metric on each node.
    fn metrics(&self, name: &str) -> Vec<usize> {
        let of_node = |node: &Value| metric(node["http"].as_str().unwrap(), name) as usize;
        self.nodes.iter().map(of_node).collect()
    }

    /// Waits until the sum of a metric over all nodes is as `expected`.
    async fn wait_for(&self, name: &str, expected: impl Fn(usize) -> bool) {
        let what = format!("{name} has another value");
        eventually(&what, async || expected(self.metrics(name).iter().sum()).then_some(())).await;
    }

    fn resident_bytes(&self) -> usize {
        let pid = self.nodes[0]["pid"].as_u64().unwrap() as u32;
        ProcessStats::of_process(pid).unwrap().resident_bytes as usize
    }

    fn assert_no_exit_or_election(&self) {
        let status = self.cluster.status();
        for (before, after) in self.nodes.iter().zip(status["nodes"].as_array().unwrap()) {
            assert_eq!(before["pid"], after["pid"], "a node has exited: {}", after["last_exit"]);
            assert_eq!(before["report"]["term"].as_u64().unwrap(), after["report"]["term"]);
        }
    }
}

fn large_put(key: &str, value: &Bytes) -> pb::PutRequest {
    pb::PutRequest { key: key.to_owned().into(), value: value.clone(), ..Default::default() }
}

/// Puts `count` values of a mebibyte below `list/`.
async fn put_list(client: &Client, count: usize) {
    let value = Bytes::from(vec![7; MIB]);
    for number in 0..count {
        client.put(large_put(&format!("list/{number}"), &value)).await.unwrap();
    }
}

/// Puts `count` small keys below `prefix`, in as few transactions as possible.
async fn put_many(client: &Client, prefix: &str, count: usize, lease: i64) -> Result<(), Status> {
    for first in (0..count).step_by(128) {
        let put = |number| {
            let put = etcd_client::put(&format!("{prefix}{number:040}"), "v");
            let request = pb::request_op::Request::RequestPut(pb::PutRequest { lease, ..put });
            pb::RequestOp { request: Some(request) }
        };
        let success = (first..count.min(first + 128)).map(put).collect();
        client.txn(pb::TxnRequest { success, ..Default::default() }).await?;
    }
    Ok(())
}

/// Puts a small key, in a transaction whose result has the value of `read`.
async fn put_and_read(client: &Client, key: &str, read: &str) -> Result<pb::TxnResponse, Status> {
    use pb::request_op::Request::{RequestPut, RequestRange};
    let operations = [RequestPut(etcd_client::put(key, "v")), RequestRange(etcd_client::get(read))];
    let success = operations.map(|request| pb::RequestOp { request: Some(request) }).into();
    client.txn(pb::TxnRequest { success, ..Default::default() }).await
}

async fn delete_prefix(client: &Client, prefix: &str) -> Result<pb::DeleteRangeResponse, Status> {
    let pb::RangeRequest { key, range_end, .. } = etcd_client::prefix(prefix);
    let request = pb::DeleteRangeRequest { key, range_end, prev_kv: false };
    client.call("/etcdserverpb.KV/DeleteRange", request).await
}

/// Sends a request to the JSON gateway, and reads nothing.
fn suspended_json(address: &str, path: &str, body: &str) -> TcpStream {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.write_all(json_request(address, path, body).as_bytes()).unwrap();
    socket
}

fn json_request(address: &str, path: &str, body: &str) -> String {
    let length = body.len();
    format!("POST {path} HTTP/1.1\r\nhost: {address}\r\ncontent-length: {length}\r\n\r\n{body}")
}

/// Lists the keys below `list/` through the JSON gateway, and reads nothing.
fn suspended_json_lister(address: &str) -> TcpStream {
    let range = format!(r#"{{"key":"{}","range_end":"{}"}}"#, base64("list/"), base64("list0"));
    suspended_json(address, "/v3/kv/range", &range)
}

async fn grant(client: &Client, id: i64) -> Result<pb::LeaseGrantResponse, Status> {
    client.call("/etcdserverpb.Lease/LeaseGrant", pb::LeaseGrantRequest { ttl: 3600, id }).await
}

async fn revoke(client: &Client, id: i64) -> Result<pb::LeaseRevokeResponse, Status> {
    client.call("/etcdserverpb.Lease/LeaseRevoke", pb::LeaseRevokeRequest { id }).await
}

/// Checks that a call which may be repeated has failed with a code after which clients do so.
#[track_caller]
fn assert_retried(error: &Status) {
    assert_eq!(error.code(), Code::Unavailable, "{error}");
    assert!([RETRY_LATER, TIMED_OUT].contains(&error.message()), "{error}");
}

/// Checks that an acknowledged write exists, and that a refused one does not.
async fn assert_true_outcome(client: &Client, key: &str, error: Option<&str>) {
    let request = pb::RangeRequest { count_only: true, ..etcd_client::get(key) };
    let exists = client.range(request).await.unwrap().count == 1;
    match error {
        None => assert!(exists, "{key} was acknowledged"),
        Some(TOO_MANY | NO_SPACE) => assert!(!exists, "{key} was refused: {error:?}"),
        Some(error) => assert_eq!(error, TIMED_OUT, "{key}"),
    }
}
