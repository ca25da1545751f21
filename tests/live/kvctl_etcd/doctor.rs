//! `kvctl doctor --endpoints` on a real etcd, and the commands that work through its gRPC proxy.

use std::cell::{Cell, RefCell};
use std::io::Write;
use std::net::TcpStream;

use kvraft::etcd_client::{Client, Options, pb};
use serde_json::Value;

use super::real_etcd::words;
use super::{block_on, diverge};
use crate::advice::own_etcd::{Process, free_addresses, member_options, program};
use crate::etcd::reference::in_memory;
use crate::support::Home;
use crate::support::wait::wait_until;

/// Output of one run of the doctor.
#[derive(Debug)]
struct Diagnosis {
    code: i32,
    checks: Vec<Value>,
}

impl Diagnosis {
    fn of(home: &Home, options: &str) -> Diagnosis {
        let ended = home.run(&format!("doctor -o json {options}"));
        let output: Value = serde_json::from_str(&ended.out).expect(&ended.err);
        let checks = output["checks"].as_array().unwrap().clone();
        assert!(checks.iter().all(|it| (it["verdict"] == "ok") == it["advice"].is_null()));
        Diagnosis { code: ended.code, checks }
    }

    /// Runs the doctor until a check has a verdict and says `text`. On a busy machine, a member may
    /// miss a call.
    fn until(home: &Home, options: &str, name: &str, verdict: &str, text: &str) -> Diagnosis {
        Diagnosis::when(home, options, |it| it.has(name, verdict, text))
    }

