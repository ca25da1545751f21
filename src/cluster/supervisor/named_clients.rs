//! Named clients: their ports and faults, and the exchange of both with the relay.
//!
//! The state file decides which ports and faults exist. The relay enforces the faults, counts how
//! often they fire, and ends them on time. A cluster without named clients has no relay.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::cluster::Cluster;
use crate::events::new_event;
use crate::fault_ledger::all_on_calendar;
use crate::nodes::Nodes;
use crate::refusal::Refusal;
use crate::relay_process;
use crate::state::PortAllocator;
use crate::tls::ClusterTls;
use kvraft_chaos::FaultId;
use kvraft_chaos::client::{ClientFault, check_client_name};
use kvraft_config::etcd::EtcdSettings;
use kvraft_config::steady_clock::steady_millis;
use kvraft_config::{Region, Regions};
use kvraft_control::named_clients::ClientsStatus;
use kvraft_control::relay::{API_SERVER, ClientTraffic, Ports, RelayConfig};
use kvraft_control::{Cause, EventKind, State};

const MAX_CLIENTS: usize = 256;

/// Number of ended faults that are kept.
const MAX_ENDED: usize = 256;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Number of attempts to find ports that are still free when the relay binds them.
const PORT_ATTEMPTS: usize = 5;

pub struct NamedClients {
    pub cluster: Rc<Cluster>,
    pub nodes: Rc<Nodes>,
    pub tls: Rc<ClusterTls>,
    /// Token for the relay's compactions. It is never saved.
    pub token: RefCell<Option<String>>,
    /// Held during an exchange, so that an old configuration never follows a newer one.
    pub exchange: Mutex<()>,
}

impl NamedClients {
    /// Creates a client unless it exists, and returns its ports for the nodes.
    pub async fn add(&self, name: &str) -> Result<Ports, Refusal> {
        let mut ports = self.open_ports(name).await?;
        ports.remove(&API_SERVER);
        Ok(ports)
    }

    /// Creates a client unless it exists, and returns its port for the API server.
    pub async fn add_to_api_server(&self, name: &str) -> Result<Option<SocketAddr>, Refusal> {
        Ok(self.open_ports(name).await?.remove(&API_SERVER))
    }

    /// Creates a client unless it exists, and moves it to a region.
    pub async fn place(&self, name: &str, region: Region) -> Result<(), Refusal> {
        Regions::check(self.cluster.config().regions.as_ref(), region).map_err(Refusal::Passed)?;
        self.open_ports(name).await?;
        self.cluster.state_mut().chaos.network.clients.insert(name.to_owned(), region);
        self.cluster.save().await;
        self.sync().await.map(drop)
    }

    pub async fn relay_api_server(&self, address: SocketAddr) -> Result<(), Refusal> {
        self.cluster.state_mut().clients.api_server = Some(address);
        self.cluster.mark_dirty();
        self.sync().await.map(drop)
    }

    /// Returns all ports of a client, once they are open.
    async fn open_ports(&self, name: &str) -> Result<Ports, Refusal> {
        {
            let clients = &mut self.cluster.state_mut().clients.ports;
            if clients.len() >= MAX_CLIENTS && !clients.contains_key(name) {
                return Err(Refusal::TooManyClients { limit: MAX_CLIENTS });
            }
            clients.entry(check_client_name(name).map_err(Refusal::Passed)?).or_default();
        }
        self.sync().await?;
        self.cluster.wait_until_saved().await;
        Ok(self.cluster.state().clients.ports.get(name).cloned().unwrap_or_default())
    }

