//! The documented entry points of the library.

use std::sync::Arc;
use std::time::Duration;

use kvraft::testing::{AsyncCluster, Cluster};
use kvraft_etcd_client::{Client, ConnectError, Options};

mod clients_example {
    include!("../../../src/testing/examples/clients.rs");

    #[test]
    fn runs() {
        main().unwrap();
    }
}

mod test_cluster_example {
    include!("../../../src/testing/examples/test_cluster.rs");

    #[test]
    fn runs() {
        main().unwrap();
    }
}

#[tokio::test]
async fn an_async_cluster_survives_a_panicking_call_and_cleans_up_when_dropped() {
    let cluster = Arc::new(AsyncCluster::start(1).await.unwrap());
    let shared = cluster.clone();
    let task = tokio::spawn(async move { shared.call::<()>(|_| panic!("on purpose")).await });
    assert!(task.await.unwrap_err().is_panic());
    let home = cluster.call(|cluster| cluster.home().to_owned()).await;
    assert!(home.exists());
    drop(cluster);
    assert!(!home.exists());
}

#[test]
fn connecting_distinguishes_invalid_endpoints_from_silent_ones() {
    let cluster = Cluster::start(1).unwrap();
    let options = Options::default().with_timeout(Duration::from_millis(200));
    let connect = |urls: &[String]| cluster.block_on(Client::connect(urls, options.clone()));
    assert!(matches!(connect(&[]), Err(ConnectError::InvalidEndpoints(_))));
    cluster.pause(cluster.nodes()[0]).unwrap();
    assert!(matches!(
        connect(&cluster.etcd_endpoints().unwrap()),
        Err(ConnectError::Unavailable(_))
    ));
}
