//! Batches of native calls.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::join_all;
use kvraft_client::{Client, Options};
use kvraft_kv::Query;
use kvraft_kv::protocol::{Consistency, RefusalReason, Request, Response};
use kvraft_rpc::client_messages::{MAX_REQUEST_BYTES, read_response, write_request};
use kvraft_schema::client_capnp::{batch, client, progress};

use super::support::{client_of, put, socket, start, start_unsupervised, with_deadline};
use crate::support::wait::{TIMEOUT, eventually};
use crate::support::{Home, TestCluster};

type Results = BTreeMap<u32, Response>;

/// Adds the results in `progress`, and returns the rest.
fn collect(progress: progress::Reader<'_>, results: &mut Results) -> Option<batch::Client> {
    for result in progress.get_results().unwrap() {
        let response = read_response(result.get_response().unwrap()).unwrap();
        assert_eq!(results.insert(result.get_position(), response), None);
    }
    progress.has_rest().then(|| progress.get_rest().unwrap())
}

async fn begin(
    client: &client::Client,
    requests: &[Request],
    results: &mut Results,
) -> Result<Option<batch::Client>, capnp::Error> {
    let mut batch = client.execute_all_request();
    let mut calls = batch.get().init_calls(requests.len() as u32);
    for (at, request) in (0..).zip(requests) {
        write_request(request, 2 * TIMEOUT, None, calls.reborrow().get(at).init_request());
    }
    Ok(collect(batch.send().promise.await?.get()?.get_progress()?, results))
}

async fn next(rest: Option<batch::Client>, results: &mut Results) -> Option<batch::Client> {
    let answer = rest.expect("calls are missing").next_request().send().promise.await.unwrap();
    collect(answer.get().unwrap().get_progress().unwrap(), results)
}

fn get(key: &'static str, consistency: Consistency) -> Request {
    Request::Read { query: Query::Get { key: key.into() }.encode(), consistency }
}

#[test]
fn a_slow_call_delays_no_other_and_a_bad_one_is_refused_alone() {
    let home = Home::new();
    let mut nodes = start_unsupervised(&home, 3);
    with_deadline(async {
        let node = client_of(&home, 1).await;
        node.put_with_retries("a", "1").await;
        nodes.retain(|id, _| *id == 1);
        let too_large = Request::Write { command: vec![0; MAX_REQUEST_BYTES + 1].into() };
        let malformed = Request::Write { command: "nonsense".into() };
        let slow = get("a", Consistency::Linearizable);
        let requests = [slow, too_large, malformed, get("a", Consistency::Stale)];
        let mut results = Results::new();
        let mut rest = begin(&node.client, &requests, &mut results).await.unwrap();
        while results.len() < 3 {
            rest = next(rest, &mut results).await;
        }
        assert!(results.keys().eq(&[1, 2, 3]), "{results:?}");
        for bad in [&results[&1], &results[&2]] {
            assert!(
                matches!(bad, Response::Refused { why: RefusalReason::Invalid, .. }),
                "{bad:?}"
            );
        }
        assert!(matches!(results[&3], Response::Answer(_)), "{results:?}");

        nodes.insert(2, start(&home, 2));
        assert!(next(rest, &mut results).await.is_none());
        assert!(matches!(results[&0], Response::Answer(_)), "{results:?}");
    });
}

#[test]
fn the_batches_of_a_client_that_takes_no_results_are_limited() {
    let cluster = TestCluster::local(1);
    with_deadline(async {
        let node = client_of(&cluster, 1).await;
        node.put_with_retries("a", &"x".repeat(64 << 10)).await;
        let too_many = begin(&node.client, &vec![put("a", ""); 4097], &mut Results::new()).await;
        assert!(too_many.err().unwrap().extra.contains("the limit is 4096"));

        let (reads, mut rests) = (vec![get("a", Consistency::Linearizable); 2000], Vec::new());
        let is_busy =
            |it: &Response| matches!(it, Response::Refused { why: RefusalReason::Busy { .. }, .. });
        loop {
            let mut results = Results::new();
            rests.push(begin(&node.client, &reads, &mut results).await.unwrap());
            if results.values().any(is_busy) {
                break;
            }
            assert!(results.len() < 3, "a return has about 64 KiB");
        }
        assert!(client_of(&cluster, 1).await.get("a").await.is_some(), "other clients are served");
        drop(rests);
        let retry = async || node.execute(&reads[0], TIMEOUT).await.ok();
        let is_served = async || retry().await.filter(|it| matches!(it, Response::Answer(_)));
        eventually("release the batches", is_served).await;
    });
}

#[test]
fn concurrent_calls_get_their_own_results() {
    let cluster = TestCluster::local(1);
    with_deadline(async {
        let options = Options::default().with_timeout(TIMEOUT);
        let client = Client::connect(&[socket(&cluster, 1, "client")], options).await.unwrap();
        // The sizes lie on both sides of the limits of a batch and of a return.
        let value = |n: u8| Bytes::from(vec![n; 1 + 60 * usize::from(n)]);
        let puts = join_all((0..200).map(|n| client.put(vec![n], value(n)))).await;
        let gets = (0..200).map(|n| client.get(vec![n], Consistency::Linearizable));
        for (n, (put, get)) in (0..200).zip(puts.into_iter().zip(join_all(gets).await)) {
            let item = get.unwrap().item.unwrap();
            assert_eq!((item.value, item.mod_revision), (value(n), put.unwrap().revision));
        }
    });
}
