//! Polling of the endpoints, from which the supervisor learns the members and their status.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::cluster::RemoteCluster;
use super::place::{Answer, Place};
use crate::cluster::Cluster;
use crate::fault_distribution::FaultDistributor;
use crate::leadership::Leadership;
use crate::nodes::{Nodes, SupervisedNode};
use crate::state::NodeRecord;
use kvraft_config::{Address, CLIENT_PORT, Endpoint, HostPort};
use kvraft_control::{EventKind, MemberAddress, State};
use kvraft_types::NodeId;

pub const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Stands for an address that is not known.
const UNKNOWN: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

fn client_host(member: &MemberAddress) -> Option<HostPort> {
    HostPort::parse(&member.client_url, CLIENT_PORT).ok()
}

pub struct RemotePoller {
    pub cluster: Rc<Cluster>,
    pub nodes: Rc<Nodes>,
    pub leadership: Rc<Leadership>,
    pub distributor: Rc<FaultDistributor>,
    pub endpoints: Rc<RemoteCluster>,
}

impl RemotePoller {
    /// Polls every place, each at its own pace. Runs forever.
    pub async fn poll_places(self: Rc<Self>) {
        let (mut polls, mut busy) = (JoinSet::new(), BTreeSet::new());
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            while let Some(Ok(endpoint)) = polls.try_join_next() {
                busy.remove(&endpoint);
            }
            for place in self.endpoints.needed_places() {
                if busy.insert(place.endpoint.clone()) {
                    let this = self.clone();
                    polls.spawn_local(async move {
                        this.poll_place(&place).await;
                        place.endpoint.clone()
                    });
                }
            }
        }
    }

    pub async fn poll_place(self: &Rc<Self>, place: &Rc<Place>) {
        let mut answer = place.ask().await;
        if answer.take_if(|it| it.report.cluster != self.cluster.config().id).is_some() {
            place.set_problem("it belongs to another cluster".to_owned());
        }
        answer.iter().for_each(|answer| self.update_members(answer));
        self.handle_answer(place, answer).await;
    }

    /// Takes the members from an answer, unless an earlier one came from a more advanced node. They
    /// need not be committed, because a member that is forgotten here can appear again.
    pub fn update_members(self: &Rc<Self>, answer: &Answer) {
        let Answer { report, members } = answer;
        if !self.nodes.note_members(report) {
            return;
        }
        let ids = report.configuration().members();
        let known = self.nodes.ids();
        known.difference(&ids).for_each(|id| self.forget_member(*id));
        for id in ids.difference(&known) {
            self.add_member(*id);
            if !known.is_empty() {
                self.cluster.record(Some(*id), EventKind::MemberAdded, "by the cluster");
            }
        }
        for member in members.iter().filter(|member| ids.contains(&member.node)) {
            let host = HostPort::of_member(&member.peer);
            self.endpoints.hosts.borrow_mut().extend(host.clone().map(|host| (member.node, host)));
            // Until it is announced, the port for clients is assumed to be the default.
            let guess = host.map(|host| host.with_port(host.port().saturating_sub(1)));
            let has_answered = self.nodes.table.borrow()[&member.node].report.is_some();
            if let Some(endpoint) = client_host(member).or(guess).filter(|_| !has_answered) {
                self.endpoints
                    .place_of
                    .borrow_mut()
                    .insert(member.node, self.endpoints.add(&endpoint.into()));
            }
        }
    }

    fn add_member(&self, id: NodeId) {
        let record = NodeRecord {
            founder: false,
            retired: None,
            peer: Address::Tcp(UNKNOWN),
            client: Address::Tcp(UNKNOWN),
            http: UNKNOWN,
            grpc: None,
            initialised: true,
            stay_down: false,
            given_up: None,
            process: None,
            restarts: 0,
            last_exit: None,
        };
        let mut node = SupervisedNode::of(&record, &self.cluster.config());
        // A member counts as unresponsive until it has answered. Neither step is an event.
        drop((node.lifecycle.adopted(false), node.lifecycle.silent(Duration::ZERO)));
        let mut state = self.cluster.state_mut();
        let mut table = self.nodes.table.borrow_mut();
        state.nodes.insert(id, record);
        table.insert(id, node);
    }

    fn forget_member(&self, id: NodeId) {
        self.nodes.table.borrow_mut().remove(&id);
        self.cluster.state_mut().nodes.remove(&id);
        self.endpoints.place_of.borrow_mut().remove(&id);
        self.endpoints.hosts.borrow_mut().remove(&id);
        self.cluster.record(Some(id), EventKind::MemberRemoved, "");
    }

    /// Records the answer of the node at `place`. Other members that are expected there are silent.
    pub async fn handle_answer(self: &Rc<Self>, place: &Rc<Place>, answer: Option<Answer>) {
        let answered = answer.as_ref().map(|it| it.report.node);
        let place_of = self.endpoints.place_of.borrow().clone();
        for (id, _) in
            place_of.iter().filter(|it| Rc::ptr_eq(it.1, place) && Some(*it.0) != answered)
        {
            let silence = Duration::from_millis(self.nodes.silence(*id).as_millis() as u64);
            self.nodes.transition(*id, |node, _| node.silent(silence));
        }
        let Some(answer) = answer else { return self.leadership.update_leader() };
        let (id, version) = (answer.report.node, answer.report.faults_version);
        let state = self.nodes.state_of(id);
        // Of two endpoints of one node, the one that works stays in use.
        let is_elsewhere = place_of.get(&id).is_some_and(|it| !Rc::ptr_eq(it, place));
        if state.is_none() || (is_elsewhere && state == Some(State::Running)) {
            return;
        }
        self.endpoints.place_of.borrow_mut().insert(id, place.clone());
        self.record_addresses(place, &answer);
        self.record_answer(answer);
        self.distributor.exchange_faults(place, id, version).await;
    }

    fn record_addresses(&self, place: &Place, Answer { report, members }: &Answer) {
        let Some(client) = place.address.borrow().clone() else { return };
        let member = members.iter().find(|member| member.node == report.node);
        let mut state = self.cluster.state_mut();
        let Some(record) = state.nodes.get_mut(&report.node) else { return };
        let announced = member.and_then(client_host);
        let (tcp, host) = match (&client, &place.endpoint) {
            (Address::Tcp(tcp), Endpoint::Host { at, .. }) => (Some(*tcp), Some(at)),
            (Address::Tcp(tcp), Endpoint::Native(_)) => (Some(*tcp), None),
            (Address::Unix(_), _) => (None, None),
        };
        let serves_etcd = |tcp: &SocketAddr| {
            host.is_some() || announced.as_ref().is_some_and(|it| it.port() == tcp.port())
        };
        let announced_ip = announced.as_ref().and_then(|it| Some((it.ip()?, it.port()).into()));
        record.grpc = tcp.filter(serves_etcd).or(announced_ip);
        let port = self.endpoints.hosts.borrow().get(&report.node).map(HostPort::port);
        let resolved = tcp.zip(port).map(|(tcp, port)| Address::Tcp((tcp.ip(), port).into()));
        let peer = member.and_then(|member| member.peer.parse().ok()).or(resolved);
        (record.client, record.peer) = (client, peer.unwrap_or(Address::Tcp(UNKNOWN)));
        let mut access = self.endpoints.access.borrow_mut();
        if let Some((tcp, host)) = tcp.zip(host)
            && access.hosts.insert(tcp, host.clone()).as_ref() != Some(host)
            && let Err(error) = access.write(&self.cluster.directory)
        {
            tracing::warn!(%error, "cannot record the address of {host}");
        }
    }

    fn record_answer(self: &Rc<Self>, Answer { report, .. }: Answer) {
        let id = report.node;
        let last = self.nodes.report(id).map(|last| (last.pid, last.uptime_millis));
        match last {
            // The first answer is no event.
            None => drop(self.nodes.update(id, |node| node.lifecycle.answered())),
            Some((pid, uptime)) if !report.continues(pid, uptime) => {
                self.cluster.state_mut().chaos.starts += 1;
                self.cluster.state_mut().chaos.consume_one_shot_faults(id);
                self.cluster.record(Some(id), EventKind::NodeStarted, "on its host");
            }
            Some(_) => {}
        }
        self.nodes.record_report(id, report);
        self.leadership.update_leader();
    }
}
