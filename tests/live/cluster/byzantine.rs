//! The sockets of a Byzantine cluster, and the library's client.

use std::cell::Cell;
use std::time::Duration;

use futures::future::join_all;

use kvraft::testing::Cluster;
use kvraft_chaos::catalog::Liar;
use kvraft_chaos::link::Policy;
use kvraft_chaos::{FaultSpec, Links, NodeFault, NodeSelector};
use kvraft_client::{Client, Consistency, Options, Query, RangeRequest};
use kvraft_config::Address;
use kvraft_consensus::raft::Raft;
use kvraft_control::evidence::keys::{PublicKeys, public_keys_file, secret_key_file};
use kvraft_core_api::{Algorithm, Lie};
use kvraft_etcd_client::pb;
use kvraft_kv::protocol::{Request, Response};
use kvraft_kv::{Command, Operation, SessionId, SessionStamp};
use kvraft_rpc::{Connection, Limits, client_messages, connect};
use kvraft_schema::{client_capnp, peer_capnp};
use kvraft_types::{LogIndex, NodeId};

use crate::support::library_cluster::start_cluster_with;

fn start() -> Cluster {
    start_cluster_with(4, |builder| builder.configure(|it| it.consensus = Algorithm::Bft))
}

async fn open<C: capnp::capability::FromClientHook>(address: &Address) -> (C, Connection) {
    Connection::open(connect(address).await.unwrap(), Limits::default())
}

#[test]
fn a_node_cannot_speak_as_another() {
    let cluster = start();
    let status = cluster.status().unwrap();
    let (target, liar, victim) = (NodeId(1), NodeId(2), NodeId(3));
    let public = PublicKeys::read(&public_keys_file(&status.directory)).unwrap();
    let keys = public.signer(liar, &secret_key_file(cluster.directory().node(liar).path()));
    let keys = keys.unwrap();
    cluster.block_on(async {
        let (peer, _open) = open::<peer_capnp::peer::Client>(&status.nodes[0].peer).await;
        let deliver = async |from| {
            let (mut call, route) = (peer.deliver_request(), (status.cluster, from, target));
            kvraft_node::peer::write_batch::<Raft>(route, [].iter(), call.get().init_batch());
            call.send().promise.await.err().map(|error| error.to_string())
        };
        let answer = peer.challenge_request().send().promise.await.unwrap();
        let challenge = answer.get().unwrap().get_challenge().unwrap().try_into().unwrap();
        let introduce = async |from: NodeId, signed_for, challenge| {
            let mut call = peer.introduce_request();
            call.get().set_from(from.0);
            call.get().set_proof(keys.introduce(signed_for, challenge).unwrap().0.as_flattened());
            call.send().promise.await.is_ok()
        };
        assert!(deliver(liar).await.unwrap().contains("has not proven"));
        assert!(!introduce(victim, target, challenge).await, "the key is another node's");
        assert!(!introduce(liar, victim, challenge).await, "the proof is for another receiver");
        assert!(!introduce(liar, target, &[0; 32]).await, "the proof is from another connection");
        assert!(introduce(liar, target, challenge).await);
        assert_eq!(deliver(liar).await, None);
        assert!(deliver(victim).await.unwrap().contains("that it is node 3"));

        let mut call = peer.deliver_request();
        let mut batch = call.get().init_batch();
        batch.set_cluster(status.cluster.0);
        batch.set_from(liar.0);
        batch.set_to(target.0);
        batch.init_messages(1).get(0).set_simplex(&[3, 1]);
        let error = call.send().promise.await.err().unwrap().to_string();
        assert!(error.contains("truncated or malformed"), "{error}");
    });
    cluster.put("still", "works").unwrap();
}

