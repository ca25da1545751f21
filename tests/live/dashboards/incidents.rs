//! The main incidents, on each kind of cluster. Each begins and ends with a healthy overview.

use std::time::Duration;

use super::grafana::Colour::{Green, Red, Yellow};
use super::scene::{
    Health, LATENCY_ALERTS, QUOTA_BYTES, Scene, inject, kill, require, start_cluster,
};
use crate::alerts::alert;
use crate::support::background::kill_process;
use crate::support::{Kind, wait_for, wait_until};

/// Declares a module that runs the incident on each kind of cluster.
macro_rules! on_each_kind {
    ($incident:ident) => {
        crate::on_kinds!($incident:
            local = "needs Prometheus and Grafana's library",
            standalone = "needs Prometheus and Grafana's library",
            etcd = "needs Prometheus, etcd and Grafana's library",
        );
    };
}

on_each_kind!(a_partition);
on_each_kind!(a_dead_leader_and_a_lost_quorum);
on_each_kind!(slow_disks);
on_each_kind!(disks_that_hang);
on_each_kind!(a_full_quota);
crate::on_kinds!(a_full_disk:
    local = "needs Prometheus and Grafana's library",
    standalone = "needs Prometheus and Grafana's library",
);
crate::on_kinds!(a_dead_supervisor:
    local = "needs Prometheus and Grafana's library",
    etcd = "needs Prometheus, etcd and Grafana's library",
);

/// The leader is on the smaller side.
fn a_partition(kind: Kind) {
    let cluster = &mut start_cluster(kind, 5);
    let mut scene = Scene::attach(cluster);
    let leader = cluster.leader();
    let [a, b, c, d] = scene.nodes_except(leader)[..] else { unreachable!() };
    let minority = [leader, a].map(|node| scene.series(node));
    // Only a supervisor knows why a node has no leader.
    let state = if kind == Kind::Standalone { "no leader" } else { "cut off" };
    inject(cluster, &format!("partition {leader},{a}/{b},{c},{d}"));
    scene.expect_health(Health::Degraded, |look| {
        require!(look.names_the_leader() && look.status["leader"] != leader);
        require!(look.counts_healthy("3 of 5"));
        require!(minority.iter().all(|series| look.calls(series, state)));
        require!(kind == Kind::Standalone || look.diagnoses("fault: partition "));
        require!(look.fires(&["MemberWithoutLeader"]) && !look.fires(&["MemberDown"]));
        Ok(())
    });
    scene.repair(cluster);
}

fn a_dead_leader_and_a_lost_quorum(kind: Kind) {
    let cluster = &mut start_cluster(kind, 3);
    let mut scene = Scene::attach(cluster);
    let leader = cluster.leader();
    let dead = scene.series(leader);
    kill(cluster, leader);
    scene.expect_health(Health::Degraded, |look| {
        require!(look.names_the_leader() && look.status["leader"] != leader);
        require!(look.counts_healthy("2 of 3"));
        require!(look.fires(&["MemberDown", "QuorumAtRisk"]));
        let role = look.overview.current("Leader and roles", &dead);
        require!(role.is_some_and(|it| it.text == "no answer"));
        require!(look.calls(&dead, if kind == Kind::Standalone { "no answer" } else { "down" }));
        require!(look.overview.current("Memory", &dead).is_none());
        Ok(())
    });

    // The survivor is the leader, and so the node that is last to notice.
    let survivor = cluster.leader();
    let follower = scene.nodes_except(leader).into_iter().find(|it| *it != survivor).unwrap();
    kill(cluster, follower);
    scene.expect_health(Health::NotReady, |look| {
        require!(look.shows("Leader", "no leader", Red));
        require!(look.counts_healthy("0 of 3"));
        require!(look.overview.tile("p99 commit").colour != Green);
        require!(look.fires(&["QuorumLost", "NoLeader"]));
        if kind == Kind::Etcd {
            // etcd has one code for a refusal without a leader and for a timeout.
            require!(look.colour_of_errors("unknown") == Some(Red));
        } else {
            require!(look.colour_of_errors("refused") == Some(Yellow));
            require!(look.fires(&["RequestErrors"]));
        }
        Ok(())
    });
    scene.repair(cluster);
}

