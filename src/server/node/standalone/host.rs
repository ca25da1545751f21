//! A host with its settings and files, whatever id its node has at the moment.

use std::cell::Cell;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::cluster_file::ClusterFile;
use super::systemd::Systemd;
use super::{HostError, HostOptions, Security};
use crate::NodeError;
use crate::hosting::KnownHosts;
use kvraft_config::{
    Address, CLIENT_PORT, HostPort, NodeConfig, NodeTls, PEER_PORT, TlsMode, read_toml,
};
use kvraft_host::discovery::PeerSource;
use kvraft_host::discovery::contacts::Contacts;
use kvraft_host::discovery::peer_list;
use kvraft_host::discovery::survey::Surveyor;
use kvraft_host::node_files::DataDirectory;
use kvraft_host::node_files::Membership;
use kvraft_kv::founding_commands;
use kvraft_kv::version::LATEST_VERSION;
use kvraft_net::tls::{Credentials, TlsFiles, check_usages, use_for_host};
use kvraft_replica::hosts::description::Generation;
use kvraft_replica::hosts::generation::GenerationRecord;
use kvraft_replica::hosts::{Description, HostState, enrolment, join};
use kvraft_storage::{FileDisk, Identity, SegmentLog};
use kvraft_text::unix_millis;
use kvraft_types::ClusterId;

/// Settings that `--settings` cannot change. Their values here are replaced later.
const FIXED_SETTINGS: &str = r#"
cluster_name = "standalone"
cluster = 1
node = 1
consensus = "raft"
directory = "/"
peer = "unix:/"
client = "unix:/"
control = "unix:/"
http = "127.0.0.1:1"
grpc = "127.0.0.1:1"
tls = { mode = "off", directory = "/" }
join = {}
"#;

/// Timeouts for a network, the same as etcd's.
const DEFAULT_SETTINGS: &str = "
heartbeat_millis = 100
election_timeout_min_millis = 1000
election_timeout_max_millis = 2000
";

/// Removal because of which a node has stopped.
#[derive(Clone, Copy, Debug)]
pub struct Removal {
    /// True if the node had got its id, or had been ready, since its start.
    pub has_served: bool,
}

/// A host with its settings and files.
pub struct Host {
    /// Address at which peers reach this host.
    pub own: HostPort,
    pub advertised_client: HostPort,
    /// Settings of the node, without its identity.
    pub config: NodeConfig,
    pub data: DataDirectory,
    pub cluster_file: ClusterFile,
    pub known: Rc<KnownHosts>,
    pub surveyor: Surveyor,
    pub systemd: Systemd,
    /// Set from the stop of a removed node until the host begins to wait.
    pub removal: Cell<Option<Removal>>,
    source: PeerSource,
    /// Highest version of the state machine to found a cluster with.
    max_version: u16,
}

