//! The main incidents, on each kind of cluster. Each begins and ends with a healthy overview.

use std::time::Duration;

use super::grafana::Colour::{Green, Grey, Purple, Red, Yellow};
use super::scene::{Health, Kind, LATENCY_ALERTS, QUOTA_BYTES, Scene, kill_process, require};
use crate::support::wait::{wait_for, wait_until};

/// Declares a module that runs the incident on each kind of cluster.
macro_rules! on_each_kind {
    ($incident:ident) => {
        mod $incident {
            #[test]
            #[ignore = "needs Prometheus and Grafana's library"]
            fn local() {
                super::$incident(super::Kind::Local);
            }

            #[test]
            #[ignore = "needs Prometheus and Grafana's library"]
            fn standalone() {
                super::$incident(super::Kind::Standalone);
            }

            #[test]
            #[ignore = "needs Prometheus, etcd and Grafana's library"]
            fn etcd() {
                super::$incident(super::Kind::Etcd);
            }
        }
    };
}

on_each_kind!(a_partition);
on_each_kind!(a_dead_leader_and_a_lost_quorum);
on_each_kind!(slow_disks);
on_each_kind!(disks_that_hang);
on_each_kind!(a_full_quota);

#[test]
#[ignore = "needs Prometheus and Grafana's library"]
fn a_full_disk_in_a_local_cluster() {
    a_full_disk(Kind::Local);
}

#[test]
#[ignore = "needs Prometheus and Grafana's library"]
fn a_full_disk_on_a_host() {
    a_full_disk(Kind::Standalone);
}

#[test]
#[ignore = "needs Prometheus and Grafana's library"]
fn a_dead_supervisor_of_kvraft() {
    a_dead_supervisor(Kind::Local);
}

#[test]
#[ignore = "needs Prometheus, etcd and Grafana's library"]
fn a_dead_supervisor_of_etcd() {
    a_dead_supervisor(Kind::Etcd);
}

/// The leader is on the smaller side.
fn a_partition(kind: Kind) {
    let mut scene = Scene::start(kind, 5);
    let leader = scene.leader();
    let [a, b, c, d] = scene.nodes_except(leader)[..] else { unreachable!() };
    let term = scene.show("overview").tile("Term").number;
    scene.ok(&format!("chaos partition {leader},{a}/{b},{c},{d} --yes"));
    scene.expect_health(Health::Degraded, |look| {
        require!(look.names_the_leader() && look.status["leader"] != leader);
        require!(look.overview.tile("Term").number > term);
        require!(look.shows("Nodes up", "5", Green));
        require!(kind == Kind::Standalone || look.shows("Active faults", "1", Purple));
        require!(look.fires(&["MemberWithoutLeader"]) && !look.fires(&["MemberDown"]));
        Ok(())
    });
    scene.repair();
}

fn a_dead_leader_and_a_lost_quorum(kind: Kind) {
    let mut scene = Scene::start(kind, 3);
    let leader = scene.leader();
    let dead = scene.series(leader);
    scene.kill(leader);
    scene.expect_health(Health::Degraded, |look| {
        require!(look.names_the_leader() && look.status["leader"] != leader);
        require!(look.shows("Nodes up", "2", Yellow));
        require!(look.fires(&["MemberDown", "QuorumAtRisk"]));
        let role = look.overview.current("Leader and roles", &dead);
        require!(role.is_some_and(|it| it.text == "no answer"));
        let state = look.overview.current("Node states", &dead);
        require!(state.is_some_and(|it| it.colour != Green));
        require!(look.overview.current("Memory", &dead).is_none());
        Ok(())
    });

    // The survivor is the leader, and so the node that is last to notice.
    let survivor = scene.leader();
    let follower = scene.nodes_except(leader).into_iter().find(|it| *it != survivor).unwrap();
    scene.kill(follower);
    scene.expect_health(Health::NotReady, |look| {
        require!(look.shows("Leader", "no leader", Red));
        require!(look.shows("Nodes up", "1", Yellow));
        require!(look.overview.tile("p99 commit").colour != Green);
        require!(look.fires(&["QuorumLost", "NoLeader"]));
        if kind == Kind::Etcd {
            // These clients ask to be refused without a leader, and etcd does not count that.
            require!(look.shows("Errors", "no requests", Grey));
        } else {
            require!(look.colour_of_errors("refused") == Some(Yellow));
            require!(look.fires(&["RequestErrors"]));
        }
        Ok(())
    });
    scene.repair();
}

