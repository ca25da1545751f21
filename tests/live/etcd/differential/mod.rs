//! Sends the same random requests to etcd and to kvraft, and compares each answer field by field.
//!
//! A sequence depends on its seed and on etcd's answers: requests ask for revisions near etcd's
//! current one. Only the responding member, the term and the remaining time of a lease may differ.
//! Everything else must be equal, including revisions.

mod answer;
mod generate;
mod request;

use super::reference::{ReferenceEtcd, in_memory};
use crate::support::etcd_client::{self, Client, addresses, connect};
use crate::support::kvctl_home::Home;
use crate::support::wait::TIMEOUT;
use generate::Generator;

#[test]
#[ignore = "needs etcd"]
fn one_node_answers_as_etcd_does() {
    compare(1, 1, 5_000);
}

#[test]
#[ignore = "needs etcd"]
fn each_of_three_nodes_answers_as_etcd_does() {
    compare(3, 2, 2_000);
}

/// `KVRAFT_DIFFERENTIAL` overrides the number of requests.
fn compare(nodes: u32, seed: u64, requests: usize) {
    let chosen = std::env::var("KVRAFT_DIFFERENTIAL").ok();
    let requests = chosen.map_or(requests, |it| it.parse().expect("KVRAFT_DIFFERENTIAL"));
    let etcd = ReferenceEtcd::start(1, &[]);
    let (_home, addresses) = cluster(nodes);
    etcd_client::runtime().block_on(async {
        let theirs = Client::connect(&etcd.addresses[0]).await;
        let ours = connect(&addresses).await;
        let mut generator = Generator::new(seed);
        for number in 0..requests {
            let request = generator.next();
            let asked = generator.one_of(ours.len());
            let send = async |store, client| {
                let answer = tokio::time::timeout(TIMEOUT, request.send(client)).await;
                answer.unwrap_or_else(|_| panic!("{store} hangs on request {number}: {request:#?}"))
            };
            let (expected, found) =
                tokio::join!(send("etcd", &theirs), send("kvraft", &ours[asked]));
            generator.learn(&request, &expected);
            assert_eq!(
                found,
                expected,
                "request {number} of seed {seed}, to node {}: {request:#?}",
                asked + 1
            );
        }
        generator.assert_coverage(requests);
    });
}

/// Starts a cluster at revision 1 that never compacts its history by itself.
fn cluster(nodes: u32) -> (Home, Vec<String>) {
    let home = Home::within(in_memory("kvraft-"));
    home.up_with(nodes, &["history = \"all\""]);
    let addresses = addresses(&home);
    (home, addresses)
}
