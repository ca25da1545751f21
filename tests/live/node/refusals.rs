//! Starts and requests that a node must refuse, each with a reason.

use std::time::Duration;

use bytes::Bytes;
use kvraft_kv::protocol::{RefusalReason, Request, Response};
use kvraft_node::StartRecord;

use super::support::{client_of, config, initialise, put, start, with_deadline};
use crate::support::{Home, TestCluster};

#[test]
fn a_node_remembers_its_start_beside_a_configuration_on_another_volume() {
    let home = Home::new();
    initialise(&home, 1);
    let etc = crate::support::plain_directory();
    let config = config(&home, 1);
    let file = etc.path().join("node.toml");
    StartRecord::of(&config, &file).save().unwrap();
    std::fs::remove_dir_all(home.path()).unwrap();
    let refusal = StartRecord::of(&config, &file).check_first_log().unwrap_err().to_string();
    let (_, record) = refusal.rsplit_once("delete ").unwrap();
    std::fs::remove_file(record).unwrap();
    StartRecord::of(&config, &file).check_first_log().unwrap();
}

#[test]
fn invalid_requests_are_refused_and_the_node_keeps_serving() {
    let cluster = TestCluster::local(1);
    with_deadline(async {
        let client = client_of(&cluster, 1).await;
        let large = kvraft_rpc::client_messages::MAX_REQUEST_BYTES + 1;
        for command in [Bytes::new(), Bytes::from(vec![0xff; 100]), Bytes::from(vec![0; large])] {
            let request = Request::Write { command };
            let response = client.execute(&request, Duration::from_secs(5)).await.unwrap();
            let invalid = matches!(response, Response::Refused { why: RefusalReason::Invalid, .. });
            assert!(invalid, "{response:?}");
        }
        client.put_with_retries("k", "v").await;
    });
}

#[test]
fn without_a_majority_a_write_is_not_acknowledged() {
    let home = Home::new();
    initialise(&home, 3);
    let _node = start(&home, 1);
    with_deadline(async {
        let client = client_of(&home, 1).await;
        let request = put("k", "v");
        let response = client.execute(&request, Duration::from_millis(300)).await.unwrap();
        let refused =
            matches!(response, Response::Refused { why: RefusalReason::NoLeader { .. }, .. })
                || matches!(response, Response::Refused { why: RefusalReason::TimedOut, .. });
        assert!(refused, "{response:?}");
    });
}
