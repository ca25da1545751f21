//! A leader that needs longer than the first attempt of a call.

use super::*;

#[tokio::test]
async fn a_leader_that_needs_longer_gets_the_rest_of_the_time() {
    let directory = TempDir::new().unwrap();
    let hour = Duration::from_secs(3_600);
    let options = Options { timeout: hour, attempt_timeout: Duration::from_secs(2), ..options() };
    LocalSet::new()
        .run_until(async {
            let (one, two) = (Node::start(&directory, 1, 1), Node::start(&directory, 2, 1));
            let endpoints = [one.address.clone(), two.address.clone()];
            let client = Client::connect(&endpoints, options).await.unwrap();
            one.then(Reaction::Slow(Duration::from_secs(30)));
            one.then(Reaction::Slow(Duration::from_secs(30)));
            client.get("k", Consistency::Linearizable).await.unwrap();
            assert_eq!((one.requests(), two.requests()), (2, 0));
        })
        .await;
}
