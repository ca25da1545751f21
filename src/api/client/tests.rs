//! The client with nodes that follow a script.

mod connect;
mod deadline;
mod node;
mod slow_leader;
mod slow_link;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tempfile::TempDir;
use tokio::task::{JoinHandle, LocalSet};

use self::node::*;
use super::{CasResponse, Client, ClientError, EndpointState, Options};
use kvraft_config::Address;
use kvraft_kv::protocol::{Consistency, RefusalReason, Request, Response};
use kvraft_kv::{Answer, Command, Expected, OperationResult, Outcome, Refusal, SessionStamp};
use kvraft_rpc::client_messages::{Hello, ReceivedRequest, read_request, write_response};
use kvraft_rpc::{Limits, Server, ServerOptions, listen};
use kvraft_schema::client_capnp::client;
use kvraft_types::{ClusterId, LogIndex, NodeId, Revision, Term};

fn options() -> Options {
    Options {
        timeout: Duration::from_millis(1_500),
        attempt_timeout: Duration::from_millis(200),
        connect_timeout: Duration::from_millis(500),
        max_in_flight: 16,
    }
}

/// Runs `test` with two nodes, of which the first leads.
async fn with_two<F: Future<Output = ()>>(test: impl FnOnce(Node, Node, Client) -> F) {
    let directory = TempDir::new().unwrap();
    LocalSet::new()
        .run_until(async {
            let (one, two) = (Node::start(&directory, 1, 1), Node::start(&directory, 2, 1));
            let endpoints = [two.address.clone(), one.address.clone()];
            let client = Client::connect(&endpoints, options()).await.unwrap();
            test(one, two, client).await;
        })
        .await;
}

#[tokio::test]
async fn writes_and_reads_go_to_the_leader_and_stale_reads_anywhere() {
    with_two(|one, two, client| async move {
        client.put("k", "v").await.unwrap();
        client.get("k", Consistency::Linearizable).await.unwrap();
        assert_eq!((one.requests(), two.requests()), (2, 0));
        let mut asked = Vec::new();
        for _ in 0..20 {
            asked.push(client.get("k", Consistency::Stale).await.unwrap().node);
        }
        assert!(asked.contains(&Some(NodeId(1))) && asked.contains(&Some(NodeId(2))));
    })
    .await;
}

#[tokio::test]
async fn a_refusal_names_the_new_leader_and_the_next_try_goes_there() {
    with_two(|one, two, client| async move {
        one.then(refused(RefusalReason::NoLeader { leader: Some(NodeId(2)) }));
        client.put("k", "v").await.unwrap();
        client.put("k", "v").await.unwrap();
        assert_eq!((one.requests(), two.requests()), (1, 2));
        assert_eq!(client.leader(), Some(NodeId(2)));
    })
    .await;
}

#[tokio::test]
async fn a_busy_node_is_retried_after_the_suggested_delay() {
    with_two(|one, _two, client| async move {
        one.then(refused(RefusalReason::Busy { retry_after_millis: 80 }));
        let began = std::time::Instant::now();
        client.put("k", "v").await.unwrap();
        assert!(began.elapsed() >= Duration::from_millis(60), "{:?}", began.elapsed());
        assert_eq!(one.requests(), 2);
    })
    .await;
}

#[tokio::test]
async fn a_lost_write_is_sent_again_under_the_same_stamp() {
    with_two(|one, two, client| async move {
        client.put("before", "v").await.unwrap();
        one.then(Reaction::Hangup);
        client.put("k", "v").await.unwrap();
        let first = one.stamps()[1].clone();
        let mut again = one.stamps();
        again.extend(two.stamps());
        assert_eq!(again.len(), 3, "{again:?}");
        assert_eq!(again.iter().filter(|stamp| **stamp == first).count(), 2, "{again:?}");
        assert_eq!((first.sequence, first.acknowledged), (2, 1));
    })
    .await;
}

#[tokio::test]
async fn a_write_with_an_unknown_outcome_is_retried() {
    with_two(|one, two, client| async move {
        one.then(Reaction::Reply(Response::Unknown("lost leadership".into())));
        client.put("k", "v").await.unwrap();
        let mut stamps = one.stamps();
        stamps.extend(two.stamps());
        assert_eq!(stamps.len(), 2);
        assert_eq!(stamps[0], stamps[1]);
    })
    .await;
}

