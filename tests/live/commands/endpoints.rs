//! `--endpoints` on a cluster of this machine. `tests/hosts` covers clusters on others.

use crate::support::TestCluster;

#[test]
fn each_spelling_of_an_endpoint_works_for_each_kind_of_command() {
    let cluster = TestCluster::local(3);
    let node = &cluster.json("cluster status")["nodes"][0];
    let (port, socket) = (node["grpc"].as_str().unwrap(), node["client"].as_str().unwrap());
    let by_name = port.replace("127.0.0.1", "localhost");
    for endpoint in [port, &by_name, &format!("http://{port}"), &format!("tcp:{port}")] {
        cluster.ok(&["put", "k", endpoint, "--endpoints", endpoint]);
        cluster.ok(&["--endpoints", endpoint, "lease", "grant", "60"]);
        let status = cluster.json(&["cluster", "wait", "--endpoints", endpoint]);
        assert_eq!(status["nodes"].as_array().unwrap().len(), 3);
    }
    assert_eq!(cluster.json(&["cluster", "wait", "--endpoints", socket])["health"], "ready");
    assert!(cluster.fails(2, &["lease", "list", "--endpoints", socket]).contains("HOST:PORT"));
    let with_tls = format!("https://{port}");
    assert!(cluster.fails(2, &["get", "k", "--endpoints", &with_tls]).contains("--cacert"));
}

#[test]
fn a_benchmark_counts_all_nodes_that_run() {
    let cluster = TestCluster::local(3);
    let status = cluster.json("cluster status");
    let ports = status["nodes"].as_array().unwrap().iter().map(|it| it["grpc"].as_str().unwrap());
    let all = ports.collect::<Vec<_>>().join(",");
    let report =
        cluster.json(&["bench", "--duration", "1s", "--clients", "1", "--endpoints", &all]);
    assert_eq!(report["cluster"]["running"], 3);
}