impl Host {
    /// Checks the options and creates the missing files.
    pub fn prepare(options: HostOptions, max_version: Option<u16>) -> Result<Host, HostError> {
        let peers = peer_list::read(&options.peers).map_err(HostError::Refused)?;
        let data = DataDirectory::at(&options.data)?;
        let own =
            peer_list::find_own(&peers, options.host.as_deref()).map_err(|why| {
                match data.membership().ok().flatten().map(|it| it.host) {
                    Some(host) if peers.contains(&host) && options.host.is_none() => {
                        HostError::NotYet(format!("{why}; or the address of {host} is not up yet"))
                    }
                    _ => HostError::Refused(why),
                }
            })?;
        let mut config = read_settings(options.settings.as_deref()).map_err(HostError::Refused)?;
        options.flags.apply_to(&mut config).map_err(HostError::Refused)?;
        // Nodes that share a machine differ in their port for peers, and the others follow it.
        let peer_port = options.peer_port.unwrap_or(own.port());
        let client_port =
            options.client_port.unwrap_or(peer_port.saturating_sub(PEER_PORT - CLIENT_PORT));
        let http_port = options.http_port.unwrap_or(peer_port.saturating_add(1));
        let listen = options.listen.unwrap_or_else(|| default_listen(&own));
        let advertised_client = match &options.advertise_client {
            Some(text) => HostPort::parse(text, client_port)
                .map_err(|why| HostError::Refused(format!("--advertise-client: {why}")))?,
            None => own.with_port(client_port),
        };
        config.directory = data.path().to_owned();
        config.control = data.control_socket();
        config.client = Address::Unix(data.path().join("client.sock"));
        config.peer = Address::Tcp(SocketAddr::new(listen, peer_port));
        config.grpc = Some(SocketAddr::new(listen, client_port));
        config.http = SocketAddr::new(listen, http_port);
        let names = [&own, &advertised_client].map(|host| [host.host(), host.short_name()]);
        config.clients.allowed_hosts.extend(names.as_flattened().iter().map(|it| (*it).to_owned()));
        config.tls = match &options.security {
            Security::Insecure => None,
            Security::Tls { directory, client_certificates } => Some(NodeTls {
                mode: TlsMode::Require,
                client_certificates: *client_certificates,
                directory: std::path::absolute(directory)?,
            }),
        };
        let tls = config
            .tls
            .as_ref()
            .map(|tls| credentials(&tls.directory, &own, peers.len() > 1))
            .transpose()?;
        data.check_unused()?;
        data.create()?;
        let cluster_file = ClusterFile::open(match options.cluster_file {
            Some(path) => std::path::absolute(path)?,
            None => data.path().with_added_extension("cluster"),
        })?;
        let tls_directory = config.tls.as_ref().map(|tls| tls.directory.clone());
        Contacts::of(&options.peers, tls_directory).save(&data);
        Ok(Host {
            own,
            advertised_client,
            config,
            data,
            cluster_file,
            known: Rc::new(KnownHosts { listed: peers.into(), ..KnownHosts::default() }),
            surveyor: Surveyor::new(tls),
            systemd: Systemd::connect(),
            removal: Cell::new(None),
            source: options.peers,
            max_version: max_version.unwrap_or(u16::MAX).min(LATEST_VERSION),
        })
    }

    /// Returns the paths outside the data directory that are read while the node runs. They include
    /// the directories of the operator's files, because editors and Kubernetes replace a file
    /// instead of changing it.
    pub fn readable_paths(&self) -> Vec<PathBuf> {
        let (clients, cluster_file) = (&self.config.clients, self.cluster_file.path());
        let peers = if let PeerSource::File(path) = &self.source { Some(&**path) } else { None };
        let supplied = Some(cluster_file).filter(|_| self.cluster_file.is_operators());
        let secrets = [&clients.tokens.jwt_key, &clients.metrics_token_file].map(Option::as_deref);
        let files = [peers, supplied].into_iter().chain(secrets).flatten();
        let files = files.flat_map(|it| [it.canonicalize(), std::path::absolute(it)]).flatten();
        let widen = |file: PathBuf| match file.parent() {
            Some(directory) if directory != Path::new("/") => directory.to_owned(),
            _ => file,
        };
        files.map(widen).chain([cluster_file.to_owned()]).collect()
    }

    pub fn config_of(&self, Identity { cluster, node }: Identity) -> NodeConfig {
        NodeConfig { cluster, node, ..self.config.clone() }
    }

    /// Reads the list of hosts again and returns it. The last valid list stays in use.
    pub fn peers(&self) -> Vec<HostPort> {
        match peer_list::read(&self.source) {
            Ok(peers) if peers == *self.known.listed.borrow() => {}
            Ok(peers) => {
                tracing::info!("the peers are now {}", join(&peers));
                self.known.found.borrow_mut().retain(|host, _| peers.contains(host));
                self.known.listed.replace(peers);
            }
            Err(why) => tracing::warn!("{why}; the earlier list stays in use"),
        }
        self.known.listed.borrow().clone()
    }

