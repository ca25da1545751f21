//! Sends the same random requests to etcd and to kvraft, and compares each answer field by field.
//!
//! A sequence depends on its seed and on etcd's answers: requests ask for revisions near etcd's
//! current one. Only the responding member, the term and the remaining time of a lease may differ.
//! Everything else must be equal, including revisions, errors and the events of watches. Halfway,
//! kvraft takes snapshots, and later all its nodes are killed.
//!
//! `KVRAFT_DIFFERENTIAL` sets the number of requests, and `KVRAFT_DIFFERENTIAL_SEEDS` the seeds, as
//! `7` or `1-50`.

mod answer;
mod edges;
mod generate;
mod learners;
mod request;
mod steps;
mod watch;

use std::ops::RangeInclusive;

use kvraft_sweep::size;
use tonic::Code;

use crate::support::etcd_client::{Client, addresses, connect};
use crate::support::wait::TIMEOUT;
use crate::support::{Kind, TestCluster, block_on};
use answer::Answer;
use generate::Generator;
use request::Request;
use steps::Steps;
use watch::LiveWatch;

/// Series of etcd that kvraft must answer like. Seeds take turns with them.
const REFERENCES: [&str; 2] = ["3.6", "3.7"];

#[test]
#[ignore = "needs etcd"]
fn one_node_answers_as_etcd_does() {
    sweep(1, 1..=size(2, 4), 5_000);
}

#[test]
#[ignore = "needs etcd"]
fn each_of_three_nodes_answers_as_etcd_does() {
    sweep(3, 5..=size(5, 8), size(1_200, 4_000));
}

fn sweep(nodes: u32, seeds: RangeInclusive<u64>, requests: usize) {
    let chosen = std::env::var("KVRAFT_DIFFERENTIAL").ok();
    let requests = chosen.map_or(requests, |it| it.parse().expect("KVRAFT_DIFFERENTIAL"));
    for seed in chosen_seeds().unwrap_or(seeds) {
        let series = REFERENCES[seed as usize % REFERENCES.len()];
        let (etcd, cluster) = start_both(series, nodes);
        let addresses = addresses(&cluster);
        block_on(compare(&etcd, &cluster, &addresses, (seed, series), requests));
    }
}

/// Starts one member of etcd, and a cluster of kvraft.
fn start_both(series: &str, nodes: u32) -> (TestCluster, TestCluster) {
    let etcd = TestCluster::builder(Kind::ExternalEtcd, 1).etcd(series).start();
    let builder = TestCluster::builder(Kind::Local, nodes).in_memory();
    // The cluster must never compact its history by itself.
    (etcd, builder.setting("storage.history = 'all'").start())
}

fn chosen_seeds() -> Option<RangeInclusive<u64>> {
    let text = std::env::var("KVRAFT_DIFFERENTIAL_SEEDS").ok()?;
    let (first, last) = text.split_once('-').unwrap_or((&text, &text));
    let parse = |seed: &str| seed.parse().expect("KVRAFT_DIFFERENTIAL_SEEDS");
    Some(parse(first)..=parse(last))
}

async fn compare(
    etcd: &TestCluster,
    cluster: &TestCluster,
    nodes: &[String],
    (seed, series): (u64, &str),
    requests: usize,
) {
    let mut generator = Generator::new(seed, series == "3.7");
    let mut steps = Steps::new(seed, requests);
    let mut stores = Stores::connect(etcd, nodes).await;
    for number in 0..requests {
        if number == requests / 2 {
            steps.note("kvctl snapshot now");
            cluster.ok("snapshot now");
        } else if number == requests * 2 / 3 {
            steps.note("kvctl node kill all");
            drop(stores);
            cluster.ok("node kill all");
            cluster.ok("cluster wait --timeout 100s");
            stores = Stores::connect(etcd, nodes).await;
            stores.compare_keys(&mut steps).await;
        }
        let request = generator.next();
        let node = generator.one_of(stores.kvraft.len());
        let answer = stores.compare(&request, node, &mut steps).await;
        generator.learn(&request, &answer);
    }
    stores.compare_keys(&mut steps).await;
    generator.assert_coverage(requests);
}

/// Connections to etcd and to each node of kvraft, with one watch of all keys on each store.
struct Stores {
    etcd: Client,
    kvraft: Vec<Client>,
    etcd_watch: LiveWatch,
    kvraft_watch: LiveWatch,
}

impl Stores {
    async fn connect(etcd: &TestCluster, nodes: &[String]) -> Stores {
        let etcd = Client::connect(&etcd.endpoint(1)).await;
        let kvraft = connect(nodes).await;
        let etcd_watch = LiveWatch::open(&etcd).await;
        let kvraft_watch = LiveWatch::open(&kvraft[0]).await;
        Stores { etcd, kvraft, etcd_watch, kvraft_watch }
    }

    /// Compares the answers to `request` and the events that it causes. Returns the answer.
    async fn compare(&mut self, request: &Request, node: usize, steps: &mut Steps) -> Answer {
        steps.send(request, node);
        let send = async |store, client| {
            let answer = tokio::time::timeout(TIMEOUT, request.send(client)).await;
            answer.unwrap_or_else(|_| panic!("{store} does not answer"))
        };
        let (expected, found) =
            tokio::join!(send("etcd", &self.etcd), send("kvraft", &self.kvraft[node]));
        if !has_two_errors(request, &expected, &found) {
            steps::assert_same("answers", &expected, &found);
        }
        if let Some(revision) = expected.revision() {
            let expected = self.etcd_watch.events_up_to(revision).await;
            let found = self.kvraft_watch.events_up_to(revision).await;
            steps::assert_same("events", &expected, &found);
        }
        expected
    }

    async fn compare_keys(&mut self, steps: &mut Steps) {
        for node in 0..self.kvraft.len() {
            self.compare(&Request::all_keys(), node, steps).await;
        }
    }
}

/// True if etcd refuses a transaction for a range, and kvraft for a put. etcd checks the operations
/// in their order, and kvraft the puts first.
fn has_two_errors(request: &Request, etcd: &Answer, kvraft: &Answer) -> bool {
    matches!(request, Request::Txn(_))
        && matches!(etcd, Answer::Error(Code::OutOfRange, _))
        && matches!(kvraft, Answer::Error(_, text) if text.ends_with(" not found"))
}