    fn when(home: &Home, options: &str, holds: impl Fn(&Diagnosis) -> bool) -> Diagnosis {
        let last = RefCell::new(None);
        wait_until("the doctor never reports this", || {
            let diagnosis = Diagnosis::of(home, options);
            let is_done = holds(&diagnosis);
            if !is_done {
                eprintln!("{diagnosis:?}");
            }
            last.replace(Some(diagnosis));
            is_done
        });
        last.into_inner().unwrap()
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

/// Three members of the newest etcd under a supervisor, with a quota of 4 MiB.
struct Cluster {
    home: Home,
    endpoints: Vec<String>,
}

impl Cluster {
    fn start() -> Cluster {
        let home = Home::within(in_memory("doctor-"));
        let etcd = program("NEWEST_ETCD");
        home.ok(&words(&format!(
            "cluster up -n 3 --engine etcd --binary {etcd} \
             --etcd-flag=--quota-backend-bytes=4194304"
        )));
        let status = home.json("cluster wait");
        let nodes = status["nodes"].as_array().unwrap().iter();
        let endpoints = nodes.map(|it| it["grpc"].as_str().unwrap().to_owned()).collect();
        Cluster { home, endpoints }
    }

    /// Returns the option for one endpoint, which is enough.
    fn option(&self) -> String {
        format!("--endpoints {}", self.endpoints[0])
    }

    fn until(&self, name: &str, verdict: &str, text: &str) -> Diagnosis {
        Diagnosis::until(&self.home, &self.option(), name, verdict, text)
    }

    /// Repeats a command until it succeeds: an election may leave the outcome of a write unknown.
    fn insist(&self, line: &str) {
        wait_until(line, || self.home.run(line).code == 0);
    }

    fn client(&self) -> Client {
        Client::new(&self.endpoints[..1], Options::default()).unwrap()
    }

    /// True if no member has had a sync of more than 16 ms, the first bound above the doctor's.
    fn has_only_fast_syncs(&self) -> bool {
        self.endpoints.iter().all(|endpoint| {
            let mut stream = TcpStream::connect(endpoint).unwrap();
            stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
            let page = std::io::read_to_string(stream).unwrap();
            let count = |histogram: &str, series: &str| {
                let name = format!("etcd_disk_{histogram}_duration_seconds_{series} ");
                page.lines().find_map(|line| line.strip_prefix(&name)).unwrap()
            };
            let is_fast = |it: &&str| count(it, "bucket{le=\"0.016\"}") == count(it, "count");
            ["wal_fsync", "backend_commit"].iter().all(is_fast)
        })
    }
}

#[test]
#[ignore = "needs etcd"]
fn a_healthy_etcd_has_no_finding_and_each_trouble_has_one() {
    let cluster = Cluster::start();
    let home = &cluster.home;
    cluster.insist("put key value");

    // etcd adds entries of its own at its start and after an election, but not during every run.
    let last_entry = || block_on(async { cluster.client().status().await.unwrap().raft_index });
    let before = Cell::new(last_entry());
    let healthy = Diagnosis::when(home, &cluster.option(), |it| {
        let has_written = before.replace(last_entry()) != before.get();
        let syncs_are_right = it.has("syncs", "ok", "") || !cluster.has_only_fast_syncs();
        it.findings().is_empty() && syncs_are_right && !has_written
    });
    assert_eq!((healthy.code, healthy.checks.len()), (0, 10), "{healthy:?}");
    assert!(healthy.has("hashes", "ok", "3 voters") && healthy.has("quota", "ok", "of 4.0 MiB"));
    assert!(healthy.has("known-bugs", "warn", "lacks the security fixes"), "{healthy:?}");

    home.ok("chaos disk slow 2 200ms --for 10m");
    (0..4).for_each(|_| cluster.insist("put key value --node 2"));
    cluster.until("syncs", "warn", "node2: ");
    home.ok("chaos heal");

    home.ok("chaos isolate 3 --for 10m");
    cluster.insist("put key value --node 1");
    let lagging = Diagnosis::when(home, &cluster.option(), |it| {
        it.has("lag", "warn", "node3 has applied") && it.has("cluster", "warn", "not caught up")
    });
    assert_eq!(lagging.code, 0);
    home.ok("chaos heal");
    home.ok("cluster wait");

    // At first only the revisions differ, and after a further write the hashes do.
    diverge(&cluster.endpoints[0], "diverged");
    assert_eq!(cluster.until("hashes", "fail", "").code, 1);
    cluster.insist("put key value");
    let proxy = Proxy::start(&cluster);
    Diagnosis::until(home, &proxy.option, "hashes", "fail", "the data differs at revision");

    let alarm = pb::AlarmRequest {
        action: pb::alarm_request::AlarmAction::Activate.into(),
        member_id: 1,
        alarm: pb::AlarmType::Corrupt.into(),
    };
    let raise = || block_on(async { cluster.client().alarm(alarm).await.is_ok() });
    wait_until("the alarm is not raised", raise);
    home.ok("node stop 2 --yes");
    home.ok("node stop 3 --yes");
    Diagnosis::when(home, &cluster.option(), |it| {
        it.has("cluster", "fail", "no leader") && it.has("alarms", "fail", "CORRUPT")
    });
}

/// `etcd grpc-proxy` in front of all members.
struct Proxy {
    _process: Process,
    option: String,
}

impl Proxy {
    fn start(cluster: &Cluster) -> Proxy {
        let [address] = free_addresses();
        let arguments = format!(
            "grpc-proxy start --endpoints {} --listen-addr {address} \
             --advertise-client-url {address}",
            cluster.endpoints.join(",")
        );
        let process = Process::start(&cluster.home, "NEWEST_ETCD", &arguments);
        let option = format!("--endpoints {address}");
        cluster.insist(&format!("scan --count-only {option}"));
        Proxy { _process: process, option }
    }
}

#[test]
#[ignore = "needs etcd"]
fn status_backups_and_the_doctor_work_through_a_grpc_proxy() {
    let cluster = Cluster::start();
    let proxy = Proxy::start(&cluster);
    let home = &cluster.home;
    let run = |line: &str| home.run(&words(&format!("{line} {}", proxy.option)));
    cluster.insist("put key value");

    wait_until("the status lacks a member", || {
        let status = run("cluster status");
        status.out.contains("3 of 3 nodes running")
            && status.out.contains(", ready")
            && status.err.contains("is a gRPC proxy")
    });
    let diagnosis = Diagnosis::when(home, &proxy.option, |it| {
        it.findings() == ["voters"] && it.has("hashes", "ok", "3 voters")
    });
    assert!(diagnosis.has("voters", "warn", "proxy") && !diagnosis.has("syncs", "warn", "checked"));
    for line in ["member list", "leader transfer 1", "verify", "get key --node 1"] {
        wait_until(line, || run(line).err.contains("does not work through a gRPC proxy"));
    }

    let file = home.path().join("backup.db").display().to_string();
    let save = format!("snapshot save {file} --force");
    wait_until("no backup is saved", || run(&save).code == 0);
    assert_eq!(home.json(&["snapshot", "inspect", &file])["keys"], 1);

    // The proxy might choose a member that lacks an acknowledged write.
    home.ok("chaos isolate 3 --for 10m");
    cluster.insist("put key other --node 1");
    wait_until("a backup may lack a write", || {
        let refused = run(&format!("{save} --timeout 2s"));
        refused.code == 3 && refused.err.contains("lacks acknowledged writes")
    });
}

#[test]
#[ignore = "needs etcd"]
fn mixed_versions_old_bugs_and_an_even_number_of_voters_are_found() {
    let home = Home::within(in_memory("doctor-"));
    let [old, old_peer, new, new_peer] = free_addresses().map(|it| format!("http://{it}"));
    let everyone = format!("old={old_peer},new={new_peer}");
    let _old = Process::start(&home, "ETCD", &member_options("old", &old, &old_peer, &everyone));
    let options = member_options("new", &new, &new_peer, &everyone);
    let _new = Process::start(&home, "NEWEST_ETCD", &options);
    let option = format!("--endpoints {old}");
    home.ok(&format!("cluster wait --timeout 60s {option}"));

    let expected = ["voters", "versions"];
    let diagnosis = Diagnosis::when(&home, &option, |it| it.findings() == expected);
    assert!(diagnosis.has("versions", "warn", "old: 3.4."), "{diagnosis:?}");
    assert!(diagnosis.has("known-bugs", "warn", "early-progress (#15220)"), "{diagnosis:?}");
    assert!(diagnosis.has("voters", "warn", "2, of which 0 may fail"), "{diagnosis:?}");
}

#[test]
#[ignore = "needs etcd"]
fn without_rights_the_other_checks_still_run_and_find_an_expiring_certificate() {
    let home = Home::within(in_memory("doctor-"));
    let pki = home.path().join("pki").display().to_string();
    home.ok(&format!("certs hosts 127.0.0.1 --dir {pki} --valid 5d"));
    let tls = format!("{pki}/tls/127.0.0.1");
    let [client, peer] = free_addresses();
    let peer = format!("http://{peer}");
    let options =
        member_options("one", &format!("https://{client}"), &peer, &format!("one={peer}"));
    let options =
        format!("{options} --cert-file {tls}/tls.crt --key-file {tls}/tls.key --bcrypt-cost 4");
    let _etcd = Process::start(&home, "NEWEST_ETCD", &options);
    let option = format!("--endpoints {client} --cacert {tls}/ca.crt");
    for line in [
        "cluster wait --timeout 60s",
        "user add root",
        "user add alice",
        "role add root",
        "user grant-role root root",
        "auth enable",
    ] {
        let ended = home.run_with(&format!("{line} {option}"), b"secret\n");
        assert_eq!(ended.code, 0, "{line}: {}", ended.err);
    }

    let limited = Diagnosis::when(&home, &format!("{option} --user alice:secret"), |it| {
        it.has("hashes", "warn", "permission denied")
            && it.has("certificates", "warn", &format!("the certificate of {client} expires in"))
            && it.has("quota", "ok", "of 2.0 GiB")
    });
    assert_eq!(
        limited.findings(),
        ["cluster", "voters", "alarms", "lag", "hashes", "certificates"]
    );
    assert!(limited.checks[0]["advice"].as_str().unwrap().contains("role root"), "{limited:?}");
    assert_eq!(limited.code, 0);
    let root = format!("{option} --user root:secret");
    Diagnosis::when(&home, &root, |it| it.findings() == ["voters", "certificates"]);
}
