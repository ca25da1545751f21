//! The last attempts of a call, which have little time left.

use super::*;

/// Time that each refusal needs to reach the client.
const DELAY: Duration = Duration::from_millis(30);

/// Returns the errors of a put and a get at a node without a leader.
async fn errors_after(timeout: Duration) -> [ClientError; 2] {
    let directory = TempDir::new().unwrap();
    let node = Node::start(&directory, 1, 0);
    let options = Options { timeout, attempt_timeout: Duration::from_secs(1), ..options() };
    let client = Client::connect(std::slice::from_ref(&node.address), options).await.unwrap();
    for _ in 0..100 {
        node.then(Reaction::WaitForLeader(DELAY));
    }
    let put = client.put("k", "v").await.unwrap_err();
    let get = client.get("k", Consistency::Linearizable).await.unwrap_err();
    [put, get]
}

#[tokio::test(start_paused = true)]
async fn a_node_that_refuses_every_attempt_leaves_no_doubt_at_any_timeout() {
    for timeout in (500..3_000).step_by(50).map(Duration::from_millis) {
        for error in LocalSet::new().run_until(errors_after(timeout)).await {
            let ClientError::NoQuorum(details) = &error else { panic!("{timeout:?}: {error}") };
            assert_eq!(details.last.message, "no leader", "{timeout:?}");
        }
    }
}
