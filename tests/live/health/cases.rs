//! Every kind of fault and of overload, for each engine, idle and under load. No case says what to
//! expect: the [comparison](super::agreement) asks a client.
//!
//! `cargo test` shows the table of the results with `--nocapture`.

use std::time::Duration;

use futures::future::{join_all, select};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::oneshot;

use super::agreement::{Allowance, Load, Rig};
use super::alarms::{fill, raise_corrupt};
use super::witness::{Served, try_all};
use crate::support::cluster::Builder;
use crate::support::http::{HttpClient, metric};
use crate::support::{Kind, TestCluster, block_on, node_limit, wait_until};
use kvraft_chaos::FaultKind;
use kvraft_chaos::catalog::Layer;

/// A sample takes one of this many faults.
const SAMPLE_STEP: usize = 14;

/// Returns faults of a kind in the catalog: where it has degrees, a mild and a severe one.
fn faults_of(kind: &str) -> &'static [&'static str] {
    match kind {
        "partition" => &["partition leader", "partition 1 2 3"],
        "isolate" => &["isolate followers", "isolate minority"],
        "one-way" => &["one-way 2 1,3,4", "one-way 2 1,3", "one-way followers leader"],
        "rings" => &["rings"],
        "bridge" => &["bridge leader"],
        "cut" => &["cut leader-minority"],
        "stall" => &["stall"],
        "loss" => &["loss 1%", "loss 100%"],
        "dup" => &["dup 50%"],
        "rate" => &["rate 1MiB", "rate 128B"],
        "delay" => &["delay 10ms", "delay 30s"],
        "reorder" => &["reorder 10% --hold 5ms"],
        "pause" => &["pause leader", "pause followers"],
        "kill" => &["kill leader", "kill all"],
        "terminate" => &["terminate majority"],
        "crash-loop" => &["crash-loop minority --every 200ms"],
        "slow-cpu" => &["slow-cpu minority --to 50%"],
        "memory" => &["memory minority --limit 4GiB"],
        "clock" => &["clock drift leader 1.2"],
        "disk-slow" => &["disk slow all 5ms", "disk slow minority 60s", "disk slow all 60s"],
        "disk-full" => &["disk full leader", "disk full followers"],
        "disk-read-errors" => &["disk read-errors minority --share 1%"],
        "disk-write-errors" => &["disk write-errors minority"],
        "disk-sync-error" => &["disk sync-error leader"],
        "disk-forget" => &["disk forget all"],
        "disk-tear" => &["disk tear all"],
        "corrupt" => &["corrupt minority"],
        "liar" => &["liar 3 --vote-selectively --yes"],
        other => panic!("no case injects `{other}`"),
    }
}

fn allowance(fault: &str) -> Option<Allowance> {
    match fault {
        "disk full leader" | "disk full followers" | "disk full 5" => Some(Allowance::NeedsAWrite),
        "disk write-errors minority" | "disk sync-error leader" => Some(Allowance::NeedsAWrite),
        "crash-loop minority --every 200ms" => Some(Allowance::Flaps),
        _ => None,
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Group {
    Links,
    Processes,
    Disks,
}

impl Group {
    fn of(kind: FaultKind) -> Option<Group> {
        Some(match kind.description()?.layer {
            Layer::Node { .. } if kind.name().starts_with("disk-") => Group::Disks,
            Layer::Node { .. } => Group::Processes,
            Layer::Links => Group::Links,
        })
    }

    fn faults(self) -> Vec<&'static str> {
        let kinds = FaultKind::ALL.iter().filter(|kind| Group::of(**kind) == Some(self));
        kinds.flat_map(|kind| faults_of(kind.name())).copied().collect()
    }
}

fn size_of(kind: Kind) -> u32 {
    if kind == Kind::Byzantine { 4 } else { 3 }
}

/// Returns a builder for a cluster that Prometheus and several clients keep busy.
fn monitored_cluster(kind: Kind) -> Builder {
    node_limit::reserve_monitored_cluster(kind, size_of(kind));
    TestCluster::builder(kind, size_of(kind))
}

fn try_faults<'a>(rig: &Rig, faults: impl IntoIterator<Item = &'a str>) {
    for fault in faults {
        let injected = rig.cluster.run(&format!("chaos {fault}"));
        if injected.code == 0 {
            rig.compare(fault, allowance(fault), || ());
        } else {
            rig.report(fault, &format!("refused: {}", injected.err.lines().next().unwrap()));
        }
    }
}

