//! The doctor's findings about a cluster at endpoints. Each appears, and its advice clears it.
//! [`full_store`](super::full_store) covers NOSPACE, and `unseen_members` the check `cluster`.

use kvraft_etcd_client::{Client, Options, pb};

use super::clusters::{ETCD_TLS, external_etcd, start_with_tls, through_shell, with_only};
use super::following::{assert_accepts_puts, doctor, fill, finding, follow_check, put_large};
use crate::support::etcd_client::divergence::{CAN_DIVERGE, diverge};
use crate::support::{Kind, TestCluster, block_on, programs, wait_until};

#[test]
#[ignore = "slow"]
fn faults_durability_and_voters_of_standalone_nodes() {
    let mut cluster = TestCluster::start(Kind::Standalone, 3);
    let user = through_shell(&cluster);
    user.eventually_ok("chaos delay 5ms --for 10m");
    follow_check(&user, &finding(&user, "faults", "warn"));
    finding(&user, "faults", "ok");
    finding(&user, "voters", "ok");

    let user = cluster.at(1);
    cluster.host(2).settings = "durability = 'none'".to_owned();
    cluster.host(2).start();
    finding(&user, "durability", "warn");
    cluster.host(2).settings.clear();
    cluster.host(2).start();
    user.ok("cluster wait --timeout 60s");
    finding(&user, "durability", "ok");
    user.eventually_ok("put key value");
}

/// Raises the alarm as etcd 3.4 and 3.5 do, with no member.
fn raise_corrupt(endpoint: &str) {
    let alarm = pb::AlarmRequest {
        action: pb::alarm_request::AlarmAction::Activate.into(),
        member_id: 0,
        alarm: pb::AlarmType::Corrupt.into(),
    };
    wait_until("the alarm is not raised", || {
        block_on(async { Client::new([endpoint], Options::default()).unwrap().alarm(alarm).await })
            .is_ok()
    });
}

#[test]
#[ignore = "needs etcd"]
fn lag_syncs_and_voters_of_etcd() {
    let cluster = TestCluster::builder(Kind::Etcd, 3).in_memory().start();
    let user = cluster.at(1);
    cluster.ok("chaos isolate 3 --for 10m");
    cluster.eventually_ok("put key value --node 1");
    finding(&user, "lag", "warn");
    cluster.ok("chaos heal");
    finding(&user, "lag", "ok");

    // This is far below the limit of etcd's alerts, but above that of its FAQ.
    cluster.ok("chaos disk slow 2 40ms --for 10m");
    for _ in 0..4 {
        cluster.eventually_ok("put key value --node 2");
    }
    let slow = finding(&user, "syncs", "warn")["finding"].to_string();
    assert!(slow.contains("node2: the 99th percentile"), "{slow}");
    cluster.ok("chaos heal");
    cluster.ok("node restart 2");
    wait_until("node 2 stays slow", || {
        let (_, checks) = doctor(&user);
        let syncs = checks.iter().find(|check| check["name"] == "syncs").unwrap();
        !syncs["finding"].to_string().contains("node2")
    });

    cluster.eventually_ok("member remove 3");
    finding(&user, "voters", "warn");
    cluster.ok("member add");
    finding(&user, "voters", "ok");
}

#[test]
#[ignore = "needs etcd"]
fn a_nearly_full_and_a_fragmented_etcd() {
    let cluster = external_etcd(3).quota(8_000_000).start();
    let user = cluster.at(1);
    let grow = || {
        wait_until("the database does not grow", || {
            put_large(&user);
            user.status()["nodes"][0]["report"]["database_bytes"].as_u64() > Some(6_500_000)
        });
    };
    grow();
    follow_check(&user, &finding(&user, "quota", "warn"));
    finding(&user, "quota", "ok");

    grow();
    user.ok("compact");
    // etcd counts the pages of a compaction as free only after some later commits.
    wait_until("nothing is unused", || {
        user.run("put key value");
        user.run("doctor -o name").out.contains("fragmentation")
    });
    follow_check(&user, &finding(&user, "fragmentation", "warn"));
    finding(&user, "fragmentation", "ok");
    assert_accepts_puts(&user);
}

#[test]
#[ignore = "needs etcd"]
fn the_alarm_corrupt_stays_until_the_member_that_differs_is_replaced() {
    let cluster = TestCluster::builder(Kind::Etcd, 3).etcd(CAN_DIVERGE).in_memory().start();
    let user = cluster.at(1);
    let endpoint = &cluster.endpoint(1);
    diverge(endpoint, "diverged");
    cluster.eventually_ok("put key value");
    raise_corrupt(endpoint);
    assert_eq!(finding(&user, "alarms", "fail")["commands"], serde_json::json!([]));
    let status = cluster.run("cluster status").err;
    assert!(status.contains(" doctor\n") && !status.contains("alarm disarm"), "{status}");

    let hashes = finding(&user, "hashes", "fail");
    follow_check(&user, &hashes);
    let advice = hashes["advice"].as_str().unwrap();
    let outlier = &advice.strip_prefix("replace node").expect(advice)[..1];
    cluster.eventually_ok(&format!("member remove {outlier}"));
    let user = cluster.at(1);
    finding(&user, "hashes", "ok");
    follow_check(&user, &finding(&user, "alarms", "fail"));
    finding(&user, "alarms", "ok");
    assert_accepts_puts(&user);
}

#[test]
#[ignore = "needs etcd"]
fn versions_and_certificates_of_etcd() {
    let mut cluster = start_with_tls(external_etcd(2).etcd("3.5"), "5d");
    let user = cluster.at(1).with_options(&format!("--cacert {}/ca.crt", cluster.file(ETCD_TLS)));
    user.ok("cluster wait --timeout 60s");
    finding(&user, "certificates", "warn");
    with_only(&cluster, "").ok("certs --dir pki rotate");
    finding(&user, "certificates", "ok");

    cluster.hosts.iter_mut().for_each(|host| host.program = programs::etcd_of("3.6"));
    cluster.host(2).start();
    finding(&user, "versions", "warn");
    cluster.host(1).start();
    user.ok("cluster wait --timeout 60s");
    finding(&user, "versions", "ok");
    user.eventually_ok("put key value");
}

#[test]
#[ignore = "needs etcd"]
fn the_remedy_for_a_full_store_does_not_clear_the_alarm_corrupt() {
    let cluster = external_etcd(1).quota(1_000_000).start();
    let user = cluster.at(1);
    fill(&user);
    raise_corrupt(&cluster.endpoint(1));
    for command in ["doctor", "cluster status"] {
        let ended = user.run(command);
        let said = ended.out + &ended.err;
        assert!(said.contains("CORRUPT") && !said.contains("alarm disarm"), "{said}");
    }
}