fn slow_disks(kind: Kind) {
    const DELAY: Duration = Duration::from_millis(300);
    let mut scene = Scene::start(kind, 3);
    scene.ok(&format!("chaos disk slow all {DELAY:?} --yes"));
    scene.expect_health(Health::Ready, |look| {
        let p99 = look.overview.tile("p99 commit");
        let plausible = DELAY.as_secs_f64()..2.5 * look.clients.slowest.as_secs_f64();
        require!(p99.number.is_some_and(|it| plausible.contains(&it)));
        require!(matches!(p99.colour, Yellow | Red));
        let syncs = look.overview.panel("fsync p99");
        require!(syncs.len() == 3 && syncs.iter().all(|it| it.number > Some(DELAY.as_secs_f64())));
        require!(look.fires(&LATENCY_ALERTS));
        Ok(())
    });
    scene.repair();
    scene.expect(|look| {
        require!(look.alerts.is_empty() && look.overview.tile("p99 commit").colour == Green);
        Ok(())
    });
}

/// Heartbeats need no disk, so the nodes may keep their leader.
fn disks_that_hang(kind: Kind) {
    let mut scene = Scene::start(kind, 3);
    let followers = scene.nodes_except(scene.leader());
    scene.ok(&format!("chaos disk slow {} 8s --yes", followers[0]));
    scene.expect_health(Health::Degraded, |_| Ok(()));
    scene.ok(&format!("chaos disk slow {} 8s --yes", followers[1]));
    scene.expect_health(Health::NotReady, |look| {
        require!(look.overview.tile("p99 commit").colour != Green);
        require!(look.overview.panel("Errors").iter().any(|it| it.colour != Green));
        // Without acknowledgements, etcd's leader steps down.
        require!(kind == Kind::Etcd || look.colour_of_errors("unknown") == Some(Red));
        Ok(())
    });
    scene.repair();
}

fn a_full_disk(kind: Kind) {
    let mut scene = Scene::start(kind, 3);
    let followers = scene.nodes_except(scene.leader());
    scene.ok(&format!("chaos disk full {} --yes", followers[0]));
    scene.expect_health(Health::Degraded, |look| {
        require!(look.fires(&["DiskFull"]));
        Ok(())
    });
    wait_until("the storage's tile is not red", || {
        scene.show("storage").tile("Disks full").colour == Red
    });
    scene.ok(&format!("chaos disk full {} --yes", followers[1]));
    scene.expect_health(Health::NotReady, |_| Ok(()));
    scene.repair();
}

fn a_full_quota(kind: Kind) {
    let mut scene = Scene::start(kind, 3);
    let value = "x".repeat(QUOTA_BYTES / 32);
    wait_until("the quota is not reached", || {
        scene.run(&format!("put big/{} {value}", rand::random::<u32>()));
        scene.run("alarm list").out.contains("nospace")
    });
    scene.expect_health(Health::NotReady, |look| {
        require!(look.names_the_leader() && look.shows("Nodes up", "3", Green));
        require!(look.colour_of_errors("refused") == Some(Yellow));
        require!(look.fires(&["QuotaExhausted", "QuotaNearlyUsed", "RequestErrors"]));
        Ok(())
    });
    let expect_storage = |scene: &mut Scene, quota_colours: &[_]| {
        wait_for(|| {
            let storage = scene.show("storage");
            require!(
                storage.tile("Alarm").text == "NOSPACE" && storage.tile("Alarm").colour == Red
            );
            require!(quota_colours.contains(&storage.tile("Quota used").colour));
            Ok(())
        })
    };
    expect_storage(&mut scene, &[Yellow, Red]);

    // The alarm outlasts its cause.
    scene.ok("del big/ --prefix --yes");
    scene.ok("compact");
    // etcd compacts in the background, and an earlier defragmentation frees nothing.
    wait_until("no space is freed", || {
        scene.run("defrag");
        scene.show("storage").tile("Quota used").number.is_some_and(|share| share < 0.5)
    });
    expect_storage(&mut scene, &[Green]);
    scene.expect_health(Health::NotReady, |look| {
        require!(look.fires(&["QuotaExhausted"]) && !look.fires(&["QuotaNearlyUsed"]));
        Ok(())
    });
    scene.ok("alarm disarm");
    scene.repair();
}

/// The supervisor's last word was "ready", and no one restarts the node that dies after it.
fn a_dead_supervisor(kind: Kind) {
    let mut scene = Scene::start(kind, 3);
    let status = scene.kill_supervisor();
    scene.expect_health(Health::Ready, |look| {
        require!(look.shows("Active faults", "no supervisor", Grey));
        require!(look.shows("Nodes up", "3", Green));
        require!(look.fires_only(&["SupervisorDown"]));
        Ok(())
    });
    kill_process(&status["nodes"][0]["pid"]);
    scene.expect_health(Health::Degraded, |look| {
        require!(look.shows("Nodes up", "2", Yellow));
        let state = look.overview.current("Node states", "node 1");
        require!(state.is_some_and(|it| it.text == "unresponsive"));
        require!(look.fires(&["SupervisorDown", "MemberDown"]));
        Ok(())
    });
    scene.repair();
}
