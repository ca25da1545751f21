//! The relay among the cluster's processes and members.

use std::net::TcpListener;

use kvraft_schema::pb::etcdserverpb as pb;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{app_endpoints, last_fault, with_app};
use crate::support::etcd_client::{Client, put};
use crate::support::{Home, TestCluster, block_on, wait_until};
use kvraft_host::process::Identity;

fn relays(home: &Home) -> Vec<Identity> {
    kvraft_host::process::running("kvsupd", &home.path().join("default/relay.sock")).unwrap()
}

fn end(pid: u32) {
    kill(Pid::from_raw(pid as i32), Signal::SIGKILL).unwrap();
    wait_until("the process lives", || Identity::of(pid).unwrap().is_none());
}

#[test]
fn faults_and_ports_outlive_the_supervisor_and_the_relay() {
    let cluster = TestCluster::local(1);
    cluster.ok("chaos status");
    assert_eq!(relays(&cluster), []);
    let endpoint = &app_endpoints(&cluster)[0];
    block_on(async {
        let app = Client::connect(endpoint).await;
        cluster.ok("chaos client error app no-leader --count 2");
        end(cluster.json("cluster status")["supervisor_pid"].as_u64().unwrap() as u32);
        app.put(put("k", "1")).await.unwrap_err();
        assert_eq!(last_fault(&cluster)["fired"], 1);

        end(relays(&cluster)[0].pid);
        cluster.ok("env --client app");
        let app = Client::connect(endpoint).await;
        app.put(put("k", "2")).await.unwrap_err();
        app.set("k", "3").await;
        cluster.ok("chaos wait 1 --fired 2 --ended");
        let events = cluster.ok("cluster events");
        for kind in ["fault-began", "fault-fired", "fault-ended"] {
            assert_eq!(events.matches(kind).count(), 1, "{events}");
        }

        cluster.ok("member add");
        let before = app_endpoints(&cluster);
        cluster.ok("chaos client cut app");
        cluster.ok("cluster down");
        assert_eq!(relays(&cluster), []);
        let _taken = TcpListener::bind(&before[1]);
        cluster.ok("cluster up");
        let after = app_endpoints(&cluster);
        assert!(after[0] == before[0] && after[1] != before[1], "{after:?}");
        Client::connect(&before[0]).await.set("k", "4").await;
    });
}

#[test]
fn an_oversized_transaction_costs_the_relay_little() {
    with_app(1, async |cluster, app| {
        let process = format!("/proc/{}/status", relays(cluster)[0].pid);
        let peak_kib = || -> u64 {
            let status = std::fs::read_to_string(&process).unwrap();
            let (_, rest) = status.split_once("VmHWM:").unwrap();
            rest.split_whitespace().next().unwrap().parse().unwrap()
        };
        app.set("k", "v").await;
        let before = peak_kib();
        // Each operation takes two bytes. Only the first request is within the limit of a message.
        for (count, text) in [(1_000_000, "too many operations"), (1_100_000, "larger than max")] {
            let success = vec![pb::RequestOp::default(); count];
            let refusal = app.txn(pb::TxnRequest { success, ..Default::default() }).await;
            assert!(refusal.unwrap_err().message().contains(text));
        }
        assert!(peak_kib() - before < 32 << 10, "from {before} to {} KiB", peak_kib());
    });
}
