//! A cluster's certificates, and commands that use them.

use std::fs;
use std::path::{Path, PathBuf};

use crate::support::{Caller, TestCluster, decode_output, wait_for};

pub fn tls_file(cluster: &TestCluster, name: &str) -> PathBuf {
    cluster.path().join("default/tls").join(name)
}

/// Returns a caller for which `root/tls.crt` names a certificate.
pub fn in_tls_directory(cluster: &TestCluster) -> Caller {
    cluster.in_directory(tls_file(cluster, ""))
}

/// Returns the options with which kvctl, etcdctl and curl connect as `holder`.
pub fn as_holder(holder: &str) -> String {
    format!("--cacert root/ca.crt --cert {holder}/tls.crt --key {holder}/tls.key")
}

/// Runs a command that cannot connect. On a busy machine it may time out before it learns the
/// `reason`, and is then repeated.
#[track_caller]
pub fn assert_refused(cluster: &TestCluster, line: &str, reason: &str) {
    wait_for(|| {
        let ended = in_tls_directory(cluster).run(line);
        assert_eq!(ended.code, 3, "{line}: {ended:?}");
        if ended.err.contains(reason) { Ok(()) } else { Err(ended.err) }
    });
}

/// Runs etcdctl, curl or openssl. Returns its exit code and both outputs.
pub fn run_tool(cluster: &TestCluster, name: &str, line: &str) -> (i32, String) {
    let ended = decode_output(in_tls_directory(cluster).tool(name, line).output().expect(name));
    (ended.code, ended.out + &ended.err)
}

#[track_caller]
pub fn openssl(cluster: &TestCluster, line: &str) {
    let (code, output) = run_tool(cluster, "openssl", line);
    assert_eq!(code, 0, "{line}: {output}");
}

pub fn serial_of(path: &Path) -> String {
    kvraft_net::tls::read_certificates(path).unwrap().swap_remove(0).1.serial
}

/// Returns the serial number that a port presents.
pub fn served_serial(cluster: &TestCluster, address: &str) -> String {
    let (_, shown) = run_tool(cluster, "openssl", &format!("s_client -connect {address}"));
    let file = cluster.path().join("served.pem");
    fs::write(&file, &shown[shown.find("-----BEGIN").expect(&shown)..]).unwrap();
    serial_of(&file)
}

/// Returns the IDs of all processes, which show whether a certificate has caused a restart.
pub fn pids(cluster: &TestCluster) -> Vec<u64> {
    let status = cluster.json("cluster status");
    let nodes = status["nodes"].as_array().unwrap().iter().map(|it| &it["pid"]);
    nodes.chain([&status["supervisor_pid"]]).map(|it| it.as_u64().unwrap()).collect()
}
