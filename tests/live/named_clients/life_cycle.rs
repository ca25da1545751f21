//! The relay among the cluster's processes, members and certificates.

use std::net::TcpListener;

use kvraft::grpc::pb::etcdserverpb as pb;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{Fixture, words};
use crate::support::etcd_client::{Client, put};
use crate::support::wait::wait_until;
use crate::support::{Home, TestCluster};
use kvraft_process::Identity;

fn relays(home: &Home) -> Vec<Identity> {
    kvraft_process::running("kvsupd", &home.path().join("default/relay.sock")).unwrap()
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
    Fixture::of(cluster).run(async |it, app| {
        it.ok("chaos client error app no-leader --count 2");
        end(it.home.json("cluster status")["supervisor_pid"].as_u64().unwrap() as u32);
        app.put(put("k", "1")).await.unwrap_err();
        assert_eq!(it.last_fault()["fired"], 1);

        end(relays(&it.home)[0].pid);
        it.ok("env --client app");
        let app = Client::connect(&it.endpoints[0]).await;
        app.put(put("k", "2")).await.unwrap_err();
        app.set("k", "3").await;
        it.ok("chaos wait 1 --fired 2 --ended");
        let events = it.ok("cluster events");
        for kind in ["fault-began", "fault-fired", "fault-ended"] {
            assert_eq!(events.matches(kind).count(), 1, "{events}");
        }

        it.ok("member add");
        let both = it.ok("env --client app -o name");
        let (first, second) = both.split_once('\n').unwrap();
        it.ok("chaos client cut app");
        it.ok("cluster down");
        assert_eq!(relays(&it.home), []);
        let _taken = TcpListener::bind(second);
        it.ok("cluster up");
        let both = it.ok("env --client app -o name");
        assert!(both.starts_with(first) && !both.ends_with(second), "{both}");
        Client::connect(first).await.set("k", "4").await;
    });
}

#[test]
fn a_client_keeps_the_user_of_its_certificate() {
    let home = Home::new();
    home.ok("cluster up -n 1 --tls");
    let it = Fixture::of(home);
    for line in [
        "user add root --no-password",
        "role add root",
        "user grant-role root root",
        "user add alice --no-password",
        "certs issue alice",
        "auth enable",
    ] {
        it.ok(line);
    }
    let alice = it.home.path().join("default/tls/alice");
    let as_alice = |line: &str, directory: &std::path::Path| {
        it.as_app(&format!("{line} --cert {0}/tls.crt --key {0}/tls.key", directory.display()))
    };
    // The first command uses the native protocol, and the second gRPC.
    for line in ["put k v", "user list"] {
        assert_eq!(it.as_app(line).code, 0, "{line}");
        assert!(as_alice(line, &alice).err.contains("permission denied"), "{line}");
    }
    assert_ne!(it.home.json("chaos status")["clients"]["app"]["calls"], 0);

    let moved = it.home.path().join("alice");
    std::fs::rename(alice, &moved).unwrap();
    assert_ne!(as_alice("put k w --timeout 1s", &moved).code, 0);
    let log = std::fs::read_to_string(it.home.path().join("default/relay.log")).unwrap();
    assert!(log.contains("cannot act for `alice`"), "{log}");
}

#[test]
fn cluster_run_takes_settings_and_keeps_only_a_failed_run() {
    let home = Home::new();
    let run = |code: &str| {
        let script = format!("cat $KVRAFT_HOME/*/cluster.toml; exit {code}");
        let line = "cluster run -n 1 --keep-failed --set timings.heartbeat_millis=21 \
                    --set log_format=json -- sh -c";
        let output = home.command(line).arg(script).env("TMPDIR", home.path()).output();
        let text = String::from_utf8(output.unwrap().stdout).unwrap();
        assert!(text.contains("heartbeat_millis = 21") && text.contains("log_format = \"json\""));
        let entries = std::fs::read_dir(home.path()).unwrap().flatten();
        entries.filter(|it| it.path().join("default/nodes/1").exists()).count()
    };
    assert_eq!([run("0"), run("1")], [0, 1]);
    assert!(home.fails(2, "cluster run --set nodes.a=1 -- true").contains("not a table"));
}

#[test]
fn an_oversized_transaction_costs_the_relay_little() {
    Fixture::new(1).run(async |it, app| {
        let process = format!("/proc/{}/status", relays(&it.home)[0].pid);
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
