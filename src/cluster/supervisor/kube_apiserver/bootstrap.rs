//! Objects that a server creates for itself on an empty store.
//!
//! Writing them one by one takes a third of its start. A server that finds them starts as after a
//! restart. They are read before any test has run, so a copy carries nothing from test to test.

use kvraft_etcd_client::pb::request_op::Request;
use kvraft_etcd_client::{Client, Error, pb};

/// First key after those of the registry.
const REGISTRY_END: &str = "/registry0";

/// Number of puts in one transaction. etcd allows 128 by default.
const BATCH: usize = 64;

pub struct BootstrapObjects(Vec<pb::RequestOp>);

impl BootstrapObjects {
    pub async fn read(store: &Client) -> Result<BootstrapObjects, Error> {
        let key = crate::kube_apiserver::REGISTRY.into();
        let range_end = REGISTRY_END.into();
        let items = store.range(pb::RangeRequest { key, range_end, ..Default::default() }).await?;
        let mut puts = Vec::new();
        // A lease belongs to its cluster.
        for item in items.kvs.into_iter().filter(|item| item.lease == 0) {
            let put = pb::PutRequest { key: item.key, value: item.value, ..Default::default() };
            puts.push(pb::RequestOp { request: Some(Request::RequestPut(put)) });
        }
        Ok(BootstrapObjects(puts))
    }

    pub async fn write(&self, store: &Client) -> Result<(), Error> {
        for puts in self.0.chunks(BATCH) {
            store.txn(pb::TxnRequest { success: puts.to_vec(), ..Default::default() }).await?;
        }
        Ok(())
    }
}
