//! A node must keep serving, whatever data its sockets receive.

use kvraft_consensus::raft::Raft;
use kvraft_rpc::{Connection, connect};
use kvraft_schema::peer_capnp;
use kvraft_types::{ClusterId, NodeId, Random};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::support::{client_of, config, log, socket, with_deadline};
use crate::support::TestCluster;

#[test]
fn random_bytes_on_every_socket() {
    let cluster = TestCluster::local(1);
    with_deadline(async {
        let client = client_of(&cluster, 1).await;
        client.put_with_retries("k", "v").await;
        let mut random = Random::from_seed(3);
        for name in ["peer", "client", "control"] {
            let address = socket(&cluster, 1, name);
            for round in 0..100 {
                let mut stream = connect(&address).await.unwrap();
                let length = random.below(600) as usize;
                let mut bytes: Vec<u8> = (0..length).map(|_| random.bits() as u8).collect();
                if round % 2 == 0 {
                    let words = (length / 8) as u32;
                    bytes = [&[0; 4], &words.to_le_bytes()[..], &bytes].concat();
                }
                // The node may close the connection during the write.
                let _ = stream.write_all(&bytes).await;
                let _ = stream.shutdown().await;
                let _ = stream.read_to_end(&mut Vec::new()).await;
            }
        }
        client.put_with_retries("k", "w").await;
        assert_eq!(client.get("k").await.as_deref(), Some("w"));
        let complaints = log(&cluster, 1).matches("closed a connection").count();
        assert!((1..10).contains(&complaints), "{complaints} lines in the log");
    });
}

#[test]
fn batches_that_are_not_for_this_node_are_refused_and_say_why() {
    let cluster = TestCluster::local(1);
    with_deadline(async {
        let stream = connect(&socket(&cluster, 1, "peer")).await.unwrap();
        let (client, _connection) =
            Connection::open::<peer_capnp::peer::Client>(stream, kvraft_rpc::Limits::default());
        let own = config(&cluster, 1).cluster;
        let cases = [
            ((ClusterId(78), NodeId(2), NodeId(1)), "belongs to cluster 78"),
            ((own, NodeId(2), NodeId(3)), "this is node 1, not node 3"),
            ((own, NodeId(1), NodeId(1)), "another process claims to be node 1"),
            ((own, NodeId(0), NodeId(1)), "0 is not a valid node ID"),
        ];
        for (route, words) in cases {
            let mut call = client.deliver_request();
            kvraft_node::peer::write_batch::<Raft>(route, [].iter(), call.get().init_batch());
            let error = call.send().promise.await.err().expect("refused").to_string();
            assert!(error.contains(words), "{error}");
        }
        let mut call = client.deliver_request();
        kvraft_node::peer::write_batch::<Raft>(
            (own, NodeId(2), NodeId(1)),
            [].iter(),
            call.get().init_batch(),
        );
        call.send().promise.await.unwrap();
    });
}