    /// Gives a client consecutive ports. Fails if another process has one of them.
    pub async fn add_at(&self, name: &str, first_port: u16) -> Result<Ports, Refusal> {
        let nodes = self.add(name).await?;
        let mut wanted = Ports::new();
        for (index, id) in nodes.into_keys().enumerate() {
            let port = u16::try_from(usize::from(first_port) + index)
                .map_err(|_| Refusal::PortsOutOfRange { first: first_port })?;
            wanted.insert(id, (Ipv4Addr::LOCALHOST, port).into());
        }
        let is_used = |address: &&SocketAddr| {
            let ports = &self.cluster.state().clients.ports;
            ports.iter().any(|(other, it)| other != name && it.values().any(|it| it == *address))
        };
        if let Some(address) = wanted.values().find(is_used) {
            return Err(Refusal::PortOfAnotherClient(*address));
        }
        self.cluster.state_mut().clients.ports.entry(name.to_owned()).or_default().extend(&wanted);
        self.cluster.mark_dirty();
        // The relay gets another port for each one that it cannot open.
        let opened = self.add(name).await?;
        match wanted.iter().find(|(id, address)| opened.get(id) != Some(address)) {
            Some((_, address)) => Err(Refusal::PortTaken(*address)),
            None => Ok(opened),
        }
    }

    pub async fn status(&self) -> Result<ClientsStatus, Refusal> {
        let clients = self.sync().await?;
        let client_faults = all_on_calendar(self.cluster.state().clients.faults.clone());
        Ok(ClientsStatus { clients, client_faults })
    }

    /// Keeps the relay running and up to date. Runs forever.
    pub async fn run(self: Rc<Self>) {
        let turn = self.exchange.lock().await;
        if let Err(error) = relay_process::stop_if_outdated(&self.cluster.directory).await {
            tracing::warn!(%error, "cannot replace the relay");
        }
        drop(turn);
        self.cluster.updates.wait_for(|| !self.cluster.state().clients.ports.is_empty()).await;
        let (mut changes, mut problem) = (self.nodes.changes.subscribe(), None);
        loop {
            let current = self.sync().await.err().map(|why| why.to_string());
            let previous = std::mem::replace(&mut problem, current);
            if let Some(why) = problem.as_ref().filter(|_| problem != previous) {
                tracing::warn!("{why}");
            }
            let _ = timeout(POLL_INTERVAL, changes.changed()).await;
        }
    }

    /// Sends the relay its configuration, and takes over its counters.
    pub async fn sync(&self) -> Result<BTreeMap<String, ClientTraffic>, Refusal> {
        let _turn = self.exchange.lock().await;
        if self.cluster.state().clients.ports.is_empty() || self.cluster.check_up().is_err() {
            return Ok(BTreeMap::new());
        }
        for _ in 0..PORT_ATTEMPTS {
            let report = relay_process::configure(&self.cluster.directory, &self.config()?).await;
            let report = report.map_err(Refusal::Passed)?;
            report.faults.iter().for_each(|fault| self.update(fault));
            if report.taken.is_empty() {
                return Ok(report.clients);
            }
            for (name, ports) in &mut self.cluster.state_mut().clients.ports {
                for (_, address) in ports.extract_if(.., |_, it| report.taken.contains(it)) {
                    let detail = format!("client {name}: {address} is taken by another process");
                    self.cluster.record(None, EventKind::PortChanged, detail);
                }
            }
        }
        Err(Refusal::RelayWithoutPorts)
    }

    /// Gives each client a port for each node, and returns the resulting configuration.
    fn config(&self) -> Result<RelayConfig, Refusal> {
        let mut state = self.cluster.state_mut();
        let mut nodes: Ports =
            state.live().filter_map(|(id, node)| Some((id, node.grpc?))).collect();
        nodes.extend(state.clients.api_server.map(|address| (API_SERVER, address)));
        let mut allocator = PortAllocator::beside(&state);
        for ports in state.clients.ports.values_mut() {
            ports.retain(|id, _| nodes.contains_key(id));
            for id in nodes.keys() {
                if let Entry::Vacant(entry) = ports.entry(*id) {
                    let port = allocator.allocate();
                    entry.insert(port.map_err(Refusal::NoFreePort)?);
                    self.cluster.mark_dirty();
                }
            }
        }
        let etcd = EtcdSettings::read(self.cluster.directory.path());
        Ok(RelayConfig {
            nodes,
            paused: self.nodes.in_state(State::Paused),
            clients: state.clients.ports.clone(),
            links: state.chaos.client_links(),
            faults: state.clients.active().cloned().collect(),
            token: self.token.borrow().clone(),
            tls: self.tls.settings.get(),
            access: self.cluster.config().clients.clone(),
            limits: etcd.map_or(self.cluster.config().requests, |etcd| etcd.request_limits()),
            recording: state.clients.recording,
        })
    }

