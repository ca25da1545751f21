//! A write that is refused has no effect, however large its result would be.

use futures::future::join_all;

use super::*;
use crate::support::{block_on, suspended_client};

#[test]
fn the_previous_value_is_returned_beside_suspended_listers() {
    let small = SmallCluster::start(1);
    let address = &small.addresses[0];
    block_on(async {
        let client = Client::connect(address).await;
        let value = Bytes::from(vec![7; MIB]);
        put_list(&client, 8).await;
        client.put(large_put("counter", &value)).await.unwrap();
        let list = |_| suspended_client::range(address, &etcd_client::prefix("list/")).unwrap();
        let _listers = Vec::from_iter((0..32).map(list));
        small.wait_for(USED, |bytes| bytes >= FULL_OF_LISTS).await;
        let replace = pb::PutRequest { prev_kv: true, ..etcd_client::put("counter", "small") };
        assert!(client.put(replace).await.unwrap().prev_kv.unwrap().value == value);
    });
}

/// The requests are tiny, and their results together exceed the memory limit.
#[test]
#[ignore = "slow"]
fn a_write_whose_result_has_no_room_is_not_called_refused() {
    let small = SmallCluster::start(1);
    block_on(async {
        let client = Client::connect(&small.addresses[0]).await;
        client.put(large_put("large", &vec![7; 1_400_000].into())).await.unwrap();
        let write_and_read = async |number| {
            let key = format!("k/{number}");
            let result = put_and_read(&client, &key, "large").await;
            (key, result.err())
        };
        for (key, error) in join_all((0..500).map(write_and_read)).await {
            assert_true_outcome(&client, &key, error.as_ref().map(Status::message)).await;
        }
        small.wait_for(USED, |bytes| bytes == 0).await;
    });
    small.assert_no_exit_or_election();
}
