//! The ports that a sidecar serves in etcd's place.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use crate::support::programs::etcd;
use crate::support::{Home, Kind, TestCluster, wait_until};

const DESCRIPTORS: usize = 300;

/// Number of connections that a port forwards with that many descriptors.
const LIMIT: usize = 50;

#[test]
#[ignore = "needs etcd"]
fn a_crowd_of_clients_waits_and_leaves_the_sidecar_its_descriptors() {
    let home = Home::new();
    let options = format!("-n 1 --timeout 100s --engine etcd --binary '{}'", etcd());
    let started = home.shell(&format!("ulimit -n {DESCRIPTORS}; kvctl cluster up {options}"));
    assert_eq!(started.code, 0, "{}", started.err);
    let pid = home.status()["nodes"][0]["pid"].clone();
    // The sidecar is etcd's only child.
    let sidecar = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap();
    let open = || fs::read_dir(format!("/proc/{}/fd", sidecar.trim())).unwrap().count();
    let address = home.ok("env -o name");
    let before = open();
    let connect = |_| TcpStream::connect(address.trim()).unwrap();
    let crowd = Vec::from_iter((0..DESCRIPTORS / 2).map(connect));
    wait_until("the port is not busy", || open() > before + LIMIT);
    assert_eq!(home.run("get a --timeout 1s").code, 3);
    assert!(open() < before + 3 * LIMIT, "{before} descriptors became {}", open());
    drop(crowd);
    home.eventually_ok("put a 1");
    assert_eq!(home.status()["nodes"][0]["pid"], pid);
}

#[test]
#[ignore = "needs etcd"]
fn every_renewal_of_a_chunked_request_is_answered() {
    const RENEWALS: usize = 10;
    let cluster = TestCluster::start(Kind::Etcd, 1);
    cluster.ok("lease grant 1h --id 7");
    // The relay sends each renewal in a chunk of its own.
    let address = cluster.ok("env --client app -o name");
    let head = "POST /v3/lease/keepalive HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked";
    let chunks = "9\r\n{\"ID\":7}\n\r\n".repeat(RENEWALS);
    let request = format!("{head}\r\n\r\n{chunks}0\r\n\r\n");
    // A loss would depend on a race inside etcd.
    for _ in 0..50 {
        let mut connection = TcpStream::connect(address.trim()).unwrap();
        connection.write_all(request.as_bytes()).unwrap();
        let lines = BufReader::new(connection).lines().map(Result::unwrap);
        let response = lines.take_while(|line| line != "0");
        assert_eq!(response.filter(|line| line.contains("TTL")).count(), RENEWALS);
    }
}
