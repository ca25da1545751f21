//! TLS is turned on and off while the cluster serves.

use crate::support::http::HttpClient;
use crate::support::prometheus::Prometheus;
use crate::support::{Kind, TestCluster, wait_until};

fn start_without_tls() -> TestCluster {
    TestCluster::builder(Kind::Local, 3).options("--transport tcp").start()
}

fn serves_plain_text(cluster: &TestCluster) -> bool {
    let gateway = HttpClient::at(&cluster.address(1, "grpc"));
    let response = gateway.send("POST", "/v3/kv/put", r#"{"key":"aw==","value":"dg=="}"#);
    response.is_ok_and(|it| it.body.contains("revision"))
}

#[test]
#[ignore = "needs Prometheus"]
fn writes_continue_while_tls_is_turned_on_and_off() {
    let cluster = start_without_tls();
    cluster.ok("ops up --no-grafana");
    cluster.fails(2, "cluster up --tls", "kvctl cluster tls require");
    for (mode, is_plain_served) in [("prefer", true), ("require", false), ("off", true)] {
        let mut switch = cluster.spawn(&format!("cluster tls {mode}"));
        while !switch.has_exited() {
            cluster.ok("put a 1 --timeout 20s");
        }
        let ended = switch.wait_for_exit();
        assert_eq!(ended.code, 0, "{ended:?}");
        assert_eq!(cluster.json("cluster status")["tls"], mode);
        assert_eq!(serves_plain_text(&cluster), is_plain_served, "{mode}");
        let prometheus = Prometheus::of_cluster(&cluster);
        let scheme = if mode == "off" { "http" } else { "https" };
        wait_until("Prometheus does not scrape every target", || {
            let targets = prometheus.get("/api/v1/targets").to_string();
            let count = |text: &str| targets.matches(text).count();
            count("\"health\":\"up\"") == 4 && count(&format!("\"scrapeUrl\":\"{scheme}:")) == 4
        });
    }
}

#[test]
#[ignore = "slow"]
fn an_interrupted_switch_can_be_finished() {
    let cluster = start_without_tls();
    let switch = cluster.spawn("cluster tls require");
    wait_until("the switch does not begin", || cluster.json("cluster status")["tls"] != "off");
    drop(switch);
    cluster.ok("cluster tls require");
    cluster.ok("put a 1");
    assert!(!serves_plain_text(&cluster));
}

#[test]
#[ignore = "slow"]
fn an_edit_that_skips_modes_does_not_cut_off_a_restarted_node() {
    let cluster = start_without_tls();
    cluster.edit_settings("tls.mode = 'require'");
    cluster.ok("cluster restart");
    assert!(cluster.ok("cluster logs").contains("use `cluster tls require`"));
    assert!(serves_plain_text(&cluster));
}
