//! For each property of the report, a faulty relay in front of a live node violates it, and
//! `kvctl verify` says so.

use std::time::Duration;

use bytes::Bytes;
use kvraft_checker::judge::Property;
use kvraft_etcd_client::pb::request_op::Request::RequestPut;
use kvraft_etcd_client::{Client, Options, pb};
use prost::Message;
use tokio::net::TcpListener;

use super::grpc_relay::{self, Filter};
use crate::support::{Kind, TestCluster, block_on, node_limit};

/// Changes the gRPC message in `frame`, if the frame is exactly one message.
fn rewrite<M: Message + Default>(frame: Bytes, change: impl FnOnce(&mut M)) -> Bytes {
    let prefix = |length: usize| (length as u64).to_be_bytes()[3..].to_vec();
    if frame.len() < 5 || frame[..5] != prefix(frame.len() - 5) {
        return frame;
    }
    let mut message = M::decode(&frame[5..]).unwrap();
    change(&mut message);
    [prefix(message.encoded_len()), message.encode_to_vec()].concat().into()
}

fn alter_request(property: Property, method: &str, frame: Bytes) -> Bytes {
    if method != "Txn" || !matches!(property, Property::Locks | Property::Transactions) {
        return frame;
    }
    rewrite(frame, |request: &mut pb::TxnRequest| {
        // Releases keep their condition. Otherwise two of them could get the same revision, which
        // is reported first.
        if request.success.iter().any(|op| matches!(op.request, Some(RequestPut(_)))) {
            request.compare.clear();
        }
    })
}

fn alter_response(property: Property, method: &str, frame: Bytes) -> Bytes {
    match (property, method) {
        (Property::Revisions, "Txn") => rewrite(frame, |it: &mut pb::TxnResponse| {
            it.header.as_mut().unwrap().revision = 2;
        }),
        (Property::Leases, "LeaseKeepAlive") => {
            rewrite(frame, |it: &mut pb::LeaseKeepAliveResponse| it.ttl = 0)
        }
        (Property::Watches, "Watch") => {
            let mut copies = 1;
            let count = |it: &mut pb::WatchResponse| copies += usize::from(!it.events.is_empty());
            rewrite(frame, count).repeat(copies).into()
        }
        _ => frame,
    }
}

fn filters(property: Property, path: &str) -> [Filter; 2] {
    [alter_request, alter_response].map(|alter| -> Filter {
        let method = path.rsplit('/').next().unwrap().to_owned();
        Box::new(move |frame| frame.map_data(|data| alter(property, &method, data)))
    })
}

/// Keeps deleting or overwriting the keys of native clients, whose messages the relay cannot alter.
async fn interfere(property: Property, node: String) {
    let client = Client::connect(&[node], Options::default()).await.unwrap();
    let mut ticks = tokio::time::interval(Duration::from_millis(200));
    loop {
        ticks.tick().await;
        let key = "verify/".into();
        let range_end = "verify0".into();
        let found = client.range(pb::RangeRequest { key, range_end, ..Default::default() }).await;
        for key in found.into_iter().flat_map(|found| found.kvs).map(|item| item.key) {
            if property == Property::Durability {
                drop(
                    client.delete_range(pb::DeleteRangeRequest { key, ..Default::default() }).await,
                );
            } else {
                let value = "forged".into();
                drop(client.put(pb::PutRequest { key, value, ..Default::default() }).await);
            }
        }
    }
}

async fn assert_caught(property: Property) {
    let (workloads, clients) = match property {
        Property::Linearizability | Property::Durability => ("register", "1"),
        Property::Revisions | Property::Transactions => ("txn", "2"),
        Property::Leases => ("lease", "4"),
        Property::Locks => ("lock", "6"),
        Property::Watches => ("txn,watch", "2"),
        other => panic!("no workload tests {other:?}"),
    };
    let mut cluster = TestCluster::builder(Kind::Standalone, 1).without_starting();
    let node = cluster.endpoint(1);
    let host = cluster.host(1);
    let listener = TcpListener::bind((&*host.name, 0)).await.unwrap();
    let front = listener.local_addr().unwrap();
    host.options = format!("--advertise-client {front}");
    host.start();
    // A call that blocks would stall the relays of all properties.
    let kvctl = async |line: &str| {
        tokio::process::Command::from(cluster.command(line)).output().await.unwrap()
    };
    assert!(kvctl("cluster wait").await.status.success());
    let mut tasks = tokio::task::JoinSet::new();
    if workloads == "register" {
        tasks.spawn_local(interfere(property, node.clone()));
    }
    tasks.spawn_local(grpc_relay::serve(listener, node, move |path: &str| filters(property, path)));
    let verify = format!(
        "verify --endpoints {front} --faults none --workloads {workloads} --clients {clients} \
         --rate 60 --duration 4s -o json"
    );
    // On a busy machine, a short run may end before the fault has done harm.
    let mut found = Vec::new();
    for _ in 0..6 {
        let output = kvctl(&verify).await;
        let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        found.extend(report["check"]["violations"].as_array().unwrap().clone());
        if found.iter().any(|it| it["property"] == property.name()) {
            return assert_eq!(output.status.code(), Some(4));
        }
    }
    panic!("no violation of {property:?} is among {found:#?}");
}

#[test]
fn every_property_can_be_violated() {
    node_limit::reserve(Property::ALL.len());
    block_on(futures::future::join_all(Property::ALL.map(assert_caught)));
}
