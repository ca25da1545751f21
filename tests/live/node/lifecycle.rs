//! Lifecycle of nodes: elections, replication, relaying, crashes, restarts and shutdown.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kvraft_kv::protocol::Response;
use nix::sys::signal::Signal;

use super::support::{
    agreed_leader, client_of, config, converged, file, log, put, socket, start, start_unsupervised,
    status_of, with_deadline,
};
use crate::support::http::HttpClient;
use crate::support::{Home, TestCluster, wait_until};

const ALL: [u64; 3] = [1, 2, 3];

#[test]
fn every_node_serves_and_all_states_match() {
    let cluster = TestCluster::local(3);
    with_deadline(async {
        agreed_leader(&cluster, &ALL).await;
        for id in ALL {
            let client = client_of(&cluster, id).await;
            let hello = client.hello().await;
            assert_eq!((hello.cluster, hello.node.0), (config(&cluster, id).cluster, id));
            client.put_with_retries(&format!("from-{id}"), &id.to_string()).await;
        }
        for id in ALL {
            let client = client_of(&cluster, id).await;
            for from in ALL {
                assert_eq!(client.get(&format!("from-{from}")).await, Some(from.to_string()));
            }
        }
        let status = converged(&cluster, &ALL).await;
        assert_eq!((status.keys, status.revision.0), (3, 4));
        assert_eq!(status.voters.len(), 3);
    });
}

#[test]
fn metrics_health_and_readiness_are_served() {
    let cluster = TestCluster::local(3);
    with_deadline(async {
        let leader = agreed_leader(&cluster, &ALL).await;
        client_of(&cluster, leader).await.put_with_retries("k", "v").await;
        let http = HttpClient::at(&config(&cluster, leader).http.to_string());
        assert_eq!(http.get("/health").status, 200);
        wait_until("the leader is not ready", || http.get("/ready").status == 200);
        let metrics = http.get("/metrics").body;
        let expected = [
            "kvraft_role{role=\"leader\"} 1",
            "kvraft_role{role=\"candidate\"} 0",
            "kvraft_client_requests_total{kind=\"write\",outcome=\"ok\"} 1",
            "kvraft_client_requests_total{kind=\"read\",outcome=\"busy\"} 0",
            "kvraft_connections{socket=\"client\"}",
            "process_resident_memory_bytes",
        ];
        for line in expected {
            assert!(metrics.contains(line), "no {line} in:\n{metrics}");
        }
        // These metrics also count the nodes' own proposals.
        for name in [
            "kvraft_proposals_total{outcome=\"accepted\"} ",
            "kvraft_commit_duration_seconds_count ",
        ] {
            let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.parse().ok());
            assert!(value >= Some(1), "no {name} in:\n{metrics}");
        }
        for peer in ALL.into_iter().filter(|id| *id != leader) {
            let connected = format!("kvraft_peer_connected{{peer=\"{peer}\"}} 1");
            assert!(metrics.contains(&connected), "no {connected} in:\n{metrics}");
        }
    });
}

#[test]
fn a_killed_leader_is_replaced_and_catches_up_when_it_returns() {
    let home = Home::new();
    let mut nodes = start_unsupervised(&home, 3);
    with_deadline(async {
        let old = agreed_leader(&home, &ALL).await;
        client_of(&home, old).await.put_with_retries("before", "1").await;
        nodes[&old].signal(Signal::SIGKILL);
        assert_eq!(nodes.remove(&old).unwrap().wait_for_exit().code, -1);
        let rest: Vec<u64> = ALL.into_iter().filter(|id| *id != old).collect();
        agreed_leader(&home, &rest).await;
        let client = client_of(&home, rest[0]).await;
        client.put_with_retries("after", "2").await;
        assert_eq!(client.get("before").await.as_deref(), Some("1"));
        nodes.insert(old, start(&home, old));
        let status = converged(&home, &ALL).await;
        assert_eq!(status.keys, 2);
    });
}

#[test]
fn killing_all_nodes_during_writes_loses_no_acknowledged_write() {
    let home = Home::new();
    let mut nodes = start_unsupervised(&home, 3);
    with_deadline(async {
        let leader = agreed_leader(&home, &ALL).await;
        let client = client_of(&home, leader).await;
        client.put_with_retries("warm", "up").await;
        let keys: Vec<String> = (0..3000).map(|n| n.to_string()).collect();
        let mut writes: FuturesUnordered<_> = keys
            .iter()
            .map(async |key| {
                let response = client.execute(&put(key, key), Duration::from_secs(5)).await;
                matches!(response, Ok(Response::Written(_))).then_some(key)
            })
            .collect();
        let mut acknowledged: Vec<&String> = Vec::new();
        while let Some(answer) = writes.next().await {
            acknowledged.extend(answer);
            if acknowledged.len() == 300 {
                ALL.into_iter().for_each(|id| nodes[&id].signal(Signal::SIGKILL));
            }
        }
        assert!((300..3000).contains(&acknowledged.len()), "{}", acknowledged.len());
        for id in ALL {
            nodes.remove(&id);
            nodes.insert(id, start(&home, id));
        }
        agreed_leader(&home, &ALL).await;
        let client = client_of(&home, 2).await;
        for key in acknowledged {
            assert_eq!(client.get(key).await.as_ref(), Some(key));
        }
    });
}