#[tokio::test]
async fn a_silent_leader_is_avoided_until_it_answers_again() {
    with_two(|one, two, client| async move {
        one.then(Reaction::Silence);
        client.put("k", "v").await.unwrap();
        assert_eq!((one.requests(), two.requests()), (1, 1));
        assert_eq!(one.stamps(), two.stamps());
        wait_until(|| client.endpoints().iter().all(|e| e.state == EndpointState::Answering)).await;
    })
    .await;
}

/// The leader is partitioned: it answers `hello` and believes that it leads, but commits nothing.
#[tokio::test]
async fn a_call_leaves_a_silent_leader_once_another_node_leads() {
    let directory = TempDir::new().unwrap();
    let never = Duration::from_secs(3_600);
    let options = Options { timeout: never, attempt_timeout: never, ..options() };
    LocalSet::new()
        .run_until(async {
            let (one, two) = (Node::start(&directory, 1, 1), Node::start(&directory, 2, 1));
            let endpoints = [one.address.clone(), two.address.clone()];
            let client = Client::connect(&endpoints, options).await.unwrap();
            one.then(Reaction::Silence);
            let elect = async {
                wait_until(|| one.requests() == 1).await;
                two.follows(2, 2);
            };
            let (put, ()) = tokio::join!(client.put("k", "v"), elect);
            put.unwrap();
            assert_eq!((one.requests(), two.requests()), (1, 1));
            assert_eq!(one.stamps(), two.stamps(), "the write is the same one");
            assert_eq!(client.leader(), Some(NodeId(2)));
        })
        .await;
}

#[tokio::test]
async fn the_error_says_whether_the_write_may_have_taken_effect() {
    with_two(|one, two, client| async move {
        let no_leader = refused(RefusalReason::NoLeader { leader: None });
        for node in [&one, &two] {
            (0..1_000).for_each(|_| node.then(no_leader.clone()));
        }
        let error = client.put("k", "v").await.unwrap_err();
        assert!(matches!(error, ClientError::NoQuorum(_)), "{error}");
        assert!(error.is_without_effect() && error.to_string().contains("never proposed"));

        one.script.reactions.borrow_mut().push_front(Reaction::Hangup);
        two.script.reactions.borrow_mut().push_front(Reaction::Hangup);
        let error = client.put("k", "v").await.unwrap_err();
        assert!(matches!(error, ClientError::Unknown(_)), "{error}");
        assert!(!error.is_without_effect() && error.to_string().contains("outcome unknown"));

        let error = client.get("k", Consistency::Linearizable).await.unwrap_err();
        assert!(error.is_without_effect(), "{error}");
    })
    .await;
}

#[tokio::test]
async fn invalid_and_refused_requests_fail_at_once() {
    with_two(|one, _two, client| async move {
        let error = client.put("", "v").await.unwrap_err();
        assert!(matches!(error, ClientError::Invalid(_)), "{error}");
        let error = client.put("k", vec![0; 10 << 20]).await.unwrap_err();
        assert!(matches!(error, ClientError::Invalid(_)), "{error}");
        assert_eq!(one.requests(), 0);
        one.then(refused(RefusalReason::NoSpace));
        let error = client.put("k", "v").await.unwrap_err();
        assert!(matches!(error, ClientError::Refused(_)), "{error}");
    })
    .await;
}

#[tokio::test]
async fn an_expired_session_is_renewed_only_if_no_write_can_be_duplicated() {
    with_two(|one, two, client| async move {
        one.script.applied.set(500);
        let expired = Reaction::Reply(outcome(OperationResult::Refused(Refusal::SessionExpired)));
        one.then(expired.clone());
        client.put("k", "v").await.unwrap();
        let stamps = one.stamps();
        assert_ne!(stamps[0].id, stamps[1].id);
        assert!(stamps[1].opened_at >= stamps[0].opened_at);

        one.then(Reaction::Reply(Response::Unknown("perhaps".into())));
        for node in [&one, &two] {
            node.then(expired.clone());
        }
        let error = client.put("k", "v").await.unwrap_err();
        assert!(matches!(error, ClientError::Unknown(_)), "{error}");
    })
    .await;
}

#[tokio::test]
async fn compare_and_swap_returns_the_value_it_found() {
    with_two(|one, _two, client| async move {
        one.then(Reaction::Reply(outcome(OperationResult::Unchanged { found: None })));
        let swap = client.compare_and_swap("k", Expected::Value("a".into()), "b").await.unwrap();
        assert_eq!(swap, CasResponse::Unchanged { revision: Revision(2), found: None });
    })
    .await;
}