    pub fn describe(&self, state: HostState) -> Description {
        let (host, peers) = (self.own.clone(), self.peers());
        Description {
            host,
            peers,
            unix_millis: unix_millis(),
            max_version: self.max_version,
            state,
        }
    }

    /// Returns the membership that the log belongs to, or `None` if there is no log.
    pub fn resume(&self) -> Result<Option<Membership>, HostError> {
        let Some(Identity { cluster, node }) = self.data.identity()? else { return Ok(None) };
        let path = self.data.path().display();
        let record = self.data.generation()?;
        if let Some(own) =
            self.cluster_file.read().cluster.filter(|own| !record.fits(cluster, *own))
        {
            return Err(HostError::Refused(format!(
                "{path} has the data of cluster {}, but {} says that this host belongs to cluster \
                 {}: mount the right volume, or delete that file if the host has changed clusters",
                cluster.0,
                self.cluster_file.path().display(),
                own.0
            )));
        }
        let recorded =
            self.data.membership()?.filter(|it| (it.cluster, it.node) == (cluster, node));
        let owner = recorded.as_ref().map(|it| &it.host).or(record.host.as_ref());
        if let Some(owner) = owner.filter(|owner| **owner != self.own) {
            return Err(HostError::Refused(format!(
                "{path} has the data of {owner}, but this host is {0}: mount the right volume. If \
                 the address has changed and the other hosts have a quorum, move the data away, \
                 and this host joins them. Without them, run `kvctl cluster recover --data {1} \
                 --host {0}`",
                self.own,
                kvraft_text::advice::quote(&path.to_string())
            )));
        }
        match recorded {
            Some(recorded) => Ok(Some(recorded)),
            None => {
                let host = self.own.clone();
                let membership = Membership { cluster, node, host, founders: Vec::new() };
                self.data.set_membership(&membership)?;
                Ok(Some(membership))
            }
        }
    }

    /// Creates the log of `membership`. That of a founder begins with all founders, and with the
    /// raises to `version` of the state machine.
    ///
    /// The disk's number is discarded first. After a crash in between, the host counts as emptied.
    pub fn initialise(
        &self,
        membership: &Membership,
        generation: Generation,
        version: u16,
    ) -> Result<(), HostError> {
        self.set_log_aside()?;
        self.data.set_membership(membership)?;
        let founding = enrolment::founding(&membership.founders);
        let directory = self.data.log();
        let disk = FileDisk::open(&directory, self.config.durability, Box::new(|| {}));
        let mut disk = disk.map_err(NodeError::from)?;
        self.data.set_generation(&GenerationRecord { generation, ..Default::default() })?;
        let commands = founding_commands(self.config.consensus.fault_model(), version);
        let created = match founding.voters.is_empty() {
            true => SegmentLog::create_empty(&mut disk, membership.identity()),
            false => SegmentLog::create(&mut disk, membership.identity(), &founding, &commands),
        };
        created.map_err(|source| NodeError::Log { directory, source })?;
        self.cluster_file.remember(membership.cluster)
    }

    /// Gives up the log for the reason `why`, so that the host joins `cluster` under a new id.
    pub fn leave_for(&self, cluster: ClusterId, why: &str) -> Result<(), HostError> {
        tracing::warn!("this host joins as a new member: {why}");
        // Another generation may have given the same ids to other hosts.
        self.known.found.borrow_mut().clear();
        self.set_log_aside()?;
        self.cluster_file.remember(cluster)
    }

    fn set_log_aside(&self) -> Result<(), HostError> {
        if let Some(path) = self.data.set_log_aside()? {
            let path = path.display();
            tracing::warn!("moved the old log to {path}");
        }
        Ok(())
    }
}

