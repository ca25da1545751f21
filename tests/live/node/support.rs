//! Access to the sockets of single nodes, and nodes without a supervisor.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use kvraft_config::{Address, Member, Members, NodeConfig};
use kvraft_control::NodeStatus;
use kvraft_host::process::port_reservation::choose_port;
use kvraft_kv::protocol::{Consistency, Request, Response};
use kvraft_rpc::client_messages::{Hello, read_response, write_request};
use kvraft_rpc::{Connection, Limits, connect};
use kvraft_schema::{client_capnp, control_capnp};
use kvraft_types::NodeId;

use crate::support::programs::KVNODE;
use crate::support::wait::{TIMEOUT, eventually};
use crate::support::{Background, Home, block_on, timings};

/// A call on a node's socket has no time limit of its own.
pub fn with_deadline<F: Future>(test: F) -> F::Output {
    block_on(async { tokio::time::timeout(4 * TIMEOUT, test).await.expect("it hangs") })
}

pub fn file(home: &Home, id: u64, name: &str) -> PathBuf {
    home.path().join(format!("default/nodes/{id}/{name}"))
}

pub fn config(home: &Home, id: u64) -> NodeConfig {
    NodeConfig::read(&file(home, id, "node.toml")).unwrap()
}

pub fn socket(home: &Home, id: u64, name: &str) -> Address {
    Address::Unix(file(home, id, &format!("{name}.sock")))
}

pub fn log(home: &Home, id: u64) -> String {
    fs::read_to_string(file(home, id, "node.log")).unwrap_or_default()
}

/// Initialises nodes that the test starts itself. A supervisor would restart those that end.
pub fn initialise(home: &Home, count: u64) {
    let member = |id| Member { id: NodeId(id), address: socket(home, id, "peer") };
    let members = Members { member: (1..=count).map(member).collect() };
    fs::write(home.file("members.toml"), members.to_commented_toml()).unwrap();
    for id in 1..=count {
        let settings = file(home, id, "node.toml");
        let directory = settings.parent().unwrap();
        let [peer, client, control] = ["peer", "client", "control"].map(|it| socket(home, id, it));
        let text = format!(
            "cluster_name = 'test'\ncluster = 77\nnode = {id}\ndirectory = {directory:?}\n\
             peer = '{peer}'\nclient = '{client}'\ncontrol = '{control}'\nhttp = '{}'\n\
             segment_bytes = 4194304\n{}",
            choose_port().unwrap(),
            timings::as_toml(),
        );
        fs::create_dir_all(directory).unwrap();
        fs::write(&settings, text).unwrap();
        let mut init = home.tool(KVNODE, &["init", "--initial", &home.file("members.toml")]);
        let output = init.arg("--config").arg(settings).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}

pub fn start(home: &Home, id: u64) -> Background {
    let mut command = home.tool(KVNODE, "run --config");
    command.arg(file(home, id, "node.toml"));
    Background::start_logging(command, &file(home, id, "node.stderr"))
}

/// Initialises and starts nodes, and returns their processes by ID.
pub fn start_unsupervised(home: &Home, count: u64) -> BTreeMap<u64, Background> {
    initialise(home, count);
    (1..=count).map(|id| (id, start(home, id))).collect()
}

/// Waits until the node accepts connections, and returns a client.
pub async fn client_of(home: &Home, id: u64) -> Client {
    let address = socket(home, id, "client");
    let stream = eventually("connect", async || connect(&address).await.ok()).await;
    let (client, connection) = Connection::open(stream, Limits::default());
    Client { client, _connection: connection }
}

pub async fn status_of(home: &Home, id: u64) -> NodeStatus {
    let address = socket(home, id, "control");
    let stream = eventually("connect", async || connect(&address).await.ok()).await;
    let (client, _connection) =
        Connection::open::<control_capnp::node::Client>(stream, Limits::default());
    let response = client.status_request().send().promise.await.unwrap();
    NodeStatus::read(response.get().unwrap().get_status().unwrap()).unwrap()
}

/// Waits until all of `ids` agree on a leader that is one of them.
pub async fn agreed_leader(home: &Home, ids: &[u64]) -> u64 {
    eventually("agree on a leader", async || {
        let mut leaders = Vec::new();
        for id in ids {
            leaders.push(status_of(home, *id).await.leader?.0);
        }
        leaders.dedup();
        (leaders.len() == 1 && ids.contains(&leaders[0])).then(|| leaders[0])
    })
    .await
}

/// Waits until all of `ids` have applied the same entries, and checks that their states match.
pub async fn converged(home: &Home, ids: &[u64]) -> NodeStatus {
    eventually("converge", async || {
        let mut all = Vec::new();
        for id in ids {
            all.push(status_of(home, *id).await);
        }
        let first = all[0].clone();
        let same = all.iter().all(|status| {
            status.applied_index == first.applied_index
                && status.last_index == first.last_index
                && status.applied_index == status.last_index
        });
        if same {
            assert!(all.iter().all(|status| status.state_hash == first.state_hash));
        }
        same.then_some(first)
    })
    .await
}

/// A client of one node.
pub struct Client {
    pub client: client_capnp::client::Client,
    _connection: Connection,
}

impl Client {
    pub async fn hello(&self) -> Hello {
        let response = self.client.hello_request().send().promise.await.unwrap();
        Hello::read(response.get().unwrap().get_hello().unwrap()).unwrap()
    }

    pub async fn execute(
        &self,
        request: &Request,
        timeout: Duration,
    ) -> Result<Response, capnp::Error> {
        let mut call = self.client.execute_request();
        write_request(request, timeout, None, call.get().init_request());
        let response = call.send().promise.await?;
        let response = response.get()?.get_response()?;
        read_response(response).map_err(|error| capnp::Error::failed(error.to_string()))
    }

    pub async fn put(&self, key: &str, value: &str) -> Response {
        self.execute(&put(key, value), Duration::from_secs(5)).await.unwrap()
    }

    /// Retries a put until it is acknowledged.
    pub async fn put_with_retries(&self, key: &str, value: &str) {
        eventually("acknowledge a write", async || match self.put(key, value).await {
            Response::Written(outcome) => Some(kvraft_kv::Outcome::decode(&outcome).unwrap()),
            _ => None,
        })
        .await;
    }

    /// Reads a value linearizably.
    pub async fn get(&self, key: &str) -> Option<String> {
        eventually("answer a read", async || {
            let query =
                kvraft_kv::Query::Get { key: Bytes::copy_from_slice(key.as_bytes()) }.encode();
            let request = Request::Read { query, consistency: Consistency::Linearizable };
            match self.execute(&request, Duration::from_secs(5)).await.unwrap() {
                Response::Answer(answer) => Some(kvraft_kv::Answer::decode(&answer).unwrap()),
                _ => None,
            }
        })
        .await
        .items
        .first()
        .map(|item| String::from_utf8(item.value.to_vec()).unwrap())
    }
}

/// Returns a write without a session.
pub fn put(key: &str, value: &str) -> Request {
    let operation = kvraft_kv::Operation::Put {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Bytes::copy_from_slice(value.as_bytes()),
    };
    Request::Write { command: kvraft_kv::Command { session: None, operation }.encode() }
}