/// Clients that keep a request open on each of many connections, until this value is dropped.
struct Crowd {
    _stop: oneshot::Sender<()>,
}

impl Crowd {
    fn start(cluster: &TestCluster, connections: usize, request: &'static str) -> Crowd {
        let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
        setrlimit(Resource::RLIMIT_NOFILE, hard, hard).unwrap();
        let (_stop, stopped) = oneshot::channel();
        let endpoints = cluster.endpoints();
        std::thread::spawn(move || {
            let keep_holding = async |endpoint: &String| loop {
                let _ = hold(endpoint, request).await;
                tokio::time::sleep(Duration::from_millis(500)).await;
            };
            let clients = endpoints.iter().cycle().take(endpoints.len() * connections);
            block_on(async { drop(select(join_all(clients.map(keep_holding)), stopped).await) });
        });
        Crowd { _stop }
    }
}

/// Sends a request, and keeps the connection until the request fails.
async fn hold(endpoint: &str, request: &str) -> std::io::Result<()> {
    let mut stream = TcpStream::connect(endpoint).await?;
    stream.write_all(request.as_bytes()).await?;
    let mut answer = [0; 4096];
    while stream.read(&mut answer).await? > 0 {
        if answer.starts_with(b"HTTP") && !answer.starts_with(b"HTTP/1.1 200") {
            break;
        }
    }
    Ok(())
}

const UNFINISHED_PUT: &str =
    "POST /v3/kv/put HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 99\r\n\r\n{";
const WATCH: &str = "POST /v3/watch HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 33\r\n\r\n\
                     {\"create_request\":{\"key\":\"aw==\"}}";

fn try_alarms(rig: &Rig) {
    let cluster = &rig.cluster;
    fill(cluster);
    rig.compare("alarm NOSPACE", None, || drop(cluster.ok("del big/ --prefix")));
    raise_corrupt(cluster);
    // For etcd, the status sends the operator to the doctor, whose advice this is.
    let disarm = || cluster.kind.is_etcd().then(|| cluster.ok("alarm disarm"));
    rig.compare("alarm CORRUPT", None, || drop(disarm()));
}

fn try_overloads(kind: Kind, load: Load) {
    let builder = || monitored_cluster(kind).in_memory();
    try_alarms(&Rig::monitored(builder().quota(2 << 20).start(), load));

    let rig = Rig::monitored(builder().start(), load);
    for (name, options) in [
        ("a client with too short a timeout", "--clients 2 --timeout 1ms"),
        ("a client with too many requests", "--clients 300 --connections 1"),
    ] {
        let bench = rig.cluster.spawn(&format!("bench --duration 5m --keys 10 {options}"));
        rig.compare(name, None, || drop(bench));
    }
    drop(rig);
    if kind.is_etcd() {
        return;
    }

    let rig = Rig::monitored(builder().limits("calls=256").start(), load);
    let crowd = Crowd::start(&rig.cluster, 480, UNFINISHED_PUT);
    rig.compare("all calls in use", None, || drop(crowd));
    drop(rig);

    let rig = Rig::monitored(builder().setting("clients.max_connections=32").start(), load);
    let crowd = Crowd::start(&rig.cluster, 48, WATCH);
    rig.compare("all connections in use", None, || drop(crowd));
    drop(rig);

    let rig = Rig::monitored(builder().start(), load);
    let value = vec![b'x'; 1 << 20];
    rig.cluster.ok("chaos rate 2mbit");
    rig.cluster.run_with("put large - --timeout 1s", &value);
    rig.compare("1 MiB on links of 2 Mbit/s", Some(Allowance::Passes), || ());
    for number in 0..100 {
        rig.cluster.run_with(&format!("put large/{number} -"), &value);
    }
    rig.cluster.ok("chaos memory all --limit 185MiB");
    rig.compare("data above the memory limit", None, || ());
}

