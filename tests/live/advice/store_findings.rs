//! The doctor's findings about a cluster at endpoints. Each appears, and its advice clears it.
//! [`full_store`](super::full_store) covers NOSPACE, and `unseen_members` the check `cluster`.

use kvraft::etcd_client::{Client, Options, pb};

use super::own_etcd::OwnEtcd;
use super::standalone_hosts::StandaloneHosts;
use super::user::User;
use crate::etcd::reference::in_memory;
use crate::kvctl_etcd::{block_on, diverge};
use crate::support::Home;
use crate::support::wait::wait_until;

#[test]
#[ignore = "slow"]
fn faults_durability_and_voters_of_standalone_nodes() {
    let mut hosts = StandaloneHosts::start(3, "", &[]);
    let options = format!("{} {}", hosts.option(1), hosts.exec_option());
    let user = User::new(&hosts.home, &options);
    user.insist("chaos delay 5ms --for 10m");
    user.follow_check(&user.finding("faults", "warn"));
    user.finding("faults", "ok");
    user.finding("voters", "ok");

    hosts.restart(2, "durability = \"none\"\n");
    User::new(&hosts.home, &hosts.option(1)).finding("durability", "warn");
    hosts.restart(2, "");
    let user = User::new(&hosts.home, &hosts.option(1));
    user.ok("cluster wait --timeout 60s");
    user.finding("durability", "ok");
    user.insist("put key value");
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

/// Starts three members under a supervisor. Returns the option for the first one too.
fn supervised_etcd() -> (Home, String) {
    let home = Home::within(in_memory("advice-"));
    let owner = User::new(&home, "");
    owner.ok("cluster up -n 3 --engine etcd --binary $NEWEST_ETCD");
    let option = format!("--endpoints {}", owner.status()["nodes"][0]["grpc"].as_str().unwrap());
    (home, option)
}

#[test]
#[ignore = "needs etcd"]
fn lag_syncs_and_voters_of_etcd() {
    let (home, option) = supervised_etcd();
    let owner = User::new(&home, "");
    let user = User::new(&home, &option);
    owner.ok("chaos isolate 3 --for 10m");
    owner.insist("put key value --node 1");
    user.finding("lag", "warn");
    owner.ok("chaos heal");
    user.finding("lag", "ok");

    // This is far below the limit of etcd's alerts, but above that of its FAQ.
    owner.ok("chaos disk slow 2 40ms --for 10m");
    (0..4).for_each(|_| owner.insist("put key value --node 2"));
    let finding = user.finding("syncs", "warn")["finding"].to_string();
    assert!(finding.contains("node2: the 99th percentile"), "{finding}");
    owner.ok("chaos heal");
    owner.ok("node restart 2");
    wait_until("node 2 stays slow", || {
        let (_, checks) = user.doctor();
        let syncs = checks.iter().find(|check| check["name"] == "syncs").unwrap();
        !syncs["finding"].to_string().contains("node2")
    });

    owner.insist("member remove 3");
    user.finding("voters", "warn");
    owner.ok("member add");
    user.finding("voters", "ok");
}

#[test]
#[ignore = "needs etcd"]
fn a_nearly_full_and_a_fragmented_etcd() {
    let etcd = OwnEtcd::ready("ETCD", 3, "--quota-backend-bytes=8000000");
    let user = User::new(&etcd.home, &etcd.option(1));
    let grow = || {
        wait_until("the database does not grow", || {
            user.put_large();
            user.status()["nodes"][0]["report"]["database_bytes"].as_u64() > Some(6_500_000)
        });
    };
    grow();
    user.follow_check(&user.finding("quota", "warn"));
    user.finding("quota", "ok");

    grow();
    user.ok("compact");
    // etcd counts the pages of a compaction as free only after some later commits.
    wait_until("nothing is unused", || {
        user.run("put key value");
        user.run("doctor -o name").out.contains("fragmentation")
    });
    user.follow_check(&user.finding("fragmentation", "warn"));
    user.finding("fragmentation", "ok");
    user.assert_accepts_puts();
}

#[test]
#[ignore = "needs etcd"]
fn the_alarm_corrupt_stays_until_the_member_that_differs_is_replaced() {
    let (home, option) = supervised_etcd();
    let owner = User::new(&home, "");
    let user = User::new(&home, &option);
    let endpoint = option.trim_start_matches("--endpoints ");
    diverge(endpoint, "diverged");
    owner.insist("put key value");
    raise_corrupt(endpoint);
    assert_eq!(user.finding("alarms", "fail")["commands"], serde_json::json!([]));
    let status = owner.run("cluster status").err;
    assert!(status.contains(" doctor\n") && !status.contains("alarm disarm"), "{status}");

    let hashes = user.finding("hashes", "fail");
    user.follow_check(&hashes);
    let advice = hashes["advice"].as_str().unwrap();
    let outlier = &advice.strip_prefix("replace node").expect(advice)[..1];
    owner.insist(&format!("member remove {outlier}"));
    let survivor = owner.ok("env -o name");
    let user = User::new(&home, &format!("--endpoints {}", survivor.lines().next().unwrap()));
    user.finding("hashes", "ok");
    user.follow_check(&user.finding("alarms", "fail"));
    user.finding("alarms", "ok");
    user.assert_accepts_puts();
}

#[test]
#[ignore = "needs etcd"]
fn versions_and_certificates_of_etcd() {
    let tls = "pki/tls/127.0.0.1";
    let mut etcd =
        OwnEtcd::new("ETCD", 2, &format!("--cert-file {tls}/tls.crt --key-file {tls}/tls.key"));
    User::new(&etcd.home, "").ok("certs hosts 127.0.0.1 --dir pki --valid 5d");
    etcd.start_all();
    let options = format!("{} --cacert {tls}/ca.crt", etcd.option(1));
    let user = User::new(&etcd.home, &options);
    user.ok("cluster wait --timeout 60s");
    user.finding("certificates", "warn");
    User::new(&etcd.home, "").ok("certs --dir pki rotate");
    user.finding("certificates", "ok");

    etcd.variable = "NEWEST_ETCD";
    etcd.start(2, "");
    User::new(&etcd.home, &options).finding("versions", "warn");
    etcd.start(1, "");
    let user = User::new(&etcd.home, &options);
    user.ok("cluster wait --timeout 60s");
    user.finding("versions", "ok");
    user.insist("put key value");
}

#[test]
#[ignore = "needs etcd"]
fn the_remedy_for_a_full_store_does_not_clear_the_alarm_corrupt() {
    let etcd = OwnEtcd::ready("ETCD", 1, "--quota-backend-bytes=1000000");
    let user = User::new(&etcd.home, &etcd.option(1));
    user.fill();
    raise_corrupt(&etcd.clients[0]);
    for command in ["doctor", "cluster status"] {
        let ended = user.run(command);
        let said = ended.out + &ended.err;
        assert!(said.contains("CORRUPT") && !said.contains("alarm disarm"), "{said}");
    }
}
