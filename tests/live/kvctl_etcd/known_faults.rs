//! The checker finds a reported fault of etcd, which kvraft does not have.

use kvraft::etcd_client::{Client, Options, pb};
use kvraft_etcd_client::known_bugs::releases::{SCOPE, SECURITY_FIXES, SERIES};
use pb::request_op::Request::{RequestPut, RequestRange};
use serde_json::Value;

use super::block_on;
use super::client::put;
use super::real_etcd::words;
use super::server::TestServer;
use crate::etcd::reference::ReferenceEtcd;
use crate::support::wait::wait_until;
use crate::support::{Home, TestCluster};

const VERIFY: &str = "verify --duration 2s --workloads kubernetes --faults compact";

/// Makes all members of an etcd except the one at `endpoint` store `key`, with a transaction that
/// fails there (etcd-io/etcd#18667).
pub fn diverge(endpoint: &str, key: &str) {
    block_on(async {
        let client = Client::new([endpoint], Options::default()).unwrap();
        client.put(put("other", "1")).await.unwrap();
        let revision = client.put(put("other", "2")).await.unwrap().header.unwrap().revision;
        client.compact(pb::CompactionRequest { revision, physical: true }).await.unwrap();
        let read = pb::RangeRequest { key: "other".into(), revision: 1, ..Default::default() };
        let steps = [RequestPut(put(key, "value")), RequestRange(read)];
        let success = steps.map(|step| pb::RequestOp { request: Some(step) }).into();
        client.txn(pb::TxnRequest { success, ..Default::default() }).await.unwrap_err();
    });
}

/// Runs `verify` on an etcd without a supervisor, and calls `meanwhile` with its prefix. Returns
/// the result of the final check `name`.
fn final_check(etcd: &TestServer, name: &str, meanwhile: impl FnOnce(&str)) -> Value {
    let verify = etcd.start(&words("verify --duration 5m --rate 50 --workloads register -o json"));
    let keys = || etcd.etcdctl(&words("get verify/ --prefix --keys-only"));
    wait_until("no client writes", || keys().contains("/keys/"));
    meanwhile(keys().lines().next().unwrap());
    let result: Value = serde_json::from_str(&verify.interrupt().rest.concat()).unwrap();
    let mut checks = result["expectations"].as_array().unwrap().iter();
    checks.find(|it| it["name"] == name).unwrap()["held"].clone()
}

#[test]
#[ignore = "needs etcd"]
fn replicas_that_differ_are_found_without_a_supervisor() {
    let etcd = TestServer::of(ReferenceEtcd::start(3, &[]));
    let held = final_check(&etcd, "equal replicas", |prefix| {
        diverge(etcd.address(), &format!("{prefix}diverged"));
    });
    assert_eq!(held, "no");
}

#[test]
#[ignore = "needs etcd"]
fn keys_that_cannot_be_deleted_are_reported() {
    let etcd = TestServer::of(ReferenceEtcd::start(1, &["--bcrypt-cost=4"]));
    let held = final_check(&etcd, "clean-up", |_| {
        etcd.etcdctl(&words("user add root:secret"));
        etcd.etcdctl(&words("auth enable"));
    });
    assert_eq!(held, "unknown");
}

#[test]
#[ignore = "needs etcd"]
fn a_failed_transaction_takes_effect_on_etcd_is_repaired_and_can_be_accepted() {
    let (home, etcd) = (Home::new(), std::env::var("ETCD").unwrap_or("etcd".into()));
    home.ok(&format!("cluster up -n 3 --engine etcd --binary {etcd}"));
    let history = home.path().join("history.jsonl").display().to_string();
    let verified = home.run(&format!("{VERIFY} --history {history}"));
    assert!(verified.out.contains("equal replicas: BROKEN"), "{}", verified.out);
    let note = "known bug failed-transaction (etcd-io/etcd#18667, fixed in 3.7.0)";
    assert!(verified.out.contains(&format!("{note}, not accepted")), "{}", verified.out);
    for ended in [verified, home.run(&["check", &history])] {
        assert!(ended.out.contains("A failed transaction took effect"), "{}", ended.out);
        assert_eq!(ended.code, 4);
    }

    // This run also shows that the first one has left the replicas equal.
    let junit = home.path().join("junit.xml").display().to_string();
    let result = home.json(&format!("{VERIFY} --accept all --junit {junit}"));
    assert_eq!(result["verdict"], "valid", "{result:#}");
    let violations = result["check"]["violations"].as_array().unwrap();
    assert!(violations.iter().any(|it| it["known_bug"]["issue"] == 18667), "{result:#}");
    let report = std::fs::read_to_string(result["report"].as_str().unwrap()).unwrap();
    assert!(report.contains(&format!("{note}, accepted")));
    let junit = std::fs::read_to_string(junit).unwrap();
    assert!(junit.contains("<skipped") && !junit.contains("<failure"), "{junit}");
}

#[test]
fn the_manual_lists_each_known_bug_with_its_report_and_its_fixes() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/etcd-versions.md");
    let page = std::fs::read_to_string(page).unwrap();
    for bug in kvraft_etcd_client::known_bugs::ALL {
        let row = page.lines().find(|it| it.starts_with(&format!("| `{}` |", bug.name)));
        let row = row.expect(bug.name);
        let fixes: Vec<_> = bug.fixed_in.iter().map(ToString::to_string).collect();
        let issue = bug.issue.map(|it| it.to_string()).unwrap_or_default();
        assert!(row.contains(&issue) && row.contains(&fixes.join(", ")), "{row}");
    }
}

#[test]
fn the_manual_has_the_date_the_series_and_the_security_fixes() {
    let page = include_str!("../../../docs/etcd-versions.md");
    let row = |first: &str| page.lines().find(|it| it.starts_with(&format!("| {first}"))).unwrap();
    assert!(page.contains(SCOPE));
    for series in &SERIES {
        let (major, minor) = series.newest.series();
        let support = series.support_ended.map_or("yes".to_owned(), |it| format!("ended {it}"));
        let from = series.upgrades_from.map_or("any".to_owned(), |it| it.to_string());
        let expected = format!("| {major}.{minor} | {} | {support} | {from}", series.newest);
        assert!(page.contains(&expected), "{expected}");
    }
    for fix in &SECURITY_FIXES {
        let fixes: Vec<_> = fix.fixed_in.iter().map(ToString::to_string).collect();
        assert!(row(fix.advisory).ends_with(&format!("| {} |", fixes.join(", "))), "{fix:?}");
    }
}

#[test]
fn a_failed_transaction_has_no_effect_on_kvraft() {
    let cluster = TestCluster::local(3);
    let result = cluster.json(&words(VERIFY));
    assert_eq!(result["verdict"], "valid", "{result:#}");
    let history = std::fs::read_to_string(result["history"]["path"].as_str().unwrap()).unwrap();
    assert!(history.contains("read the compacted revision"));
}

#[test]
fn the_scenarios_are_valid_and_do_not_compact_a_protected_cluster() {
    let (home, directory) =
        (Home::new(), concat!(env!("CARGO_MANIFEST_DIR"), "/ops/scenarios/etcd"));
    for file in std::fs::read_dir(directory).unwrap() {
        home.ok(&["chaos", "lint", file.unwrap().path().to_str().unwrap()]);
    }
    home.up_with(1, &["protected = true"]);
    let ended = home.run(&["chaos", "run", &format!("{directory}/compacted-delete.toml")]);
    assert!(ended.code != 0 && ended.err.contains("`compact` needs --yes"), "{}", ended.err);
}
