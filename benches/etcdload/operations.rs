//! The operations of a load. Each checks its result, so that a wrong answer cannot win.

use clap::ValueEnum;
use etcd_client::{
    Client, GetOptions, LockOptions, PutOptions, Txn, TxnOp, WatchOptions, WatchStream,
};

use crate::{Load, Result};

/// Bounds of the keys that the benchmark writes before the first round.
const PREFIX: &str = "bench/";
const PREFIX_END: &str = "bench0";

const PAGE_KEYS: u64 = 500;
const BATCH_PUTS: u64 = 100;
const LOCKS: u64 = 4;
const LEASE_SECONDS: i64 = 60;
const CATCH_UP_EVENTS: u64 = 2_000;

#[derive(Clone, Copy, ValueEnum)]
pub enum Op {
    Put,
    /// Linearizable.
    Get,
    /// Reads 500 keys from a random one on, as Kubernetes does.
    Page,
    /// Reads all keys in one response.
    List,
    /// Puts 100 keys in one transaction.
    Batch,
    /// Grants a lease, attaches a key, and revokes the lease.
    Lease,
    /// Takes and releases one of four locks.
    Lock,
    /// Opens a connection for one get.
    Connect,
    /// Opens a watch that catches up on the last 2,000 revisions.
    CatchUp,
}

fn key(number: u64) -> String {
    format!("{PREFIX}{number:012}")
}

/// Executes one operation on a random key.
pub async fn execute(load: &Load, client: &mut Client) -> Result<()> {
    let keys = load.options.keys;
    let number = fastrand::u64(..keys);
    let range = || GetOptions::new().with_range(PREFIX_END);
    match load.options.op {
        Op::Put => drop(client.put(key(number), load.value.clone(), None).await?),
        Op::Get => drop(read(client, number, GetOptions::new(), 1).await?),
        Op::Page => {
            read(client, number / 2, range().with_limit(PAGE_KEYS as i64), PAGE_KEYS).await?;
        }
        Op::List => drop(read(client, 0, range(), keys).await?),
        Op::Batch => {
            let put = |step| TxnOp::put(key((number + step) % keys), load.value.clone(), None);
            client.txn(Txn::new().and_then(Vec::from_iter((0..BATCH_PUTS).map(put)))).await?;
        }
        Op::Lease => {
            let lease = client.lease_grant(LEASE_SECONDS, None).await?.id();
            let options = PutOptions::new().with_lease(lease);
            client.put(format!("leased/{lease}"), "", Some(options)).await?;
            client.lease_revoke(lease).await?;
        }
        Op::Lock => {
            let lease = client.lease_grant(LEASE_SECONDS, None).await?.id();
            let options = LockOptions::new().with_lease(lease);
            client.lock(format!("lock/{}", number % LOCKS), Some(options)).await?;
            client.lease_revoke(lease).await?;
        }
        Op::Connect => {
            let endpoints = &load.options.endpoints;
            let endpoint = &endpoints[number as usize % endpoints.len()];
            read(&Client::connect([endpoint], None).await?, number, GetOptions::new(), 1).await?;
        }
        Op::CatchUp => {
            let revision = read(client, number, GetOptions::new(), 1).await?;
            let mut stream = watch(client, revision + 1 - CATCH_UP_EVENTS as i64).await?;
            let mut events = 0;
            while events < CATCH_UP_EVENTS {
                events += next_events(&mut stream).await?;
            }
        }
    }
    Ok(())
}

/// Reads `expected` keys, and returns the store's revision.
async fn read(client: &Client, first: u64, options: GetOptions, expected: u64) -> Result<i64> {
    let mut client = client.kv_client().max_decoding_message_size(usize::MAX);
    let response = client.get(key(first), Some(options)).await?;
    let found = response.kvs().len() as u64;
    if found != expected {
        return Err(format!("a read returned {found} keys instead of {expected}").into());
    }
    Ok(response.header().ok_or("a response has no header")?.revision())
}

/// Watches all keys on a new stream, from a revision on, or from now on if that is 0.
pub async fn watch(client: &Client, from: i64) -> Result<WatchStream> {
    let mut client = client.watch_client().max_decoding_message_size(usize::MAX);
    let options = WatchOptions::new().with_prefix().with_start_revision(from);
    Ok(client.watch(PREFIX, Some(options)).await?)
}

/// Returns the number of events in the next message.
pub async fn next_events(stream: &mut WatchStream) -> Result<u64> {
    let message = stream.message().await?.filter(|message| !message.canceled());
    Ok(message.ok_or("a watch has ended")?.events().len() as u64)
}
