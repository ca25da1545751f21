//! Clusters that start at the same time get different ports.

use crate::support::{Home, decode_output, node_limit, programs};

/// Starts six clusters at once, three times: twice new ones, and then the stopped ones again. With
/// so few ports, the system would soon give one to two clusters.
const SCRIPT: &str = r#"
echo 40000 40399 >/proc/sys/net/ipv4/ip_local_port_range
each() {
    pids=
    for n in $(seq 6); do kvctl --name "c$n" "$@" >/dev/null & pids="$pids $!"; done
    for pid in $pids; do wait "$pid"; done
}
each cluster up --timeout 120s "$@"
each cluster down --purge
each cluster up --timeout 120s "$@"
each cluster down
each cluster up --timeout 120s
each put key value --timeout 60s
! grep -r "already in use" "$KVRAFT_HOME"/*/events.jsonl
"#;

fn start_at_once(options: &str) {
    let home = Home::new();
    let output = home.in_namespace(SCRIPT).args(options.split(' ')).output();
    let ended = decode_output(output.unwrap());
    assert_eq!(ended.code, 0, "{}{}", ended.out, ended.err);
}

#[test]
#[ignore = "needs namespaces"]
fn of_kvraft() {
    node_limit::reserve(18);
    start_at_once("-n 3 --transport tcp");
}

#[test]
#[ignore = "needs namespaces and etcd"]
fn of_etcd() {
    node_limit::reserve(6);
    let etcd = programs::etcd();
    start_at_once(&format!("-n 1 --engine etcd --binary {etcd}"));
}
