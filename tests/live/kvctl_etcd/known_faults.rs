//! The final checks of `verify` on an etcd, and the manual's list of etcd's bugs.

use kvraft_etcd_client::known_bugs::releases::{DATE, SCOPE, SECURITY_FIXES, SERIES};
use serde_json::Value;

use super::etcdctl;
use crate::support::etcd_client::divergence::{CAN_DIVERGE, diverge};
use crate::support::{Kind, TestCluster, wait_until};

/// Runs `verify` on an etcd without a supervisor, and calls `meanwhile` with its prefix. Returns
/// the result of the final check `name`.
fn final_check(cluster: &TestCluster, name: &str, meanwhile: impl FnOnce(&str)) -> Value {
    let verify = cluster.at(1).spawn("verify --duration 5m --rate 50 --workloads register -o json");
    let keys = || etcdctl(cluster, "get verify/ --prefix --keys-only");
    wait_until("no client writes", || keys().contains("/keys/"));
    meanwhile(keys().lines().next().unwrap());
    let result: Value = serde_json::from_str(&verify.interrupt().out).unwrap();
    let mut checks = result["expectations"].as_array().unwrap().iter();
    checks.find(|it| it["name"] == name).unwrap()["held"].clone()
}

#[test]
#[ignore = "needs etcd"]
fn replicas_that_differ_are_found_without_a_supervisor() {
    let cluster = TestCluster::builder(Kind::ExternalEtcd, 3).etcd(CAN_DIVERGE).start();
    let held = final_check(&cluster, "equal replicas", |prefix| {
        diverge(&cluster.endpoint(1), &format!("{prefix}diverged"));
    });
    assert_eq!(held, "no");
}

#[test]
#[ignore = "needs etcd"]
fn keys_that_cannot_be_deleted_are_reported() {
    let cluster = TestCluster::start(Kind::ExternalEtcd, 1);
    let held = final_check(&cluster, "clean-up", |_| {
        etcdctl(&cluster, "user add root:secret");
        etcdctl(&cluster, "auth enable");
    });
    assert_eq!(held, "unknown");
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
    assert!(page.contains(&format!("{SCOPE} as of {DATE}")));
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
