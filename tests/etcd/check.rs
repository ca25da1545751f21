//! etcdctl's performance check, against both clusters. It takes a minute but little CPU time. Tests
//! start in alphabetical order, so this one is among the first and runs beside the others. Its
//! measurements are therefore meaningless; the test only requires that it reaches a verdict.

use crate::etcdctl::both;

#[test]
fn performance_is_checked() {
    let (_etcd, _home, both) = both(1);
    let ends = both.outputs_of_each(&["check", "perf", "--load=s"]);
    assert!(ends.iter().all(|end| end.contains(": Throughput ")), "{ends:?}");
}