    fn update(&self, reported: &ClientFault) {
        let (id, faults) = (reported.id, &mut self.cluster.state_mut().clients.faults);
        let is_same = |it: &&mut ClientFault| it.id == id && it.spec.client == reported.spec.client;
        let Some(fault) = faults.iter_mut().find(is_same) else { return };
        if reported.fired > fault.fired {
            if fault.fired == 0 {
                let detail = format!("fault {id}: {}", fault.spec);
                self.cluster.record(None, EventKind::FaultFired, detail);
            }
            self.cluster.metrics.client_fault_fired(fault, reported.fired - fault.fired);
            self.cluster.mark_dirty();
        }
        (fault.fired, fault.note) = (reported.fired, reported.note.clone());
        if fault.ended_millis.is_none() && reported.ended_millis.is_some() {
            fault.ended_millis = reported.ended_millis.into_iter().chain(fault.until_millis).min();
            self.cluster.record(None, EventKind::FaultEnded, format!("fault {id}: {fault}"));
        }
    }

    /// Adds faults to the state. The next [`sync`](Self::sync) enforces them.
    pub fn begin(&self, added: &[ClientFault]) {
        let faults = &mut self.cluster.state_mut().clients.faults;
        let ended = faults.iter().filter(|it| it.ended_millis.is_some()).count();
        let old = faults.extract_if(.., |it| it.ended_millis.is_some());
        old.take(ended.saturating_sub(MAX_ENDED)).for_each(drop);
        faults.extend_from_slice(added);
        for fault in added {
            self.cluster.metrics.client_fault_injected(fault);
            let detail = format!("fault {}: {}, by {}", fault.id, fault.spec, fault.by);
            self.cluster.record(None, EventKind::FaultBegan, detail);
        }
    }

    /// Ends the selected faults, and returns them when the writes that they held have committed.
    /// Their events get `cause`, and end with the words `how`.
    pub async fn end(
        &self,
        is_meant: impl Fn(&FaultId) -> bool,
        cause: Cause,
        how: &str,
    ) -> Result<Vec<ClientFault>, Refusal> {
        let mut ids = Vec::new();
        for fault in &mut self.cluster.state_mut().clients.faults {
            if fault.ended_millis.is_none() && is_meant(&fault.id) {
                fault.ended_millis = Some(steady_millis());
                ids.push(fault.id);
            }
        }
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let synced = self.sync().await;
        let mut ended = self.cluster.state().clients.faults.clone();
        ended.retain(|fault| ids.contains(&fault.id));
        for fault in &ended {
            let detail = format!("fault {}: {fault}, {how}", fault.id);
            let mut event = new_event(None, EventKind::FaultEnded, detail);
            event.cause = cause;
            self.cluster.append_event(event);
        }
        synced.map(|_| ended)
    }

    /// Stops the relay of a cluster that goes down. The clients keep their ports.
    pub async fn stop(&self) {
        if self.cluster.state().clients.ports.is_empty() {
            return;
        }
        let _ = self.end(|_| true, Cause::Other, "ended with the cluster").await;
        let _turn = self.exchange.lock().await;
        if let Err(error) = relay_process::stop(&self.cluster.directory).await {
            tracing::warn!(%error, "cannot stop the relay");
        }
        let clients = &mut self.cluster.state_mut().clients;
        clients.faults.clear();
        // Another program could have the server's port when the cluster comes up again.
        clients.api_server = None;
    }
}
