use std::error::Error;

use kvraft::client::Consistency;
use kvraft::testing::AsyncCluster;
use kvraft::{KeyValueClient, client, etcd_client};

async fn round_trip(client: &impl KeyValueClient) -> Result<(), Box<dyn Error>> {
    let revision = client.put_value("greeting", "hello").await?;
    let value = client.get_value("greeting", Consistency::Linearizable).await?;
    assert_eq!(value.unwrap(), "hello");
    assert!(client.delete_key("greeting").await?);
    assert_eq!(client.get_value("greeting", Consistency::Linearizable).await?, None);
    println!("wrote a key at revision {revision}, read it and deleted it");
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let cluster = AsyncCluster::start(3).await?;
    let (native, etcd) = (cluster.endpoints().await?, cluster.etcd_endpoints().await?);
    let use_clients = async {
        round_trip(&client::Client::connect(&native, Default::default()).await?).await?;
        round_trip(&etcd_client::Client::connect(&etcd, Default::default()).await?).await
    };
    // Neither client is `Send`.
    tokio::task::LocalSet::new().run_until(use_clients).await?;
    cluster.down().await?;
    Ok(())
}