fn default_listen(own: &HostPort) -> IpAddr {
    match own.ip() {
        Some(ip) if ip.is_loopback() => ip,
        Some(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
        None if own.host() == "localhost" => Ipv4Addr::LOCALHOST.into(),
        None if has_only_ipv6(own.host()) => Ipv6Addr::UNSPECIFIED.into(),
        _ => Ipv4Addr::UNSPECIFIED.into(),
    }
}

/// Loopback addresses do not count, because Debian gives a machine's own name one.
fn has_only_ipv6(name: &str) -> bool {
    let found = (name, 0).to_socket_addrs().into_iter().flatten().map(|it| it.ip());
    let (v6, v4): (Vec<_>, Vec<_>) = found.partition(IpAddr::is_ipv6);
    !v6.is_empty() && v4.iter().all(IpAddr::is_loopback)
}

/// Returns the default settings, changed by those in `file`.
fn read_settings(file: Option<&Path>) -> Result<NodeConfig, String> {
    let table = |text: &str| text.parse::<toml::Table>().map_err(|error| error.to_string());
    let (fixed, mut settings) = (table(FIXED_SETTINGS)?, table(DEFAULT_SETTINGS)?);
    let given: toml::Table = match file {
        Some(path) => read_toml(path).map_err(|error| error.to_string())?,
        None => toml::Table::new(),
    };
    let wrong = |why: &str| format!("{}: {}", file.unwrap_or(Path::new("")).display(), why.trim());
    if let Some(key) = given.keys().find(|key| fixed.contains_key(*key)) {
        return Err(wrong(&format!("`{key}` cannot be set here: see `kvnode run --help`")));
    }
    settings.extend(given.into_iter().chain(fixed));
    let config: NodeConfig = settings.try_into().map_err(|error| wrong(&error.to_string()))?;
    config.validate().map(|()| config).map_err(|why| wrong(&why))
}

fn credentials(
    directory: &Path,
    own: &HostPort,
    has_peers: bool,
) -> Result<Credentials, HostError> {
    let credentials = Credentials::load(TlsFiles::in_directory(directory)).map_err(|error| {
        HostError::Refused(format!("{error}; `kvctl certs hosts` creates certificates"))
    })?;
    if let Some(info) = credentials.certificate().filter(|info| !info.is_for_host(own)) {
        return Err(HostError::Refused(format!(
            "the certificate {info} in {} is {}, but this host is {}",
            directory.display(),
            info.describe_hosts(),
            own.host()
        )));
    }
    if let Some(why) = check_usages(&credentials).err().filter(|_| has_peers) {
        return Err(HostError::Refused(format!(
            "the certificate in {} {why}",
            directory.display()
        )));
    }
    use_for_host(&credentials, own);
    Ok(credentials)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sandbox_hides_the_neighbours_of_the_data() {
        let parent = tempfile::tempdir().unwrap();
        let peers = PeerSource::List("127.0.0.1".to_owned());
        let options = HostOptions {
            peers,
            data: parent.path().join("data"),
            security: Security::Insecure,
            host: None,
            cluster_file: None,
            listen: None,
            peer_port: None,
            client_port: None,
            http_port: None,
            advertise_client: None,
            settings: None,
            flags: Default::default(),
        };
        let paths = Host::prepare(options, None).unwrap().readable_paths();
        assert_eq!(paths, [parent.path().join("data.cluster")]);
    }

    #[test]
    fn settings_change_the_defaults_but_not_the_identity() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |text: &str| {
            std::fs::write(file.path(), text).unwrap();
            read_settings(Some(file.path()))
        };
        let config = read("heartbeat_millis = 200\n[clients]\nmax_connections = 7").unwrap();
        assert_eq!((config.heartbeat_millis, config.election_timeout_min_millis), (200, 1000));
        assert_eq!(config.clients.max_connections, Some(7));
        let config = read("timeouts = 'fixed'\nrequests.max_txn_ops = 512").unwrap();
        assert_eq!((config.timeouts.as_str(), config.limits().max_txn_ops), ("fixed", 512));
        for (text, why) in [
            ("requests.max_txn_ops = 0", "at least 3"),
            ("node = 2", "`node` cannot be set here"),
            ("hartbeat_millis = 1", "hartbeat_millis"),
            ("heartbeat_millis = 5000", "heartbeat"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(why) && error.starts_with('/'), "{error}");
        }
    }
}