#[test]
fn a_client_without_a_key_is_refused() {
    let cluster = start();
    let (id, opened_at) = (SessionId(7), LogIndex(1));
    let session = Some(SessionStamp { id, sequence: 1, acknowledged: 0, opened_at });
    let operation = Operation::Put { key: "k".into(), value: "v".into() };
    let request = Request::Write { command: Command { session, operation }.encode() };
    let address = &cluster.endpoints().unwrap()[0];
    let response = cluster.block_on(async {
        let (client, _open) = open::<client_capnp::client::Client>(address).await;
        let (mut call, timeout) = (client.execute_request(), client_messages::DEFAULT_TIMEOUT);
        client_messages::write_request(&request, timeout, None, call.get().init_request());
        let answer = call.send().promise.await.unwrap();
        client_messages::read_response(answer.get().unwrap().get_response().unwrap()).unwrap()
    });
    let Response::Refused { message, .. } = response else { panic!("{response:?}") };
    assert!(message.contains("not signed"), "{message}");
}

/// The honest nodes answer at different revisions here, so reads need their second round.
#[test]
fn reads_are_true_and_fresh_while_keys_change_and_a_node_deceives() {
    let cluster = start();
    let fault = NodeFault::Liar(Liar::telling([Lie::DeceiveClients].into()));
    cluster.inject(FaultSpec::Node { nodes: vec![NodeSelector::Node(NodeId(1))], fault }).unwrap();
    let (client, acknowledged) = (cluster.client().unwrap(), Cell::new(0));
    let write = async |key: u32| {
        for _ in 0..40 {
            let put = client.put(format!("k{key}"), "true").await.unwrap();
            acknowledged.set(put.revision.0.max(acknowledged.get()));
        }
    };
    let read = async |_| {
        for _ in 0..20 {
            let before = acknowledged.get();
            let all = RangeRequest { start: "k".into(), end: "l".into(), ..Default::default() };
            let (answer, _) =
                client.query(&Query::Range(all), Consistency::Linearizable).await.unwrap();
            assert!((before..1_000).contains(&answer.revision.0), "{before}: {answer:?}");
            assert!(answer.items.iter().all(|item| item.value == "true"), "{answer:?}");
            let newest = answer.items.iter().map(|item| item.mod_revision).max();
            assert!(newest.is_none_or(|newest| newest == answer.revision), "{answer:?}");
        }
    };
    cluster.block_on(async {
        tokio::join!(join_all((0..4).map(write)), join_all((0..4).map(read)));
    });
}

#[test]
fn a_read_succeeds_if_its_confirmation_takes_longer_than_the_first_attempt() {
    let cluster = start();
    cluster.put("k", "v").unwrap();
    let policy = Policy { delay: Duration::from_millis(300), ..Policy::default() };
    cluster.inject(FaultSpec::Link { links: Links::All, policy }).unwrap();
    let (attempt_timeout, timeout) = (Duration::from_millis(400), Duration::from_secs(60));
    let options = Options::default().with_attempt_timeout(attempt_timeout).with_timeout(timeout);
    let endpoints = cluster.endpoints().unwrap();
    let read = cluster.block_on(async {
        let client = Client::connect(&endpoints, options).await.unwrap();
        client.get("k", Consistency::Linearizable).await.unwrap()
    });
    assert_eq!(read.item.unwrap().value, "v");
}

#[test]
fn each_write_of_an_etcd_client_takes_effect_once() {
    let cluster = start();
    let fault = NodeFault::Liar(Liar::telling([Lie::Equivocate].into()));
    cluster.inject(FaultSpec::Node { nodes: vec![NodeSelector::Node(NodeId(4))], fault }).unwrap();
    let endpoints = cluster.etcd_endpoints().unwrap();
    cluster.block_on(async {
        let etcd = kvraft_etcd_client::Client::new(&endpoints[..1], Default::default()).unwrap();
        let put = || pb::PutRequest { key: "k".into(), value: "v".into(), ..Default::default() };
        for _ in 0..3 {
            let done = join_all((0..10).map(|_| etcd.put(put()))).await;
            assert!(done.iter().all(Result::is_ok), "{done:?}");
        }
        let read = pb::RangeRequest { key: "k".into(), ..Default::default() };
        assert_eq!(etcd.range(read).await.unwrap().kvs[0].version, 30, "equal writes stay apart");
    });
}
