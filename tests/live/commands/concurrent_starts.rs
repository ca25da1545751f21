//! Clusters that start at the same time get different ports.

use crate::support::node_limit;
use crate::support::{Home, decode_output};

/// Starts `$2` clusters at once, three times: twice new ones, and then the stopped ones again. With
/// so few ports, the system would soon give one to two clusters.
const SCRIPT: &str = r#"
echo 40000 40399 >/proc/sys/net/ipv4/ip_local_port_range
kvctl=$1 count=$2
shift 2
each() {
    pids=
    for n in $(seq "$count"); do "$kvctl" --name "c$n" "$@" >/dev/null & pids="$pids $!"; done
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

fn start_at_once(count: u32, options: &str) {
    let home = Home::new();
    let line = format!("{count} {options}");
    let output = in_namespace(&home, SCRIPT, &line.split(' ').collect::<Vec<_>>()).output();
    let ended = decode_output(output.unwrap());
    assert_eq!(ended.code, 0, "{}{}", ended.out, ended.err);
}

#[test]
#[ignore = "needs namespaces"]
fn of_kvraft() {
    node_limit::reserve(18);
    start_at_once(6, "-n 3 --transport tcp");
}

#[test]
#[ignore = "needs namespaces and etcd"]
fn of_etcd() {
    node_limit::reserve(6);
    let etcd = std::env::var("ETCD").unwrap_or("etcd".into());
    start_at_once(6, &format!("-n 1 --engine etcd --binary {etcd}"));
}
