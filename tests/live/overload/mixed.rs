//! All kinds of overload together, beside a modest client. A seed draws their order and the nodes'
//! limits. `OVERLOAD_SEED=7` runs one seed.

use std::cell::Cell;

use futures::FutureExt;
use futures::future::{LocalBoxFuture, join_all};
use kvraft_types::Random;

use super::*;
use crate::support::etcd_client::watch_stream::prefix;
use crate::support::{block_on, suspended_client};

const ROUNDS: usize = 3;
const LOADS_PER_ROUND: usize = 4;
const LISTED_VALUES: usize = 8;

#[derive(Clone, Copy, Debug)]
enum Load {
    LargePuts,
    LargeResults,
    Lists,
    SuspendedListers,
    SuspendedWatchers,
    LargeDeletion,
    LargeLease,
    ManyCalls,
    ManyStreams,
}

const LOADS: [Load; 9] = [
    Load::LargePuts,
    Load::LargeResults,
    Load::Lists,
    Load::SuspendedListers,
    Load::SuspendedWatchers,
    Load::LargeDeletion,
    Load::LargeLease,
    Load::ManyCalls,
    Load::ManyStreams,
];

/// Key that only one write has named, and the error of that write.
type Outcome = (String, Option<Status>);

struct Run {
    random: Random,
    addresses: Vec<String>,
    suspended: Vec<TcpStream>,
    loads: usize,
}

