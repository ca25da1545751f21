//! The first answers of the endpoints.

use super::*;

#[tokio::test]
async fn connecting_does_not_wait_for_a_paused_leader() {
    let directory = TempDir::new().unwrap();
    LocalSet::new()
        .run_until(async {
            let (one, two) = (Node::start(&directory, 1, 1), Node::start(&directory, 2, 1));
            one.script.paused.set(true);
            let endpoints = [one.address.clone(), two.address.clone()];
            let elect = async {
                wait_until(|| two.script.hellos.get() > 0).await;
                two.follows(2, 2);
            };
            let options = Options { connect_timeout: Duration::from_secs(3_600), ..options() };
            let (client, ()) = tokio::join!(Client::connect(&endpoints, options), elect);
            let client = client.unwrap();
            assert_eq!(client.leader(), Some(NodeId(2)));
            let untried = EndpointState::Connecting;
            assert_eq!(client.endpoints()[0].state, untried, "its hello has not timed out yet");
        })
        .await;
}

#[tokio::test]
async fn a_node_is_found_although_it_answers_after_the_leader() {
    let directory = TempDir::new().unwrap();
    LocalSet::new()
        .run_until(async {
            let (one, two) = (Node::start(&directory, 1, 1), Node::start(&directory, 2, 1));
            two.script.is_slow.set(true);
            let endpoints = [one.address.clone(), two.address.clone()];
            let client = Client::connect(&endpoints, options()).await.unwrap();
            assert_eq!(client.endpoints()[1].node, None);
            two.script.is_slow.set(false);
            assert_eq!(client.place_of(NodeId(2)).await.as_ref(), client.places().get(1));
            assert_eq!(client.place_of(NodeId(3)).await, None);
        })
        .await;
}
