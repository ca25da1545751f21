//! etcdctl's performance check. It always takes a minute, so it runs against one node, beside other
//! tests. Its timings therefore mean nothing here.

use crate::support::programs::etcdctl;
use crate::support::{decode_output, etcd_client};

#[test]
#[ignore = "needs etcdctl"]
fn the_performance_check_writes_without_errors_and_deletes_its_keys() {
    let (cluster, addresses) = etcd_client::cluster(1);
    let output = etcdctl(&addresses[0]).args(["check", "perf", "--load=s"]).output().unwrap();
    let report = decode_output(output).out;
    assert!(report.contains(": Throughput ") && !report.contains("too many errors"), "{report}");
    assert_eq!(cluster.ok("scan"), "");
    assert!(cluster.json("put key value")["revision"].as_u64().unwrap() > 100);
}
