//! Conditions on real machines: fixed and occupied ports, and long paths.

use std::net::TcpListener;

use crate::support::Home;

#[test]
#[ignore = "slow"]
fn ports_are_chosen_for_a_new_cluster_and_for_one_that_is_down() {
    let home = Home::new();
    // Find consecutive free ports.
    let first = (20_000..30_000).step_by(7).find(|first| {
        let listen = |port| TcpListener::bind(("127.0.0.1", port));
        (*first..first + 4).map(listen).collect::<Result<Vec<_>, _>>().is_ok()
    });
    let first: u16 = first.unwrap();
    let port = first.to_string();
    home.ok(&["cluster", "up", "-n", "3", "--client-port", &port]);
    let endpoints: String = (first..first + 3).map(|at| format!("127.0.0.1:{at}\n")).collect();
    assert_eq!(home.ok("env -o name"), endpoints);
    for command in ["up", "status"] {
        let stdout = home.ok(&["cluster", command]);
        assert!(stdout.contains(&format!("etcd clients {first}, {}", first + 1)), "{stdout}");
    }
    let next = (first + 1).to_string();
    let up = format!("cluster up --client-port {next}");
    home.fails(2, &up, "`kvctl cluster down --name default`");
    home.ok("cluster down");
    home.ok(&up);
    assert!(home.ok("env -o name").starts_with(&format!("127.0.0.1:{next}\n")));
    // Another process takes the port while the node is down.
    home.ok("node stop 1");
    let _listener = TcpListener::bind(("127.0.0.1", first + 1)).unwrap();
    home.fails(1, "node start 1", &next);
    home.ok("cluster down");
    let reason = format!("port {next} was chosen for etcd's API of node 1");
    let stderr = home.fails(1, "cluster up", &reason);
    assert!(stderr.contains(&format!("process {}", std::process::id())), "{stderr}");
    // That process is not a leftover of the cluster.
    assert_eq!(home.json("cluster down --purge")["purged"], true);
}

/// The path is also too long for a socket address.
#[test]
fn a_home_may_have_a_long_name_with_accents() {
    let long = format!("{}e\u{301}", "a directory ".repeat(15));
    let directory = tempfile::Builder::new().prefix(&long).tempdir().unwrap();
    let home = Home::within(directory);
    home.ok("cluster up -n 3");
    home.ok("put k v");
    home.ok("node restart 2");
    assert_eq!(home.ok("get k"), "v\n");
    home.ok("cluster down");
}
