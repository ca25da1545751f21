//! Starts and requests that a node must refuse, each with a reason.

use std::process::Command;
use std::time::Duration;

use bytes::Bytes;
use kvraft::replica::{RefusalReason, Request, Response};
use kvraft_node::StartRecord;

use crate::node::cluster::{Cluster, KVNODE, local};

/// Asserts an exit code, and that standard error contains `words`.
fn assert_refused(output: &std::process::Output, code: i32, words: &str) {
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{error}");
    assert!(error.contains(words), "{error}");
    assert!(error.starts_with("error: "), "{error}");
}

#[test]
fn a_node_that_was_never_initialised_does_not_start() {
    let cluster = Cluster::configured(1);
    assert_refused(&cluster.run(1), 78, "there is no log here");
}

#[test]
fn a_node_whose_log_is_gone_does_not_start_under_its_old_id() {
    let mut cluster = Cluster::started(1);
    local(cluster.leader(&[1]));
    cluster.signal(1, nix::sys::signal::Signal::SIGTERM);
    assert_eq!(cluster.wait_for_exit(1), Some(0));
    std::fs::remove_dir_all(cluster.directory(1).join("log")).unwrap();
    assert_refused(&cluster.run(1), 78, "new id");
}

#[test]
fn a_node_that_has_run_gets_no_second_log() {
    let mut cluster = Cluster::initialised(1);
    let file = cluster.directory(1).join("node.toml");
    let settings = std::fs::read_to_string(&file).unwrap();
    let empty_the_disk = |cluster: &Cluster, settings: &str| {
        std::fs::remove_dir_all(cluster.directory(1)).unwrap();
        std::fs::create_dir(cluster.directory(1)).unwrap();
        std::fs::write(&file, settings).unwrap();
    };
    empty_the_disk(&cluster, &settings);
    assert_refused(&cluster.run(1), 78, "there is no log here");
    assert!(cluster.init(1).status.success(), "a node that never ran has forgotten nothing");

    cluster.start(1);
    local(cluster.leader(&[1]));
    cluster.signal(1, nix::sys::signal::Signal::SIGKILL);
    cluster.wait_for_exit(1);
    assert_refused(&cluster.init(1), 78, "already a log");
    empty_the_disk(&cluster, &settings);
    assert_refused(&cluster.init(1), 78, "node 1 of cluster 77 has run in");
    let join = Command::new(KVNODE).args(["init", "--join", "--config"]).arg(&file).output();
    assert_refused(&join.unwrap(), 78, "could vote twice");
    assert_refused(&cluster.run(1), 78, "there is no log here");

    empty_the_disk(&cluster, &settings.replace("cluster = 77", "cluster = 78"));
    assert!(cluster.init(1).status.success(), "another cluster may use the directory");
}

#[test]
fn a_node_remembers_its_start_beside_a_configuration_on_another_volume() {
    let (cluster, etc) = (Cluster::initialised(1), tempfile::tempdir().unwrap());
    let (config, file) = (cluster.config(1), etc.path().join("node.toml"));
    StartRecord::of(&config, &file).save().unwrap();
    std::fs::remove_dir_all(cluster.root.path()).unwrap();
    let refusal = StartRecord::of(&config, &file).check_first_log().unwrap_err().to_string();
    let (_, record) = refusal.rsplit_once("delete ").unwrap();
    std::fs::remove_file(record).unwrap();
    StartRecord::of(&config, &file).check_first_log().unwrap();
}

#[test]
fn a_node_is_initialised_once() {
    let cluster = Cluster::initialised(1);
    assert_refused(&cluster.init(1), 78, "already a log");
}

#[test]
fn a_non_member_is_not_initialised() {
    let cluster = Cluster::configured(2);
    let members = "[[member]]\nid = 2\naddress = \"unix:/tmp/x\"\n";
    std::fs::write(cluster.root.path().join("members.toml"), members).unwrap();
    assert_refused(&cluster.init(1), 78, "node 1 is not one of the members");
}

#[test]
fn two_processes_cannot_use_the_same_directory() {
    let mut cluster = Cluster::initialised(1);
    cluster.start(1);
    local(cluster.leader(&[1]));
    assert_refused(&cluster.run(1), 1, "is in use by process");
}

#[test]
fn a_misspelt_key_is_named_with_its_line() {
    let cluster = Cluster::initialised(1);
    let path = cluster.directory(1).join("node.toml");
    let text = std::fs::read_to_string(&path).unwrap().replace("segment_bytes", "segment_byte");
    std::fs::write(&path, text).unwrap();
    let output = cluster.run(1);
    assert_refused(&output, 78, "node.toml:9");
    assert_refused(&output, 78, "did you mean `segment_bytes`?");
}

#[test]
fn wrong_usage_is_exit_code_two() {
    let output =
        std::process::Command::new(crate::node::cluster::KVNODE).arg("walk").output().unwrap();
    assert_eq!(output.status.code(), Some(2));
}

#[test]
fn invalid_requests_are_refused_and_the_node_keeps_serving() {
    let cluster = Cluster::started(1);
    local(async {
        cluster.leader(&[1]).await;
        let client = cluster.client(1).await;
        let large = kvraft::rpc::client_messages::MAX_REQUEST_BYTES + 1;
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
    let mut cluster = Cluster::initialised(3);
    cluster.start(1);
    local(async {
        let client = cluster.client(1).await;
        let request = crate::node::cluster::put("k", "v");
        let response = client.execute(&request, Duration::from_millis(300)).await.unwrap();
        let refused =
            matches!(response, Response::Refused { why: RefusalReason::NoLeader { .. }, .. })
                || matches!(response, Response::Refused { why: RefusalReason::TimedOut, .. });
        assert!(refused, "{response:?}");
    });
}
