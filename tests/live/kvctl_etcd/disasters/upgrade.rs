//! A rolling upgrade from etcd 3.4 to 3.5.

use crate::support::http::scrape;
use crate::support::programs::etcd_of;
use crate::support::{Kind, TestCluster};

/// Returns the number of logins that the members have completed, according to their metrics.
fn logins(members: &[String]) -> u64 {
    let series = r#"grpc_server_handled_total{grpc_code="OK",grpc_method="Authenticate""#;
    let count = |member: &String| {
        let metrics = scrape(member);
        let line = metrics.lines().find(|line| line.starts_with(series)).unwrap();
        line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()
    };
    members.iter().map(count).sum()
}

#[test]
#[ignore = "needs etcd"]
fn members_that_refuse_each_others_tokens_do_not_disturb_verify() {
    let cluster =
        TestCluster::builder(Kind::Etcd, 3).etcd("3.4").etcd_flags("--bcrypt-cost=4").start();
    // Members of 3.4 can refuse a password that is set during the upgrade.
    assert_eq!(cluster.run_with("user add root --timeout 60s", b"secret\n").code, 0);
    let upgrade = format!("cluster upgrade --binary {} --stop-after 1 --no-load", etcd_of("3.5"));
    cluster.ok(&upgrade);
    let members = cluster.endpoints();
    cluster.ok("auth enable --timeout 60s");

    let before = logins(&members);
    // etcd 3.4 has bugs in its watches that need no fault.
    let verify = "verify --duration 2s --faults none --workloads register,cas --user root:secret";
    let run = cluster.run(verify);
    // On a busy machine, no write may be acknowledged in that time.
    assert!(matches!(run.code, 0 | 5), "{}{}", run.out, run.err);
    let logins = logins(&members) - before;
    // Each member needs one login, and a busy machine may make the client repeat it.
    assert!((2..=9).contains(&logins), "{logins} logins");
}