macro_rules! cases {
    ($($name:ident: $kind:ident, $load:ident;)*) => {$(
        mod $name {
            use super::*;

            fn walk(group: Group) {
                let builder = monitored_cluster(Kind::$kind);
                try_faults(&Rig::monitored(builder.start(), Load::$load), group.faults());
            }

            #[test]
            #[ignore = "needs Prometheus and etcd"]
            fn links() {
                walk(Group::Links);
            }

            #[test]
            #[ignore = "needs Prometheus and etcd"]
            fn processes() {
                walk(Group::Processes);
            }

            #[test]
            #[ignore = "needs Prometheus and etcd"]
            fn disks() {
                walk(Group::Disks);
            }

            #[test]
            #[ignore = "needs Prometheus and etcd"]
            fn overloads() {
                try_overloads(Kind::$kind, Load::$load);
            }
        }
    )*};
}

cases! {
    idle_raft: Local, Idle;
    busy_raft: Local, Busy;
    idle_simplex: Byzantine, Idle;
    busy_simplex: Byzantine, Busy;
    idle_etcd: Etcd, Idle;
    busy_etcd: Etcd, Busy;
}

#[test]
#[ignore = "needs Prometheus"]
fn five_nodes() {
    let faults = ["partition 1,2|3,4,5", "rings", "kill 5", "disk full 5"];
    try_faults(&Rig::monitored(TestCluster::local(5), Load::Idle), faults);
}

crate::on_kinds!(a_sample_without_prometheus: local, byzantine = "slow");
fn a_sample_without_prometheus(kind: Kind) {
    let all = [Group::Links, Group::Processes, Group::Disks].into_iter().flat_map(Group::faults);
    let rig = Rig::new(TestCluster::start(kind, size_of(kind)), Load::Busy);
    try_faults(&rig, all.skip(size_of(kind) as usize).step_by(SAMPLE_STEP));
}

#[test]
fn a_crowd_that_takes_all_connections_is_an_overload_that_keeps_the_node_in_service() {
    let builder = TestCluster::builder(Kind::Local, 1).setting("clients.max_connections=32");
    let rig = Rig::new(builder.start(), Load::Busy);
    let crowd = Crowd::start(&rig.cluster, 48, WATCH);
    let endpoints = rig.cluster.endpoints();
    wait_until("a client gets in", || block_on(try_all(&endpoints)) == Served::None);
    rig.compare("all connections in use", None, || {
        let status = rig.cluster.status();
        assert!(super::has_problem(&status, "overloaded"), "{status:#}");
        let http = HttpClient::at(&rig.cluster.address(1, "http"));
        assert_eq!(http.get("/ready").status, 200);
        drop(crowd);
    });
}

#[test]
fn a_quorum_that_needs_the_votes_of_a_liar_is_none() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    cluster.ok("chaos liar 4 --yes --vote-selectively");
    cluster.ok("chaos isolate 1");
    super::assert_health(&cluster, "", "not-ready", "a liar and an isolated node");
}

#[test]
#[ignore = "slow"]
fn simplex_commits_a_large_value_on_slow_links_and_counts_the_missed_turns() {
    let cluster = TestCluster::builder(Kind::Byzantine, 4).default_timings().start();
    cluster.ok("chaos rate 2mbit");
    let put = cluster.run_with("put large - --timeout 100s", &vec![b'x'; 1_000_000]);
    assert_eq!(put.code, 0, "{}", put.err);
    cluster.ok("chaos heal");
    let missed = || metric(&cluster.address(1, "http"), "kvraft_missed_turns_total{member=\"4\"}");
    let before = missed();
    cluster.ok("chaos kill 4");
    wait_until("node 4 misses no turn", || cluster.run("put k v").code == 0 && missed() > before);
}
