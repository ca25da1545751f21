//! Alerts about pending requests and too many connections.

use std::os::unix::net::UnixStream;

use crate::kvctl_home::{Home, decode_output};
use crate::monitored_cluster::MonitoredCluster;

#[test]
fn pending_requests_fire_an_alert() {
    let it = MonitoredCluster::of(3);
    // Slow disks make requests queue at a stable leader. Without a leader, clients would be refused
    // at once, and their retries would overload the machine.
    let load = it.load_with_timeout(4000, "10s");
    it.wait_for_writes();
    it.ok("chaos disk slow all 1s");
    it.wait_for_alerts(&["ManyRequestsPending"]);
    drop(load);
    it.ok("chaos heal");
    it.wait_until_clear();
}

#[test]
fn running_out_of_file_descriptors_fires_an_alert() {
    let home = Home::new();
    let up = home.command(&["cluster", "up", "-n", "1"]);
    let mut limited = std::process::Command::new("sh");
    limited.args(["-c", "ulimit -n 64; exec \"$@\"", "sh"]).arg(up.get_program());
    limited.args(up.get_args()).env("KVRAFT_HOME", home.path());
    let began = decode_output(limited.output().unwrap());
    assert_eq!(began.code, 0, "{}", began.err);
    let it = MonitoredCluster::cluster(home, 1);
    let socket = it.home.path().join("default/nodes/1/client.sock");
    let crowd: Vec<_> = (0..32).map(|_| UnixStream::connect(&socket).unwrap()).collect();
    it.wait_for_alerts(&["FileDescriptors"]);
    drop(crowd);
    it.wait_until_clear();
}
