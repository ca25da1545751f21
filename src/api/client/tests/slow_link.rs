//! Values that take longer to transfer than a `hello` may take.

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use super::*;
use kvraft_kv::KeyValue;
use kvraft_types::LeaseId;

/// The link passes at most this many bytes per [`TICK`], which is 400 KiB per second.
const BYTES_PER_TICK: usize = 8 << 10;
const TICK: Duration = Duration::from_millis(20);

/// Size of a value that takes at least two seconds on the link.
const VALUE_BYTES: usize = 800 << 10;

async fn copy_slowly(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
    let mut buffer = vec![0; BYTES_PER_TICK];
    while let Ok(count @ 1..) = from.read(&mut buffer).await
        && to.write_all(&buffer[..count]).await.is_ok()
    {
        tokio::time::sleep(TICK).await;
    }
}

/// Runs `test` with a node behind a slow link.
async fn with_slow_link<F: Future<Output = ()>>(
    attempt_timeout: Duration,
    test: impl FnOnce(Node, Client) -> F,
) {
    // tokio cannot use a socket with a long path, which `TMPDIR` may have.
    let directory = TempDir::new_in("/tmp").unwrap();
    let (near, far) = (directory.path().join("link.sock"), directory.path().join("1.sock"));
    let listener = UnixListener::bind(&near).unwrap();
    let link = async move {
        loop {
            let (from_client, to_client) = listener.accept().await.unwrap().0.into_split();
            let (from_node, to_node) = UnixStream::connect(&far).await.unwrap().into_split();
            tokio::task::spawn_local(copy_slowly(from_client, to_node));
            tokio::task::spawn_local(copy_slowly(from_node, to_client));
        }
    };
    let long = Duration::from_secs(60);
    let options =
        Options { timeout: long, connect_timeout: long, attempt_timeout, ..Options::default() };
    LocalSet::new()
        .run_until(async {
            let node = Node::start(&directory, 1, 1);
            tokio::task::spawn_local(link);
            test(node, Client::connect(&[Address::Unix(near)], options).await.unwrap()).await;
        })
        .await;
}

#[tokio::test]
async fn a_large_value_is_written_once_over_a_slow_link() {
    with_slow_link(TICK, |node, client| async move {
        // The upload outlasts the time that the first attempt expects.
        client.put("k", vec![b'x'; VALUE_BYTES]).await.unwrap();
        assert_eq!(node.stamps().iter().map(|stamp| stamp.sequence).collect::<Vec<_>>(), [1]);
    })
    .await;
}

#[tokio::test]
async fn a_large_value_is_read_over_a_slow_link() {
    with_slow_link(Options::default().attempt_timeout, |node, client| async move {
        let value = bytes::Bytes::from(vec![b'x'; VALUE_BYTES]);
        let found = KeyValue {
            key: "k".into(),
            value,
            create_revision: Revision(2),
            mod_revision: Revision(2),
            version: 1,
            lease: LeaseId(0),
        };
        let answer = Answer { items: vec![found.clone()], ..Answer::default() };
        (0..100).for_each(|_| node.then(Reaction::Reply(Response::Answer(answer.encode()))));
        let got = client.get("k", Consistency::Linearizable).await.unwrap();
        assert!(got.item == Some(found));
    })
    .await;
}

#[tokio::test]
async fn a_paused_node_is_disconnected_after_a_large_write_has_timed_out() {
    with_two(|one, two, client| async move {
        one.then(Reaction::Silence);
        one.script.paused.set(true);
        client.put("k", vec![b'x'; 32 << 10]).await.unwrap();
        assert_eq!(one.stamps(), two.stamps());
        wait_until(|| matches!(client.endpoints()[1].state, EndpointState::Down(_))).await;
    })
    .await;
}