fn slow_disks(kind: Kind) {
    const DELAY: Duration = Duration::from_millis(300);
    let cluster = &mut start_cluster(kind, 3);
    let mut scene = Scene::attach(cluster);
    inject(cluster, &format!("disk slow all {DELAY:?}"));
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
    scene.repair(cluster);
    scene.expect(|look| {
        // If the machine is so busy that the clients still wait, a warning is right.
        let do_clients_wait = look.clients.slowest > DELAY / 6;
        let is_calm = look.alerts.is_empty() && look.overview.tile("p99 commit").colour == Green;
        require!(is_calm || do_clients_wait);
        Ok(())
    });
}

/// Heartbeats need no disk, so the nodes may keep their leader.
fn disks_that_hang(kind: Kind) {
    let cluster = &mut start_cluster(kind, 3);
    let mut scene = Scene::attach(cluster);
    let followers = scene.nodes_except(cluster.leader());
    inject(cluster, &format!("disk slow {} 8s", followers[0]));
    let hanging = scene.series(followers[0]);
    scene.expect_health(Health::Degraded, |look| {
        require!(look.counts_healthy("2 of 3") && !look.calls(&hanging, "healthy"));
        Ok(())
    });
    inject(cluster, &format!("disk slow {} 8s", followers[1]));
    scene.expect_health(Health::NotReady, |look| {
        require!(look.overview.tile("p99 commit").colour != Green);
        require!(look.overview.panel("Errors").iter().any(|it| it.colour != Green));
        // Without acknowledgements, etcd's leader steps down.
        require!(kind == Kind::Etcd || look.colour_of_errors("unknown") == Some(Red));
        Ok(())
    });
    scene.repair(cluster);
}

fn a_full_disk(kind: Kind) {
    let cluster = &mut start_cluster(kind, 3);
    let mut scene = Scene::attach(cluster);
    let followers = scene.nodes_except(cluster.leader());
    inject(cluster, &format!("disk full {}", followers[0]));
    let full = scene.series(followers[0]);
    scene.expect_health(Health::Degraded, |look| {
        require!(look.fires(&["DiskFull"]) && look.calls(&full, "disk full"));
        Ok(())
    });
    wait_until("the storage's tile is not red", || {
        scene.show("storage").tile("Disks full").colour == Red
    });
    inject(cluster, &format!("disk full {}", followers[1]));
    scene.expect_health(Health::NotReady, |_| Ok(()));
    scene.repair(cluster);
}

fn a_full_quota(kind: Kind) {
    let cluster = &mut start_cluster(kind, 3);
    let mut scene = Scene::attach(cluster);
    let value = "x".repeat(QUOTA_BYTES / 32);
    wait_until("the quota is not reached", || {
        cluster.run(&format!("put big/{} {value}", rand::random::<u32>()));
        cluster.run("alarm list").out.contains("nospace")
    });
    scene.expect_health(Health::NotReady, |look| {
        require!(look.names_the_leader() && look.counts_healthy("3 of 3"));
        require!(look.colour_of_errors("refused") == Some(Yellow));
        require!(look.fires(&[alert::QuotaExhausted, "QuotaNearlyUsed", "NotReady"]));
        // etcd's metrics do not tell this refusal from that of a busy member.
        require!(kind.is_etcd() || look.fires(&["RequestErrors"]));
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
    cluster.ok("del big/ --prefix --yes");
    cluster.ok("compact");
    // etcd compacts in the background, and an earlier defragmentation frees nothing.
    wait_until("no space is freed", || {
        cluster.run("defrag");
        scene.show("storage").tile("Quota used").number.is_some_and(|share| share < 0.5)
    });
    expect_storage(&mut scene, &[Green]);
    scene.expect_health(Health::NotReady, |look| {
        require!(look.fires(&[alert::QuotaExhausted]) && !look.fires(&["QuotaNearlyUsed"]));
        Ok(())
    });
    cluster.ok("alarm disarm");
    scene.repair(cluster);
}

/// The supervisor's last word was "ready", and no one restarts the node that dies after it.
fn a_dead_supervisor(kind: Kind) {
    let cluster = &mut start_cluster(kind, 3);
    let mut scene = Scene::attach(cluster);
    let status = scene.kill_supervisor();
    scene.expect_health(Health::Ready, |look| {
        require!(look.counts_healthy("3 of 3"));
        require!(look.fires_only(&["SupervisorDown"]));
        Ok(())
    });
    kill_process(&status["nodes"][0]["pid"]);
    scene.expect_health(Health::Degraded, |look| {
        require!(look.counts_healthy("2 of 3") && look.calls("node 1", "no answer"));
        require!(look.fires(&["SupervisorDown", "MemberDown"]));
        Ok(())
    });
    scene.repair(cluster);
}
