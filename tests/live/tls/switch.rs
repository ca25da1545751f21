//! TLS is turned on and off while the cluster serves.

use std::fs;

use crate::support::wait::wait_until;
use crate::tls::tls_cluster::{PUT, TlsCluster};

fn serves_plain_text(it: &TlsCluster) -> bool {
    let grpc = it.address(1, "grpc");
    it.curl(&format!("http://{grpc}/v3/kv/put -d {PUT}")).contains("revision")
}

#[test]
#[ignore = "needs Prometheus"]
fn writes_continue_while_tls_is_turned_on_and_off() {
    let it = TlsCluster::with("-n 3 --transport tcp");
    it.ok("ops up --no-grafana");
    it.fails("cluster up --tls", "kvctl cluster tls require");
    for (mode, is_plain_served) in [("prefer", true), ("require", false), ("off", true)] {
        let mut switch = it.spawn(it.kvctl(&format!("cluster tls {mode}")));
        while switch.child.try_wait().unwrap().is_none() {
            it.ok("put a 1 --timeout 20s");
        }
        assert!(switch.child.wait().unwrap().success(), "{}", switch.output());
        assert_eq!(it.json("cluster status")["tls"], mode);
        assert_eq!(serves_plain_text(&it), is_plain_served, "{mode}");
        let ops = it.json("ops status");
        let prometheus = ops["side_cars"][0]["address"].as_str().unwrap();
        let scheme = if mode == "off" { "http" } else { "https" };
        wait_until("Prometheus does not scrape every target", || {
            let targets = it.curl(&format!("http://{prometheus}/api/v1/targets"));
            let count = |text: &str| targets.matches(text).count();
            count("\"health\":\"up\"") == 4 && count(&format!("\"scrapeUrl\":\"{scheme}:")) == 4
        });
    }
}

#[test]
#[ignore = "needs curl"]
fn an_interrupted_switch_can_be_finished() {
    let it = TlsCluster::with("-n 3 --transport tcp");
    let switch = it.spawn(it.kvctl("cluster tls require"));
    wait_until("the switch does not begin", || it.json("cluster status")["tls"] != "off");
    drop(switch);
    let finished = it.run("cluster tls require");
    assert_eq!(finished.code, 0, "{}", finished.err);
    it.ok("put a 1");
    assert!(!serves_plain_text(&it));
}

#[test]
#[ignore = "needs curl"]
fn an_edit_that_skips_modes_does_not_cut_off_a_restarted_node() {
    let it = TlsCluster::with("-n 3 --transport tcp");
    let path = it.home.path().join("default/cluster.toml");
    let edited = fs::read_to_string(&path).unwrap().replace("mode = \"off\"", "mode = \"require\"");
    fs::write(path, edited).unwrap();
    it.ok("cluster restart");
    assert!(it.ok("cluster logs").contains("use `cluster tls require`"));
    assert!(serves_plain_text(&it));
}

#[test]
fn a_stopped_cluster_switches_at_once_and_starts_after_a_move() {
    let it = TlsCluster::with("-n 1");
    it.ok("put a 1");
    it.ok("cluster down");
    it.ok("cluster tls require");
    fs::rename(it.home.path().join("default"), it.home.path().join("moved")).unwrap();
    it.ok("--name moved cluster up");
    assert_eq!(it.ok("--name moved get a"), "1\n");
    it.ok("--name moved lease list");
    assert_eq!(it.json("--name moved cluster status")["tls"], "require");
}
