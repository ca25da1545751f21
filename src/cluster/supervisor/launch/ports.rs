//! Ports on 127.0.0.1 that the user chose for a cluster.
//!
//! By default, the system assigns free ports once and the cluster keeps them. A user who needs a
//! fixed port, for example 2379 for etcd clients, chooses it with `kvctl cluster up --client-port
//! 2379`. The chosen ports are in `ports.toml` in the cluster's directory, and are copied to
//! `supervisor.json` at each start of the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::str::FromStr;

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::{LaunchError, failed, has_nodes, name_of, recorded_directory};
use crate::directory_lock::lock;
use crate::state::{Mode, StateFile, free_port};
use kvraft_config::{
    Address, ClusterConfig, ClusterDirectory, ConfigError, MAX_NODES, Transport, read_toml,
    replace_file,
};
use kvraft_host::process::port_holder::{self, is_taken};
use kvraft_types::NodeId;

/// Ports of all nodes for one purpose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PortList {
    /// Port of node 1. Each further node gets the next port.
    From(u16),
    /// Ports by node, beginning with node 1. Nodes beyond the end get a port from the system.
    Each(Vec<u16>),
}

impl PortList {
    /// Returns the port of `node`. `None` if the list does not contain one or it would exceed
    /// 65535.
    pub fn of(&self, node: NodeId) -> Option<u16> {
        let at = node.0.checked_sub(1)?;
        match self {
            PortList::From(first) => u16::try_from(u64::from(*first).checked_add(at)?).ok(),
            PortList::Each(ports) => ports.get(usize::try_from(at).ok()?).copied(),
        }
    }
}

impl FromStr for PortList {
    type Err = String;

    fn from_str(text: &str) -> Result<PortList, String> {
        let port = |text: &str| match text.trim().parse() {
            Ok(0) | Err(_) => {
                Err(format!("`{text}` is not a valid port: ports range from 1 to 65535"))
            }
            Ok(port) => Ok(port),
        };
        match text.contains(',') {
            false => port(text).map(PortList::From),
            true => text.split(',').map(port).collect::<Result<_, _>>().map(PortList::Each),
        }
    }
}

/// Writes the list as on the command line.
impl fmt::Display for PortList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PortList::From(port) => write!(f, "{port}"),
            PortList::Each(ports) => {
                let ports: Vec<String> = ports.iter().map(u16::to_string).collect();
                f.write_str(&ports.join(","))
            }
        }
    }
}

impl<'de> Deserialize<'de> for PortList {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<PortList, D::Error> {
        struct Reader;

        impl<'de> Visitor<'de> for Reader {
            type Value = PortList;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a port such as 2379, or a list with one port for each node")
            }

            fn visit_i64<E: Error>(self, port: i64) -> Result<PortList, E> {
                self.visit_u64(u64::try_from(port).unwrap_or_default())
            }

            fn visit_u64<E: Error>(self, port: u64) -> Result<PortList, E> {
                match u16::try_from(port) {
                    Ok(0) | Err(_) => Err(E::custom("ports range from 1 to 65535")),
                    Ok(port) => Ok(PortList::From(port)),
                }
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<PortList, A::Error> {
                let mut ports = Vec::new();
                while let Some(port) = list.next_element::<u16>()? {
                    ports.push(port);
                    if port == 0 || ports.len() > MAX_NODES as usize {
                        return Err(A::Error::custom("a list must have one nonzero port per node"));
                    }
                }
                Ok(PortList::Each(ports))
            }
        }

        from.deserialize_any(Reader)
    }
}

/// Chosen ports. `None` means that the system chooses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Ports {
    /// Ports of the etcd API on the nodes.
    pub client: Option<PortList>,
    /// Ports of metrics, health checks and the JSON form of the etcd API on the nodes.
    pub http: Option<PortList>,
    /// Ports for connections between nodes, with `transport = "tcp"`.
    pub peer: Option<PortList>,
    /// Ports for kvctl and native clients, with `transport = "tcp"`.
    pub native: Option<PortList>,
    /// Port of the supervisor's console and metrics.
    pub console: Option<u16>,
}