#[tokio::test]
async fn many_calls_at_once_are_bounded_and_all_answered() {
    with_two(|one, _two, client| async move {
        let calls = (0..200).map(|i| client.put(format!("k{i}"), "v"));
        let ended = futures::future::join_all(calls).await;
        assert!(ended.iter().all(Result::is_ok));
        let mut sequences: Vec<u64> = one.stamps().iter().map(|stamp| stamp.sequence).collect();
        sequences.sort_unstable();
        assert_eq!(sequences, (1..=200).collect::<Vec<_>>());
        // The mark is behind by at most the calls in flight.
        assert!(one.stamps().iter().all(|s| s.sequence - s.acknowledged <= 16 + 1));
    })
    .await;
}

#[tokio::test]
async fn a_dropped_call_does_not_hold_the_session_up() {
    with_two(|one, _two, client| async move {
        one.then(Reaction::Silence);
        let call = tokio::time::timeout(Duration::from_millis(50), client.put("k", "v"));
        assert!(call.await.is_err());
        client.put("k", "v").await.unwrap();
        assert_eq!(one.stamps().last().unwrap().acknowledged, 1);
    })
    .await;
}

#[tokio::test]
async fn an_unreachable_cluster_fails_fast_and_lists_every_endpoint() {
    let directory = TempDir::new().unwrap();
    let addresses = [1, 2].map(|i| Address::Unix(directory.path().join(format!("{i}.sock"))));
    LocalSet::new()
        .run_until(async {
            let began = std::time::Instant::now();
            let error = Client::connect(&addresses, options()).await.err().unwrap();
            assert!(began.elapsed() < Duration::from_secs(2), "{:?}", began.elapsed());
            let details = error.details().unwrap();
            assert_eq!(details.missing().count(), 2);
            assert!(error.to_string().contains("1.sock: no process is listening"), "{error}");
        })
        .await;
}

#[tokio::test]
async fn a_node_that_comes_back_is_used_again() {
    with_two(|one, two, client| async move {
        two.stop();
        one.then(Reaction::Hangup);
        client.put("k", "v").await.unwrap();
        assert_eq!(one.requests(), 2);
        let down = |e: &super::EndpointStatus| matches!(e.state, EndpointState::Down(_));
        wait_until(|| client.endpoints().iter().any(down)).await;
    })
    .await;
}

#[tokio::test]
async fn a_node_of_another_cluster_is_never_used() {
    let directory = TempDir::new().unwrap();
    LocalSet::new()
        .run_until(async {
            let (one, two) = (Node::start(&directory, 1, 1), Node::start(&directory, 2, 1));
            let client =
                Client::connect(std::slice::from_ref(&one.address), options()).await.unwrap();
            drop(client);
            two.script.cluster.set(2);
            let endpoints = [one.address.clone(), two.address.clone()];
            let client = Client::connect(&endpoints, options()).await.unwrap();
            let foreign =
                |e: &super::EndpointStatus| e.to_string().contains("belongs to another cluster");
            wait_until(|| client.endpoints().iter().any(foreign)).await;
        })
        .await;
}

async fn wait_until(condition: impl Fn() -> bool) {
    let end = std::time::Instant::now() + Duration::from_secs(10);
    while !condition() {
        assert!(std::time::Instant::now() < end, "timed out waiting for the condition");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn witnessed_writes_of_one_task_share_a_batch() {
    let directory = TempDir::new().unwrap();
    let test = async {
        let nodes = [1, 2, 3, 4].map(|id| Node::start(&directory, id, 1));
        let endpoints = nodes.each_ref().map(|node| node.address.clone());
        let patient = Options { max_in_flight: 16, ..Options::default() };
        let client = Client::connect(&endpoints, patient).await.unwrap();
        client.expect_liars();
        client.put("session", "opened").await.unwrap();
        let puts = FuturesUnordered::from_iter((0..16).map(|_| client.put("key", "value")));
        assert!(puts.all(async |put| put.is_ok()).await);
        let batches = nodes.each_ref().map(|node| node.script.batches.get());
        assert_eq!(batches.iter().max(), Some(&1), "{batches:?}");
    };
    LocalSet::new().run_until(test).await;
}
