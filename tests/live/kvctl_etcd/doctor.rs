//! `kvctl doctor --endpoints` on a real etcd, and the commands that work through its gRPC proxy.

use std::cell::Cell;
use std::process::Command;

use kvraft_etcd_client::{Client, Options, pb};
use serde_json::Value;

use crate::support::caller::Words;
use crate::support::cluster::hosts::free_address;
use crate::support::etcd_client::divergence::{CAN_DIVERGE, diverge};
use crate::support::http::scrape;
use crate::support::programs::{etcd, etcd_of};
use crate::support::{Background, Caller, Kind, TestCluster, block_on, wait_for, wait_until};

/// Output of one run of the doctor.
#[derive(Debug)]
struct Diagnosis {
    code: i32,
    checks: Vec<Value>,
}

impl Diagnosis {
    fn of(caller: &Caller) -> Diagnosis {
        let ended = caller.run("doctor -o json");
        let output: Value = serde_json::from_str(&ended.out).expect(&ended.err);
        let checks = output["checks"].as_array().unwrap().clone();
        assert!(checks.iter().all(|it| (it["verdict"] == "ok") == it["advice"].is_null()));
        Diagnosis { code: ended.code, checks }
    }

    /// Runs the doctor until a check has a verdict and says `text`. On a busy machine, a member may
    /// miss a call.
    fn until(caller: &Caller, name: &str, verdict: &str, text: &str) -> Diagnosis {
        Diagnosis::when(caller, |it| it.has(name, verdict, text))
    }

    fn when(caller: &Caller, holds: impl Fn(&Diagnosis) -> bool) -> Diagnosis {
        wait_for(|| match Diagnosis::of(caller) {
            diagnosis if holds(&diagnosis) => Ok(diagnosis),
            diagnosis => Err(format!("{diagnosis:?}")),
        })
    }

    fn has(&self, name: &str, verdict: &str, text: &str) -> bool {
        let mut named = self.checks.iter().filter(|it| it["name"] == name);
        named.any(|it| it["verdict"] == verdict && it["finding"].as_str().unwrap().contains(text))
    }

    /// Returns the names of the checks with a finding, except `syncs`: a busy machine really has
    /// slow ones.
    fn findings(&self) -> Vec<&str> {
        let found = self.checks.iter().filter(|it| it["verdict"] != "ok" && it["name"] != "syncs");
        // No etcd of the tests is the newest patch.
        let found = found.filter(|it| it["name"] != "known-bugs");
        found.map(|it| it["name"].as_str().unwrap()).collect()
    }
}

fn three_members() -> TestCluster {
    TestCluster::builder(Kind::Etcd, 3).etcd(CAN_DIVERGE).in_memory().quota(4 << 20).start()
}

/// True if no member has had a sync of more than 16 ms, the first bound above the doctor's.
fn has_only_fast_syncs(cluster: &TestCluster) -> bool {
    cluster.endpoints().iter().all(|endpoint| {
        let page = scrape(endpoint);
        let count = |histogram: &str, series: &str| {
            let name = format!("etcd_disk_{histogram}_duration_seconds_{series} ");
            page.lines().find_map(|line| line.strip_prefix(&name)).unwrap()
        };
        let is_fast = |it: &&str| count(it, "bucket{le=\"0.016\"}") == count(it, "count");
        ["wal_fsync", "backend_commit"].iter().all(is_fast)
    })
}

#[test]
#[ignore = "needs etcd"]
fn a_healthy_etcd_has_no_finding_and_each_trouble_has_one() {
    let cluster = three_members();
    // One endpoint is enough.
    let first = cluster.at(1);
    let endpoint = cluster.endpoint(1);
    let client = || Client::new([&endpoint], Options::default()).unwrap();
    cluster.eventually_ok("put key value");

    // etcd adds entries of its own at its start and after an election, but not during every run.
    let last_entry = || block_on(async { client().status().await.unwrap().raft_index });
    let before = Cell::new(last_entry());
    let healthy = Diagnosis::when(&first, |it| {
        let has_written = before.replace(last_entry()) != before.get();
        let syncs_are_right = it.has("syncs", "ok", "") || !has_only_fast_syncs(&cluster);
        it.findings().is_empty() && syncs_are_right && !has_written
    });
    assert_eq!((healthy.code, healthy.checks.len()), (0, 10), "{healthy:?}");
    assert!(healthy.has("hashes", "ok", "3 voters") && healthy.has("quota", "ok", "of 4.0 MiB"));
    assert!(healthy.has("known-bugs", "warn", "failed-transaction (#18667)"), "{healthy:?}");

    cluster.ok("chaos disk slow 2 200ms --for 10m");
    for _ in 0..4 {
        cluster.eventually_ok("put key value --node 2");
    }
    Diagnosis::until(&first, "syncs", "warn", "node2: ");
    cluster.ok("chaos heal");

    cluster.ok("chaos isolate 3 --for 10m");
    cluster.eventually_ok("put key value --node 1");
    let lagging = Diagnosis::when(&first, |it| {
        it.has("lag", "warn", "node3 has applied") && it.has("cluster", "warn", "not caught up")
    });
    assert_eq!(lagging.code, 0);
    cluster.ok("chaos heal");
    cluster.ok("cluster wait");

    // At first only the revisions differ, and after a further write the hashes do.
    diverge(&endpoint, "diverged");
    assert_eq!(Diagnosis::until(&first, "hashes", "fail", "").code, 1);
    cluster.eventually_ok("put key value");
    let (_process, proxy) = start_proxy(&cluster);
    Diagnosis::until(&proxy, "hashes", "fail", "the data differs at revision");

    let alarm = pb::AlarmRequest {
        action: pb::alarm_request::AlarmAction::Activate.into(),
        member_id: 1,
        alarm: pb::AlarmType::Corrupt.into(),
    };
    let raise = || block_on(async { client().alarm(alarm).await.is_ok() });
    wait_until("the alarm is not raised", raise);
    cluster.ok("node stop 2 --yes");
    cluster.ok("node stop 3 --yes");
    Diagnosis::when(&first, |it| {
        it.has("cluster", "fail", "no leader") && it.has("alarms", "fail", "CORRUPT")
    });
}

