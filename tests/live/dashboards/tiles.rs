//! Cases in which a tile could easily mislead: no requests, no answers, and other kinds of quorum.

use kvraft_health::Trouble;
use strum::VariantArray;

use super::grafana::Colour::{Grey, Red};
use super::grafana::{DASHBOARDS, panel_of};
use super::scene::{Health, Scene, inject, kill, require, start_cluster};
use crate::support::prometheus::Prometheus;
use crate::support::{Kind, wait_until};

#[test]
#[ignore = "needs Prometheus and Grafana's library"]
fn an_idle_cluster_is_ready_and_shows_nothing_red() {
    let cluster = &mut start_cluster(Kind::Local, 3);
    let mut scene = Scene::attach(cluster);
    scene.stop_clients();
    scene.expect(|look| {
        require!(look.overview.tile("Health").text == "ready" && look.alerts.is_empty());
        require!(look.overview.tile("Requests").number == Some(0.0));
        require!(look.shows("p99 commit", "no commits", Grey));
        require!(look.shows("Errors", "no requests", Grey));
        Ok(())
    });
    scene.expect_nothing_red();
}

/// Prometheus ends a series when a scrape fails, but only if it has scraped that series since its
/// own start. Otherwise a query finds the last value for another five minutes.
#[test]
#[ignore = "needs Prometheus and Grafana's library"]
fn nodes_that_died_while_prometheus_was_down_show_no_values() {
    let cluster = &mut start_cluster(Kind::Standalone, 3);
    let mut scene = Scene::attach(cluster);
    scene.prometheus.process.take().unwrap().interrupt();
    for node in scene.nodes_except(0) {
        kill(cluster, node);
    }
    scene.prometheus = Prometheus::attach(cluster);
    scene.expect(|look| {
        require!(look.shows("Health", "unreachable", Red));
        require!(look.counts_healthy("0 of 3"));
        for title in ["Leader", "Requests"] {
            require!(look.shows(title, "no data", Grey));
        }
        require!(look.fires(&["MemberDown", "NoLeader", "QuorumLost"]));
        Ok(())
    });
    let old_values = scene.prometheus.query("kvraft_term");
    assert!(!old_values.as_array().unwrap().is_empty(), "the test needs an old value");

    // Only these panels tell of a node that does not answer.
    let of_scrapes =
        ["Health", "Healthy nodes", "Nodes", "Alerts", "Leader and roles", "Node states"];
    // These count events, and so compare with an earlier value.
    let of_the_past = ["gRPC calls by method and code", "Elections"];
    for dashboard in DASHBOARDS {
        let screen = scene.show(dashboard);
        for panel in screen.0.iter().filter(|it| !of_scrapes.contains(&it.title.as_str())) {
            let mut values = panel.values.iter().filter(|it| it.text != "no supervisor");
            let has_number = values.any(|it| it.number.is_some());
            assert!(
                !has_number || of_the_past.contains(&panel.title.as_str()),
                "{}{screen}",
                panel.title
            );
        }
    }
    scene.repair(cluster);
}

/// Of seven nodes, four are a majority but no Byzantine quorum.
#[test]
#[ignore = "needs Prometheus and Grafana's library"]
fn a_byzantine_cluster_needs_more_than_two_thirds() {
    let cluster = &mut start_cluster(Kind::Byzantine, 7);
    let mut scene = Scene::attach(cluster);
    kill(cluster, 1);
    scene.expect_health(Health::Degraded, |_| Ok(()));
    kill(cluster, 2);
    kill(cluster, 3);
    scene.expect_health(Health::NotReady, |look| {
        require!(look.fires(&["QuorumLost", "NoLeader"]));
        Ok(())
    });
    scene.repair(cluster);
}

#[test]
#[ignore = "needs Prometheus and Grafana's library"]
fn a_convicted_liar_stays_in_view_after_its_fault() {
    let cluster = &mut start_cluster(Kind::Byzantine, 4);
    let mut scene = Scene::attach(cluster);
    cluster.convict(3);
    cluster.ok("chaos heal");
    scene.expect_health(Health::Ready, |look| {
        require!(look.calls("node 3", "has lied") && look.fires(&["LiarConvicted"]));
        require!(look.diagnoses("now: node 3 has lied; "));
        require!(look.diagnoses("next: check the evidence: kvctl help runbook liar"));
        require!(look.overview.0.iter().all(|panel| !panel.title.starts_with("Leader")));
        Ok(())
    });
}

/// The query numbers the states, and shows any other as `unknown`.
#[test]
fn the_overview_knows_each_state_of_a_node() {
    let tile = panel_of("overview", "stat", "Nodes");
    for trouble in Trouble::VARIANTS {
        let label = format!("\"{}\"", Trouble::label(Some(*trouble)));
        assert!(tile["targets"][0]["expr"].as_str().unwrap().contains(&label), "{label}");
    }
}

/// The leader names a follower by its ID, and Prometheus by its host.
#[test]
#[ignore = "needs Prometheus and Grafana's library"]
fn a_lagging_host_fires_an_alert() {
    let cluster = &mut start_cluster(Kind::Standalone, 3);
    let mut scene = Scene::attach(cluster);
    inject(cluster, "isolate follower");
    scene.expect_health(Health::Degraded, |look| {
        require!(look.fires(&["LaggingFollower"]));
        Ok(())
    });
    scene.repair(cluster);
}

#[test]
#[ignore = "needs Prometheus and Grafana's library"]
fn slow_links_raise_the_election_timeout_and_then_stop_the_clients() {
    let cluster = &mut start_cluster(Kind::Local, 3);
    let mut scene = Scene::attach(cluster);
    inject(cluster, "delay 400ms");
    wait_until("the panels do not show the delay", || {
        let raft = scene.show("raft");
        let seconds = |title, name| raft.current(title, name).and_then(|it| it.number);
        let configured = seconds("Election timeout", "node 1 configured");
        configured == Some(1.0)
            && seconds("Election timeout", "node 1 current") > configured
            && seconds("Latencies behind the timeout", "node 1 round trip") > Some(0.4)
    });
    // With a round trip of under five seconds, a write on the leader would still succeed at times.
    inject(cluster, "delay 3s");
    scene.expect_health(Health::NotReady, |_| Ok(()));
    scene.repair(cluster);
}