#[test]
fn a_paused_follower_is_brought_up_to_date() {
    let cluster = TestCluster::local(3);
    with_deadline(async {
        let leader = agreed_leader(&cluster, &ALL).await;
        let paused = ALL.into_iter().find(|id| *id != leader).unwrap();
        cluster.ok(&format!("node pause {paused}"));
        let client = client_of(&cluster, leader).await;
        let value = "v".repeat(10_000);
        for round in 0..20 {
            let keys: Vec<String> = (0..50).map(|n| n.to_string()).collect();
            let writes = keys.iter().map(|key| client.put_with_retries(key, &value));
            futures::future::join_all(writes).await;
            assert_eq!(
                status_of(&cluster, leader).await.leader.unwrap().0,
                leader,
                "round {round}"
            );
        }
        cluster.ok(&format!("node resume {paused}"));
        converged(&cluster, &ALL).await;
    });
}

#[test]
fn sigterm_answers_requests_in_flight_and_removes_the_sockets() {
    let home = Home::new();
    let mut nodes = start_unsupervised(&home, 3);
    with_deadline(async {
        let leader = agreed_leader(&home, &ALL).await;
        let client = client_of(&home, leader).await;
        client.put_with_retries("warm", "up").await;
        let request = put("k", "v");
        let writes: FuturesUnordered<_> =
            (0..200).map(|_| client.execute(&request, Duration::from_secs(5))).collect();
        let (first, rest) = writes.into_future().await;
        assert!(matches!(first, Some(Ok(Response::Written(_)))), "{first:?}");
        nodes[&leader].signal(Signal::SIGTERM);
        let responses: Vec<_> = rest.collect().await;
        assert_eq!(responses.len(), 199);
        for response in responses {
            let response = response.expect("it was answered before the connection ended");
            // A stopping leader first transfers its role, and may refuse requests in the meantime.
            let expected = matches!(
                response,
                Response::Written(_)
                    | Response::Refused {
                        why: kvraft_kv::protocol::RefusalReason::Stopping
                            | kvraft_kv::protocol::RefusalReason::NoLeader { .. },
                        ..
                    }
            );
            assert!(expected, "{response:?}");
        }
        assert_eq!(nodes.remove(&leader).unwrap().wait_for_exit().code, 0);
        for what in ["peer", "client", "control"] {
            let socket = file(&home, leader, &format!("{what}.sock"));
            assert!(!socket.exists(), "{} is left", socket.display());
        }
        let rest: Vec<u64> = ALL.into_iter().filter(|id| *id != leader).collect();
        agreed_leader(&home, &rest).await;
    });
}

#[test]
fn shutdown_over_the_control_socket_is_graceful() {
    let home = Home::new();
    let mut nodes = start_unsupervised(&home, 1);
    with_deadline(async {
        agreed_leader(&home, &[1]).await;
        let stream = kvraft_rpc::connect(&socket(&home, 1, "control")).await.unwrap();
        let (client, _connection) = kvraft_rpc::Connection::open::<
            kvraft_schema::control_capnp::node::Client,
        >(stream, kvraft_rpc::Limits::default());
        client.shutdown_request().send().promise.await.unwrap();
        assert_eq!(nodes.remove(&1).unwrap().wait_for_exit().code, 0);
        assert!(log(&home, 1).contains("stopping: requested by an operator"));
    });
}

#[test]
fn the_port_for_clients_offers_no_stop_no_faults_and_no_hold() {
    let home = Home::new();
    let _nodes = start_unsupervised(&home, 1);
    with_deadline(async {
        agreed_leader(&home, &[1]).await;
        let stream = kvraft_rpc::connect(&socket(&home, 1, "client")).await.unwrap();
        let (client, _connection) = kvraft_rpc::Connection::open::<
            kvraft_schema::client_capnp::client::Client,
        >(stream, kvraft_rpc::Limits::default());
        let admin = client.admin_request().send().pipeline.get_node();
        let errors = [
            admin.shutdown_request().send().promise.await.err(),
            admin.set_faults_request().send().promise.await.err(),
            admin.save_faults_request().send().promise.await.err(),
            admin.hold_request().send().promise.await.err(),
        ];
        for error in errors {
            assert_eq!(error.map(|error| error.kind), Some(capnp::ErrorKind::Unimplemented));
        }
        let error = admin.change_membership_request().send().promise.await.err().unwrap();
        assert!(error.extra.contains("only removes single members"), "{error}");
        admin.status_request().send().promise.await.unwrap();
    });
}