impl Run {
    /// Begins a load on a random node.
    fn begin(&mut self, load: Load) -> LocalBoxFuture<'static, Vec<Outcome>> {
        let node = self.random.below(self.addresses.len() as u64) as usize;
        let address = self.addresses[node].clone();
        let count = 20 + self.random.below(100) as usize;
        let bytes = 100_000 + self.random.below(700_000) as usize;
        self.loads += 1;
        let name = format!("k/{}/", self.loads);
        println!("{load:?} on node {}: {count} clients, {bytes} bytes", node + 1);
        match load {
            Load::SuspendedListers => self.suspend_listers(&address, count),
            Load::SuspendedWatchers => self.suspend_watchers(&address, count),
            Load::LargePuts => return large_puts(address, name, count, bytes).boxed_local(),
            Load::LargeResults => return large_results(address, name, count).boxed_local(),
            Load::Lists => return lists(address, count).boxed_local(),
            Load::LargeDeletion => return remove_many(address, name, false).boxed_local(),
            Load::LargeLease => return remove_many(address, name, true).boxed_local(),
            Load::ManyCalls => return many_calls(address, name, 10 * count).boxed_local(),
            Load::ManyStreams => return many_streams(address, 10 * count).boxed_local(),
        }
        futures::future::ready(Vec::new()).boxed_local()
    }

    fn suspend_listers(&mut self, address: &str, count: usize) {
        for _ in 0..count / 4 {
            let over_grpc = suspended_client::range(address, &etcd_client::prefix("list/"));
            let over_json = suspended_json_lister(address);
            self.suspended.extend([over_grpc.unwrap(), over_json]);
        }
    }

    fn suspend_watchers(&mut self, address: &str, count: usize) {
        let range = format!(r#""key":"{}","range_end":"{}""#, base64("k/"), base64("k0"));
        for _ in 0..count / 4 {
            let prev_kv = self.random.below(2) == 1;
            let start_revision = self.random.below(2) as i64;
            let create = pb::WatchCreateRequest { prev_kv, start_revision, ..prefix("k/") };
            let json = format!(r#"{{"create_request":{{{range},"prev_kv":{prev_kv}}}}}"#);
            let over_json = suspended_json(address, "/v3/watch", &json);
            self.suspended.extend([suspended_client::watch(address, create).unwrap(), over_json]);
        }
    }
}

async fn large_puts(address: String, name: String, count: usize, bytes: usize) -> Vec<Outcome> {
    let value = Bytes::from(vec![7; bytes]);
    let put = async |number| {
        let key = format!("{name}{number}");
        let result = Client::connect(&address).await.put(large_put(&key, &value)).await;
        (key, result.err())
    };
    join_all((0..count).map(put)).await
}

async fn large_results(address: String, name: String, count: usize) -> Vec<Outcome> {
    let client = Client::connect(&address).await;
    let write_and_read = async |number| {
        let key = format!("{name}{number}");
        let result = put_and_read(&client, &key, "list/0").await;
        (key, result.err())
    };
    join_all((0..count).map(write_and_read)).await
}

async fn lists(address: String, count: usize) -> Vec<Outcome> {
    let list = async |_| {
        let client = Client::connect(&address).await;
        match client.range(etcd_client::prefix("list/")).await {
            Ok(list) => assert_eq!(list.kvs.len(), LISTED_VALUES),
            Err(error) => assert_retried(&error),
        }
    };
    join_all((0..count / 4).map(list)).await;
    Vec::new()
}

async fn many_calls(address: String, name: String, count: usize) -> Vec<Outcome> {
    let client = Client::connect(&address).await;
    let put = async |number| {
        let key = format!("{name}{number}");
        let result = client.put(etcd_client::put(&key, "v")).await;
        (key, result.err())
    };
    join_all((0..count).map(put)).await
}

async fn many_streams(address: String, count: usize) -> Vec<Outcome> {
    let client = Client::connect(&address).await;
    let watch = async |_| {
        let mut stream = client.watch(false).await?;
        stream.create(prefix("idle/"));
        stream.next().await.map(|_| stream)
    };
    let streams = join_all((0..count).map(watch)).await;
    streams.iter().filter_map(|stream| stream.as_ref().err()).for_each(assert_retried);
    Vec::new()
}

/// Uses each node with one small call at a time, until `is_done`. No node may refuse such a call.
async fn be_modest(small: &SmallCluster, is_done: &Cell<bool>) {
    let clients = etcd_client::connect(&small.addresses).await;
    for client in clients.iter().cycle().take_while(|_| !is_done.get()) {
        // A busy machine can cause a timeout, and the other loads can fill the store.
        let put = client.put(etcd_client::put("modest", "v")).await.map(drop);
        let get = client.range(etcd_client::get("modest")).await.map(drop);
        for error in [put, get].into_iter().filter_map(Result::err) {
            assert!([TIMED_OUT, NO_SPACE].contains(&error.message()), "modest client: {error}");
        }
    }
}

/// Removes thousands of keys at one revision, by a deletion or with their lease.
async fn remove_many(address: String, name: String, is_leased: bool) -> Vec<Outcome> {
    let client = Client::connect(&address).await;
    let mut lease = 0;
    if is_leased {
        lease = grant(&client, 0).await.map_or(0, |granted| granted.id);
    }
    // The other loads may have filled the node.
    let _ = put_many(&client, &name, 5000, lease).await;
    let removed = match lease {
        0 => delete_prefix(&client, &name).await.map(drop),
        id => revoke(&client, id).await.map(drop),
    };
    if let Err(error) = removed {
        assert_eq!(error.message(), TIMED_OUT, "a call that frees something must get in");
    }
    Vec::new()
}

fn run(seed: u64) {
    let mut random = Random::from_seed(seed);
    let limits = Limits::draw(&mut random);
    println!("OVERLOAD_SEED={seed}, with the limits {limits}");
    let small = SmallCluster::within(3, MEMORY_LIMIT, limits);
    let addresses = small.addresses.clone();
    let mut run = Run { random, addresses, suspended: Vec::new(), loads: 0 };
    block_on(async {
        let client = Client::connect(&small.addresses[0]).await;
        put_list(&client, LISTED_VALUES).await;
        let mut outcomes = Vec::new();
        for _ in 0..ROUNDS {
            let draw = |_| {
                let load = LOADS[run.random.below(LOADS.len() as u64) as usize];
                run.begin(load)
            };
            let is_done = Cell::new(false);
            let loads = join_all((0..LOADS_PER_ROUND).map(draw)).inspect(|_| is_done.set(true));
            let (of_round, ()) = tokio::join!(loads, be_modest(&small, &is_done));
            outcomes.extend(of_round.into_iter().flatten());
            small.assert_no_exit_or_election();
        }
        drop(run);
        small.wait_for(USED, |bytes| bytes == 0).await;
        for (key, error) in outcomes {
            assert_true_outcome(&client, &key, error.as_ref().map(Status::message)).await;
        }
    });
    small.assert_no_exit_or_election();
}

#[test]
fn no_node_exits_a_modest_client_is_served_and_every_refused_write_is_absent() {
    match std::env::var("OVERLOAD_SEED") {
        Ok(seed) => run(seed.parse().expect("OVERLOAD_SEED must be a number")),
        Err(_) => (1..=kvraft_sweep::size(1, 6)).for_each(run),
    }
}