/// Purpose of a node's port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PortUse {
    Client,
    Http,
    Peer,
    Native,
}

impl PortUse {
    pub const ALL: [PortUse; 4] = [PortUse::Client, PortUse::Http, PortUse::Peer, PortUse::Native];

    /// Returns the key in `ports.toml`. The option of `kvctl cluster up` is `--<key>-port`.
    pub fn key(self) -> &'static str {
        match self {
            PortUse::Client => "client",
            PortUse::Http => "http",
            PortUse::Peer => "peer",
            PortUse::Native => "native",
        }
    }

    /// Returns the name used in messages.
    pub fn as_str(self) -> &'static str {
        match self {
            PortUse::Client => "etcd's API",
            PortUse::Http => "metrics",
            PortUse::Peer => "peers",
            PortUse::Native => "clients",
        }
    }
}

fn local(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

impl Ports {
    /// Returns the ports chosen for one purpose.
    pub fn list(&self, what: PortUse) -> Option<&PortList> {
        match what {
            PortUse::Client => self.client.as_ref(),
            PortUse::Http => self.http.as_ref(),
            PortUse::Peer => self.peer.as_ref(),
            PortUse::Native => self.native.as_ref(),
        }
    }

    /// Returns the address chosen for `node`.
    pub fn of(&self, what: PortUse, node: NodeId) -> Option<SocketAddr> {
        self.list(what)?.of(node).map(local)
    }

    /// Returns the address chosen for the supervisor.
    pub fn of_supervisor(&self) -> Option<SocketAddr> {
        self.console.map(local)
    }

    /// Returns all ports chosen for `nodes` and the supervisor.
    pub fn all(&self, nodes: impl Iterator<Item = NodeId>) -> Vec<ChosenPort> {
        let console = self.of_supervisor().map(|address| ChosenPort {
            address,
            key: "console",
            what: "the console".to_owned(),
        });
        let of_node = |node| {
            PortUse::ALL.into_iter().filter_map(move |what| {
                let (address, key) = (self.of(what, node)?, what.key());
                Some(ChosenPort { address, key, what: format!("{} of node {node}", what.as_str()) })
            })
        };
        console.into_iter().chain(nodes.flat_map(of_node)).collect()
    }

    /// Returns the chosen ports as keys and values of `ports.toml`.
    pub fn keys(&self) -> Vec<(&'static str, String)> {
        let value = |list: &PortList| match list {
            PortList::From(port) => port.to_string(),
            PortList::Each(_) => format!("[{list}]"),
        };
        let lists = PortUse::ALL.into_iter().filter_map(|it| Some((it.key(), self.list(it)?)));
        let lists = lists.map(|(key, list)| (key, value(list)));
        lists.chain(self.console.map(|port| ("console", port.to_string()))).collect()
    }

    /// Returns these ports, replaced by those that `other` chooses.
    pub fn replaced_by(&self, other: &Ports) -> Ports {
        let (own, other) = (self.clone(), other.clone());
        Ports {
            client: other.client.or(own.client),
            http: other.http.or(own.http),
            peer: other.peer.or(own.peer),
            native: other.native.or(own.native),
            console: other.console.or(own.console),
        }
    }

    /// Returns an error if the ports are invalid for a cluster that was created with `nodes` nodes.
    fn validate(&self, transport: Transport, nodes: u32) -> Result<(), String> {
        let mut taken: BTreeMap<SocketAddr, String> = BTreeMap::new();
        for what in PortUse::ALL {
            let Some(list) = self.list(what) else { continue };
            let key = what.key();
            if matches!(what, PortUse::Peer | PortUse::Native) && transport == Transport::Unix {
                return Err(format!(
                    "ports: `{key}` is {list}, but `transport = \"unix\"` uses sockets instead of \
                     these ports: omit it, or create a cluster with --transport tcp"
                ));
            }
            if let PortList::Each(ports) = list
                && ports.len() < nodes as usize
            {
                return Err(format!(
                    "ports: `{key}` names {} ports for {nodes} nodes: give one port per node, or \
                     only the first of a consecutive range",
                    ports.len()
                ));
            }
            if (1..=u64::from(nodes)).any(|node| list.of(NodeId(node)).is_none()) {
                return Err(format!("ports: `{key}` starts at {list} and goes beyond port 65535"));
            }
        }
        for ChosenPort { address, what, .. } in self.all((1..=u64::from(nodes)).map(NodeId)) {
            if let Some(other) = taken.insert(address, what.clone()) {
                return Err(format!(
                    "ports: port {} would be used for both {other} and {what}: leave room between \
                     the first ports, or list them",
                    address.port()
                ));
            }
        }
        Ok(())
    }
}

/// Returns the path of `ports.toml`.
pub(super) fn path(directory: &ClusterDirectory) -> std::path::PathBuf {
    directory.path().join("ports.toml")
}

/// Reads the ports chosen for the cluster in `directory`.
pub(super) fn read(directory: &ClusterDirectory) -> Result<Ports, LaunchError> {
    let path = path(directory);
    match path.exists() {
        true => Ok(read_toml(&path)?),
        false => Ok(Ports::default()),
    }
}

/// Writes the ports chosen for a cluster that is new or down.
fn write(
    directory: &ClusterDirectory,
    config: &ClusterConfig,
    ports: &Ports,
) -> Result<(), LaunchError> {
    let path = path(directory);
    let wrong = |message| ConfigError::wrong(&path, message);
    ports.validate(config.transport, config.nodes).map_err(wrong)?;
    check_free(ports, config)?;
    let lines = ports.keys().into_iter().map(|(key, value)| format!("{key} = {value}\n"));
    let text = format!(
        "# Ports on 127.0.0.1, as chosen with `kvctl cluster up`. Edit it while the cluster is \
         down.\n{}",
        lines.collect::<String>()
    );
    replace_file(&path, text.as_bytes()).map_err(failed(format!("write {}", path.display())))
}

fn check_free(ports: &Ports, config: &ClusterConfig) -> Result<(), LaunchError> {
    for ChosenPort { address, key, what } in ports.all(config.node_ids()) {
        if is_taken(address) {
            let (port, who) = (address.port(), port_holder::holder(address));
            return Err(LaunchError::PortTaken { port, what, who, key });
        }
    }
    Ok(())
}

/// Records the ports of a cluster that is being created.
pub fn choose_for_new(
    directory: &ClusterDirectory,
    config: &ClusterConfig,
    wanted: &Ports,
) -> Result<(), LaunchError> {
    match *wanted == Ports::default() {
        true => Ok(()),
        false => write(directory, config, wanted),
    }
}

/// Changes the ports of an existing cluster, which must be down.
pub fn choose(
    directory: &ClusterDirectory,
    config: &ClusterConfig,
    wanted: &Ports,
) -> Result<(), LaunchError> {
    let existing = read(directory)?;
    let ports = existing.replaced_by(wanted);
    if ports == existing {
        return Ok(());
    }
    let differs = |advice: &str| {
        Err(LaunchError::Differs {
            name: name_of(directory),
            what: "ports",
            existing: existing.to_string(),
            asked: ports.to_string(),
            advice: advice.to_owned(),
        })
    };
    if ports.peer != existing.peer && directory.nodes().exists() {
        return differs("the peer addresses are stored in its log and cannot be changed");
    }
    let down = format!("`kvctl cluster down --name {}`", name_of(directory));
    // Hold the lock until the file is written, so that the cluster cannot start with the old ports
    // meanwhile.
    let Ok(_lock) = lock(directory) else {
        return differs(&format!("take it down first ({down}), and repeat this command"));
    };
    if has_nodes(directory)? {
        return differs(&format!("its nodes are running: take it down first ({down})"));
    }
    write(directory, config, &ports)
}

/// Checks that no other process holds a port chosen for the cluster. None of its nodes may be
/// running.
pub fn check_ports(
    directory: &ClusterDirectory,
    config: &ClusterConfig,
) -> Result<(), LaunchError> {
    check_free(&read(directory)?, config)
}

/// Returns the addresses that the user has chosen for the cluster with this `state`.
pub(crate) fn chosen_addresses(directory: &ClusterDirectory, state: &StateFile) -> Vec<SocketAddr> {
    // `kvctl` has reported a damaged file before it started the supervisor.
    let chosen = read(directory).unwrap_or_default().all(state.live().map(|(id, _)| id));
    chosen.into_iter().map(|port| port.address).collect()
}

/// Copies the chosen ports to `supervisor.json`. Does nothing if nodes run, because they keep their
/// ports.
pub fn apply(directory: &ClusterDirectory) -> Result<(), LaunchError> {
    let ports = read(directory)?;
    if ports == Ports::default() {
        return Ok(());
    }
    let config = ClusterConfig::read(&directory.cluster_toml())?;
    // If another process holds the lock, the cluster is running.
    let Ok(_lock) = lock(directory) else { return Ok(()) };
    if has_nodes(directory)? {
        return Ok(());
    }
    let known = recorded_directory(directory);
    let mut state = match StateFile::read(&known)? {
        Some(state) => state,
        // The supervisor reports this error.
        None if directory.nodes().exists() => return Ok(()),
        None => StateFile { mode: Mode::Down, ..StateFile::new(&config, &known)? },
    };
    ports.apply_to(&mut state)?;
    Ok(state.write(&directory.supervisor_json())?)
}

impl Ports {
    fn apply_to(&self, state: &mut StateFile) -> Result<(), LaunchError> {
        let live: Vec<NodeId> = state.live().map(|(id, _)| id).collect();
        let chosen = self.all(live.iter().copied()).into_iter().map(|it| it.address);
        let chosen: BTreeSet<SocketAddr> = chosen.collect();
        // After nodes were added, two ranges of ports may overlap. The first user of a port keeps
        // it.
        let mut given = BTreeSet::new();
        let mut put = |address: &mut SocketAddr, wanted: Option<SocketAddr>| {
            match wanted.filter(|wanted| given.insert(*wanted)) {
                Some(wanted) => *address = wanted,
                // The port that the system assigned is now chosen for another purpose.
                None if chosen.contains(address) => *address = free_port()?,
                None => {}
            }
            Ok::<_, LaunchError>(())
        };
        put(&mut state.http, self.of_supervisor())?;
        for id in live {
            let Some(node) = state.nodes.get_mut(&id) else { continue };
            put(&mut node.http, self.of(PortUse::Http, id))?;
            if let Some(grpc) = &mut node.grpc {
                put(grpc, self.of(PortUse::Client, id))?;
            }
            if let Address::Tcp(client) = &mut node.client {
                put(client, self.of(PortUse::Native, id))?;
            }
            // Once a node has a log, its peer address is in the log and cannot change.
            if let (Address::Tcp(peer), false) = (&mut node.peer, node.initialised) {
                put(peer, self.of(PortUse::Peer, id))?;
            }
        }
        Ok(())
    }
}

/// Chosen port with its purpose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChosenPort {
    pub address: SocketAddr,
    /// Key in `ports.toml`. The option of `kvctl cluster up` is `--<key>-port`.
    pub key: &'static str,
    /// Purpose, as used in messages.
    pub what: String,
}

/// Writes the options as on the command line.
impl fmt::Display for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys = self.keys().into_iter();
        let options: Vec<String> =
            keys.map(|(key, value)| format!("--{key}-port {value}")).collect();
        match options.is_empty() {
            true => f.write_str("chosen by the system"),
            false => f.write_str(&options.join(" ").replace(['[', ']'], "")),
        }
    }
}

#[cfg(test)]
mod tests;