/// Starts `etcd grpc-proxy` in front of all members. Returns it, and a caller that uses it.
fn start_proxy(cluster: &TestCluster) -> (Background, Caller) {
    let address = free_address();
    let arguments = format!(
        "grpc-proxy start --endpoints {} --listen-addr {address} --advertise-client-url {address}",
        cluster.endpoints().join(",")
    );
    let mut command = cluster.in_directory(cluster.path()).prepare(Command::new(etcd()));
    command.args(arguments.words());
    let process = Background::start_logging(command, &cluster.path().join("proxy.log"));
    let caller = cluster.with_options(&format!("--endpoints {address}"));
    caller.eventually_ok("scan --count-only");
    (process, caller)
}

#[test]
#[ignore = "needs etcd"]
fn status_backups_and_the_doctor_work_through_a_grpc_proxy() {
    let cluster = three_members();
    let (_process, proxy) = start_proxy(&cluster);
    cluster.eventually_ok("put key value");

    wait_until("the status lacks a member", || {
        let status = proxy.run("cluster status");
        status.out.contains("3 of 3 nodes running")
            && status.out.contains(", ready")
            && status.err.contains("is a gRPC proxy")
    });
    let diagnosis = Diagnosis::when(&proxy, |it| {
        it.findings() == ["voters"] && it.has("hashes", "ok", "3 voters")
    });
    assert!(diagnosis.has("voters", "warn", "proxy") && !diagnosis.has("syncs", "warn", "checked"));
    for line in ["member list", "leader transfer 1", "verify", "get key --node 1"] {
        wait_until(line, || proxy.run(line).err.contains("does not work through a gRPC proxy"));
    }

    let file = cluster.file("backup.db");
    let save = format!("snapshot save {file} --force");
    proxy.eventually_ok(&save);
    assert_eq!(cluster.json(&["snapshot", "inspect", &file])["keys"], 1);

    // The proxy might choose a member that lacks an acknowledged write.
    cluster.ok("chaos isolate 3 --for 10m");
    cluster.eventually_ok("put key other --node 1");
    wait_until("a backup may lack a write", || {
        let refused = proxy.run(&format!("{save} --timeout 2s"));
        refused.code == 3 && refused.err.contains("lacks acknowledged writes")
    });
}

#[test]
#[ignore = "needs etcd"]
fn mixed_versions_old_bugs_and_an_even_number_of_voters_are_found() {
    let mut cluster = TestCluster::builder(Kind::ExternalEtcd, 2).etcd("3.4").without_starting();
    cluster.host(2).program = etcd_of("3.5");
    cluster.start_missing_nodes();
    cluster.wait_for_reads();

    let expected = ["voters", "versions"];
    let diagnosis = Diagnosis::when(&cluster.at(1), |it| it.findings() == expected);
    assert!(diagnosis.has("versions", "warn", "m1: 3.4."), "{diagnosis:?}");
    assert!(diagnosis.has("known-bugs", "warn", "early-progress (#15220)"), "{diagnosis:?}");
    assert!(diagnosis.has("voters", "warn", "2, of which 0 may fail"), "{diagnosis:?}");
}

#[test]
#[ignore = "needs etcd"]
fn without_rights_the_other_checks_still_run_and_find_an_expiring_certificate() {
    let mut cluster = TestCluster::builder(Kind::ExternalEtcd, 1).without_starting();
    let pki = cluster.file("pki");
    cluster.ok(&format!("certs hosts 127.0.0.1 --dir {pki} --valid 5d"));
    let tls = format!("{pki}/tls/127.0.0.1");
    cluster.host(1).options = format!("--cert-file {tls}/tls.crt --key-file {tls}/tls.key");
    cluster.start_missing_nodes();
    let client = cluster.endpoint(1);
    let caller = cluster.at(1).with_options(&format!("--cacert {tls}/ca.crt"));
    for line in [
        "cluster wait --timeout 60s",
        "user add root",
        "user add alice",
        "role add root",
        "user grant-role root root",
        "auth enable",
    ] {
        let ended = caller.run_with(line, b"secret\n");
        assert_eq!(ended.code, 0, "{line}: {}", ended.err);
    }

    let limited = Diagnosis::when(&caller.with_options("--user alice:secret"), |it| {
        it.has("certificates", "warn", &format!("the certificate of {client} expires in"))
            && it.has("quota", "ok", "of 2.0 GiB")
    });
    assert_eq!(limited.findings(), ["voters", "certificates"]);
    assert_eq!(limited.code, 0);
    let root = caller.with_options("--user root:secret");
    Diagnosis::when(&root, |it| it.findings() == ["voters", "certificates"]);
}
