//! Blocking client of etcd's API, and helpers that start clusters for it.

use std::cell::Cell;

use futures::StreamExt;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::alarm_request::AlarmAction;
use tonic::{Status, Streaming};

use crate::support::etcd_client::{self, addresses, get, put, runtime};
use crate::support::{TestCluster, wait_until};

/// Connection to one node, with the runtime that drives it.
pub struct Client {
    client: etcd_client::Client,
    runtime: tokio::runtime::Runtime,
}

impl Client {
    pub fn connect(address: &str) -> Client {
        let runtime = runtime();
        Client { client: runtime.block_on(etcd_client::Client::connect(address)), runtime }
    }

    pub fn call<Q, A>(&self, path: &'static str, request: Q) -> Result<A, Status>
    where
        Q: prost::Message + Send + Sync + 'static,
        A: prost::Message + Default + Send + Sync + 'static,
    {
        self.runtime.block_on(self.client.call(path, request))
    }

    /// Returns the responses of a streaming call, up to `most`.
    pub fn answers<Q, A>(&self, path: &'static str, request: Q, most: usize) -> Vec<A>
    where
        Q: prost::Message + Send + Sync + 'static,
        A: prost::Message + Default + Send + Sync + 'static,
    {
        self.runtime.block_on(async {
            let answers: Streaming<A> = self.client.stream_one(path, request).await.unwrap();
            answers.take(most).map(Result::unwrap).collect().await
        })
    }

    pub fn members(&self, linearizable: bool) -> Vec<pb::Member> {
        self.runtime.block_on(self.client.members(linearizable)).unwrap()
    }

    pub fn add(&self, url: &str, is_learner: bool) -> Result<pb::MemberAddResponse, Status> {
        let request = pb::MemberAddRequest { peer_ur_ls: vec![url.into()], is_learner };
        self.call("/etcdserverpb.Cluster/MemberAdd", request)
    }

    pub fn remove(&self, id: u64) -> Result<pb::MemberRemoveResponse, Status> {
        self.call("/etcdserverpb.Cluster/MemberRemove", pb::MemberRemoveRequest { id })
    }

    pub fn promote(&self, id: u64) -> Result<pb::MemberPromoteResponse, Status> {
        self.call("/etcdserverpb.Cluster/MemberPromote", pb::MemberPromoteRequest { id })
    }

    pub fn update(&self, id: u64, urls: &[&str]) -> Result<pb::MemberUpdateResponse, Status> {
        let peer_ur_ls = urls.iter().map(|url| (*url).to_owned()).collect();
        let request = pb::MemberUpdateRequest { id, peer_ur_ls };
        self.call("/etcdserverpb.Cluster/MemberUpdate", request)
    }

    pub fn put(&self, key: &str, value: &str) -> Result<pb::PutResponse, Status> {
        self.runtime.block_on(self.client.put(put(key, value)))
    }

    pub fn get(&self, key: &str, serializable: bool) -> Result<pb::RangeResponse, Status> {
        let request = pb::RangeRequest { serializable, ..get(key) };
        self.runtime.block_on(self.client.range(request))
    }

    pub fn compact(&self, revision: i64) -> Result<pb::CompactionResponse, Status> {
        self.runtime.block_on(self.client.compact(revision))
    }

    pub fn status(&self) -> pb::StatusResponse {
        self.call("/etcdserverpb.Maintenance/Status", pb::StatusRequest {}).unwrap()
    }

    pub fn alarm(
        &self,
        action: AlarmAction,
        member_id: u64,
        alarm: pb::AlarmType,
    ) -> Vec<(u64, i32)> {
        let response = self.client.alarm(action, member_id, alarm);
        let response = self.runtime.block_on(response).unwrap();
        response.alarms.iter().map(|alarm| (alarm.member_id, alarm.alarm)).collect()
    }

    pub fn hash_kv(&self, revision: i64) -> Result<(u32, i64), Status> {
        let request = pb::HashKvRequest { revision };
        let response: pb::HashKvResponse =
            self.call("/etcdserverpb.Maintenance/HashKV", request)?;
        Ok((response.hash, response.compact_revision))
    }
}

/// Starts a cluster, and connects a client to each node.
pub fn start_with_clients(nodes: u32) -> (TestCluster, Vec<Client>) {
    let cluster = TestCluster::local(nodes);
    let clients = clients(&cluster);
    (cluster, clients)
}

pub fn clients(cluster: &TestCluster) -> Vec<Client> {
    addresses(cluster).iter().map(|it| Client::connect(it)).collect()
}

pub fn leader_index(clients: &[Client]) -> usize {
    let leads = |client: &Client| {
        let status = client.status();
        status.leader == status.header.unwrap().member_id
    };
    let leader = Cell::new(0);
    wait_until("a node leads", || {
        let leaders = Vec::from_iter((0..clients.len()).filter(|at| leads(&clients[*at])));
        let [only] = leaders[..] else { return false };
        leader.set(only);
        true
    });
    leader.get()
}
