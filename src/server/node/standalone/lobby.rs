//! A host that has no running node yet. It answers health checks and other hosts meanwhile.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::HostError;
use super::host::{Host, Removal};
use crate::host_metrics;
use crate::hosting::KnownHosts;
use crate::node_parts::{AbortOnDrop, spawn};
use crate::servers::{bind_native, bind_peers, serve_http};
use crate::tls::NodeSecurity;
use crate::{DirectoryLock, LockError, NodeError};
use kvraft_config::new_cluster_id;
use kvraft_host::discovery::description;
use kvraft_host::node_files::Membership;
use kvraft_host::observe::{HttpServer, MetricsToken, ProbeSource, Registry};
use kvraft_replica::hosts::description::Generation;
use kvraft_replica::hosts::enrolment::{Step, decide, founding_version};
use kvraft_replica::hosts::generation::GenerationRecord;
use kvraft_replica::hosts::replacement::{self, Candidate};
use kvraft_replica::hosts::review::{Verdict, foreign_members, review, stays_removed};
use kvraft_replica::hosts::{Answer, Description, Founder, HostState};
use kvraft_schema::client_capnp::client;
use kvraft_schema::peer_capnp::{discovery, peer};
use kvraft_text::units::short_size;
use kvraft_text::unix_millis;
use kvraft_types::{ClusterId, NodeId};

/// Pause between two attempts.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// Interval at which an unchanged reason for waiting is logged again.
const REMINDER_INTERVAL: Duration = Duration::from_secs(60);

/// Pause between two reviews of a removed node.
const REMOVED_INTERVAL: Duration = Duration::from_secs(2);

/// Next step of a host that has a log.
enum Next {
    Start,
    Wait(String),
    Leave { cluster: ClusterId, why: String },
}

/// State that the servers report.
#[derive(Default)]
struct Waiting {
    reason: RefCell<String>,
    /// `None` while this host cannot take part in a founding.
    description: RefCell<Option<Description>>,
    /// Registry of the HTTP server, and what it reports.
    metrics: RefCell<(Registry, Rc<KnownHosts>)>,
}

pub struct Lobby {
    host: Rc<Host>,
    waiting: Rc<Waiting>,
    logged: Instant,
    /// Opened only if the host has to wait.
    servers: Option<(Vec<AbortOnDrop>, HttpServer)>,
    /// True if the port for clients tells them why the host waits.
    answers_clients: bool,
}

/// Place that a host without a log has found.
struct Enrolment {
    membership: Membership,
    generation: Generation,
    /// Version of the state machine with which a founder's log begins.
    version: u16,
}

impl Lobby {
    pub fn new(host: Rc<Host>) -> Lobby {
        let waiting =
            Waiting { reason: "asking the other hosts".to_owned().into(), ..Waiting::default() };
        Lobby {
            host,
            waiting: waiting.into(),
            logged: Instant::now(),
            servers: None,
            answers_clients: true,
        }
    }

    /// Locks the directory, after waiting while another program works on the data.
    pub async fn take_directory(&mut self) -> Result<DirectoryLock, HostError> {
        loop {
            while self.host.data.is_in_maintenance() {
                self.wait("another program is working on the data".to_owned()).await?;
            }
            match DirectoryLock::take(self.host.data.path()) {
                // Such a program has begun since the check above.
                Err(LockError::Held { .. }) if self.host.data.is_in_maintenance() => {}
                taken => return Ok(taken.map_err(NodeError::from)?),
            }
        }
    }

    /// Waits until this empty host has an id, and creates its log. Returns `None` if another
    /// program asks for the data first.
    pub async fn enrol(&mut self) -> Result<Option<Membership>, HostError> {
        // A host that got an id and could not create its log would ask for another at each start.
        let needed = self.host.config.segment_bytes;
        while self.host.data.free_bytes().is_some_and(|free| free < needed) {
            let (path, needed) = (self.host.data.path().display(), short_size(needed));
            self.wait(format!("the volume of {path} is full: a new log needs {needed}")).await?;
        }
        let own = Founder { host: self.host.own.clone(), disk: self.host.data.disk_number()? };
        self.host.known.foreign.set(0);
        while !self.host.data.is_in_maintenance() {
            match self.try_to_enrol(&own).await? {
                Ok(Enrolment { membership, generation, version }) => {
                    self.waiting.description.take();
                    self.host.initialise(&membership, generation, version)?;
                    return Ok(Some(membership));
                }
                Err(reason) => self.wait(reason).await?,
            }
        }
        Ok(None)
    }

    /// Returns the new membership, or the reason to wait.
    async fn try_to_enrol(
        &mut self,
        own: &Founder,
    ) -> Result<Result<Enrolment, String>, HostError> {
        let host = self.host.clone();
        let memory = host.cluster_file.read();
        let obstacle = host.cluster_file.obstacle(memory, unix_millis());
        let description =
            host.describe(HostState::Empty { disk: own.disk, obstacle, backup: None });
        if !description.peers.contains(&own.host) {
            return Ok(Err("this host is no longer among the peers".to_owned()));
        }
        let answers = self.survey(description).await?;
        let version = founding_version(&answers);
        let (cluster, founders) = match decide(own, memory.cluster, &answers) {
            Step::Wait(reason) => return Ok(Err(reason)),
            Step::Found(founders) => (new_cluster_id(), founders),
            Step::TakePart(cluster, founders) => (cluster, founders),
            Step::Join(cluster, leader) => {
                let joined = host.surveyor.join(&leader, own).await;
                let joined = joined.map_err(|why| format!("cannot join through {leader}: {why}"));
                return Ok(joined.map(|node| {
                    let id = cluster.0;
                    tracing::info!("joined cluster {id} as node {node}");
                    let (host, founders) = (own.host.clone(), Vec::new());
                    let membership = Membership { cluster, node, host, founders };
                    Enrolment { membership, generation: Generation::of(cluster, &answers), version }
                }));
            }
        };
        let node = NodeId(1 + founders.iter().take_while(|it| *it != own).count() as u64);
        tracing::info!("founding cluster {} as node {node}", cluster.0);
        let membership = Membership { cluster, node, host: own.host.clone(), founders };
        Ok(Ok(Enrolment { membership, generation: Generation::default(), version }))
    }

    /// Waits while the log is restored or recovered but may not start, or conflicts with that of
    /// another host. Returns false if the host gives up the log, or another program asks for the
    /// data first.
    pub async fn clear(&mut self, membership: &Membership) -> Result<bool, HostError> {
        let (host, mut since) = (self.host.clone(), Instant::now());
        let mut record = host.data.generation()?;
        while record.is_waiting() || !record.rivals.is_empty() {
            if host.data.is_in_maintenance() {
                return Ok(false);
            }
            let before = record.clone();
            let next = match record.is_waiting() {
                true => self.check_replacement(membership, &mut record, &mut since).await?,
                false => self.check_rivals(membership, &mut record).await?,
            };
            if record != before {
                host.data.set_generation(&record)?;
            }
            match next {
                Next::Start => {}
                Next::Wait(why) => self.wait(why).await?,
                Next::Leave { cluster, why } => {
                    return host.leave_for(cluster, &why).map(|()| false);
                }
            }
        }
        Ok(true)
    }

    /// Asks whether a restored or recovered log may start. `since` is the start of the retries.
    async fn check_replacement(
        &mut self,
        membership: &Membership,
        record: &mut GenerationRecord,
        since: &mut Instant,
    ) -> Result<Next, HostError> {
        let host = self.host.clone();
        let description = host.describe(record.waiting_state(membership.cluster));
        let mut unlisted = record.former_hosts.clone();
        unlisted.retain(|former| !description.peers.contains(former));
        let mut answers = self.survey(description).await?;
        answers.extend(host.surveyor.ask(&unlisted).await);
        let (cluster, remembered) = (Some(membership.cluster), host.cluster_file.read().cluster);
        let own = Candidate { host: &host.own, cluster, remembered };
        let kind = record.kind();
        let step = replacement::decide(own, record, since.elapsed(), &answers);
        let is_blocked = matches!(step, replacement::Step::Wait(_));
        host.known.foreign.set(record.objectors.len().max(is_blocked.into()));
        if !matches!(step, replacement::Step::Retry(_)) {
            *since = Instant::now();
        }
        Ok(match step {
            replacement::Step::Start => Next::Start,
            replacement::Step::Join { cluster, why } => {
                Next::Leave { cluster, why: format!("it has {kind}, but {why}") }
            }
            replacement::Step::Retry(why) => {
                Next::Wait(format!("this host starts {kind} soon; {why}"))
            }
            replacement::Step::Follow(first) => {
                Next::Wait(format!("{first} starts the restored cluster"))
            }
            replacement::Step::Wait(why) => Next::Wait(format!("this host has {kind}, but {why}")),
        })
    }

    /// Asks whether the hosts with a conflicting history still have it.
    async fn check_rivals(
        &mut self,
        membership: &Membership,
        record: &mut GenerationRecord,
    ) -> Result<Next, HostError> {
        Ok(match self.review(membership, record).await? {
            Verdict::Continue | Verdict::Removed { .. } => {
                record.rivals.clear();
                Next::Start
            }
            Verdict::Rejoin { cluster, why } => Next::Leave { cluster, why },
            Verdict::Conflict { rivals, why } => {
                record.rivals = rivals;
                Next::Wait(why)
            }
        })
    }

    /// Waits until a host whose node was removed may join again, and gives up its log then. Returns
    /// earlier if another program asks for the data.
    ///
    /// The port for clients stays closed, so that any client moves on to the other hosts.
    pub async fn stay_out(
        &mut self,
        membership: &Membership,
        removal: Removal,
    ) -> Result<(), HostError> {
        let (host, record) = (self.host.clone(), self.host.data.generation()?);
        let removed = format!("node {} was removed", membership.node);
        let reason =
            format!("{removed}; it joins again at its next start if the other hosts list it");
        self.answers_clients = false;
        self.waiting.reason.replace(reason.clone());
        tracing::warn!("waiting: {reason}");
        host.systemd.notify(&format!("waiting: {reason}"));
        while !host.data.is_in_maintenance() {
            match self.review(membership, &record).await? {
                Verdict::Rejoin { cluster, why } => return host.leave_for(cluster, &why),
                Verdict::Removed { is_listed } if !stays_removed(removal.has_served, is_listed) => {
                    return host.leave_for(membership.cluster, &removed);
                }
                _ => sleep(REMOVED_INTERVAL).await,
            }
        }
        Ok(())
    }

    /// Asks the hosts, and reviews a member whose node does not run.
    async fn review(
        &mut self,
        membership: &Membership,
        record: &GenerationRecord,
    ) -> Result<Verdict, HostError> {
        let (host, own) = (self.host.clone(), membership.describe(record));
        let answers = self.survey(host.describe(HostState::Member(own.clone()))).await?;
        let foreign = foreign_members((&host.own, own.cluster), &answers).count();
        host.known.foreign.set(foreign.max(record.rivals.len()));
        Ok(review((&host.own, &own), None, &record.rivals, &answers))
    }

    /// Asks the hosts. This one answers first, so of two that start at once, one sees the other.
    async fn survey(&mut self, own: Description) -> Result<Vec<Answer>, HostError> {
        self.waiting.description.replace(Some(own.clone()));
        self.open().await?;
        Ok(self.host.surveyor.ask_all(&own).await)
    }

    /// Reports `reason`, and pauses.
    async fn wait(&mut self, reason: String) -> Result<(), HostError> {
        let is_new = self.waiting.reason.replace(reason.clone()) != reason;
        self.open().await?;
        if is_new || self.logged.elapsed() >= REMINDER_INTERVAL {
            self.logged = Instant::now();
            tracing::warn!("waiting: {reason}");
            self.host.systemd.notify(&format!("waiting: {reason}"));
        }
        sleep(RETRY_DELAY).await;
        Ok(())
    }

    async fn open(&mut self) -> Result<(), NodeError> {
        if self.servers.is_some() {
            return Ok(());
        }
        let config = &self.host.config;
        let security = NodeSecurity::load(config, Some(&self.host.own))?;
        let peers = bind_peers(config, &security).await?;
        let waiting = self.waiting.clone();
        let peers = spawn(peers.run(move |_| {
            capnp_rpc::new_client_from_rc::<peer::Client, _>(waiting.clone()).client
        }));
        let mut tasks = vec![peers];
        if let Some(address) = config.grpc.filter(|_| self.answers_clients) {
            let waiting = self.waiting.clone();
            tasks.push(spawn(bind_native(address, &security).await?.run(move |_| {
                capnp_rpc::new_client_from_rc::<client::Client, _>(waiting.clone()).client
            })));
        }
        let (registry, token) =
            (Rc::new(Registry::new("kvnode")?), MetricsToken::read(&config.clients));
        let token =
            token.map_err(|it| crate::tls::unusable_file(config, "serve metrics at", it))?;
        self.waiting.metrics.replace((Registry::clone(&registry), self.host.known.clone()));
        let http = serve_http(config, &security, token, registry, self.waiting.clone(), None);
        self.servers = Some((tasks, http.await?));
        Ok(())
    }

    /// Frees the ports for the node.
    pub async fn close(self) {
        if let Some((tasks, http)) = self.servers {
            drop(tasks);
            http.stop().await;
        }
    }
}

impl ProbeSource for Waiting {
    fn refresh(&self) {
        let (registry, known) = &*self.metrics.borrow();
        host_metrics::report(registry, known);
    }

    fn ready(&self) -> Result<(), String> {
        Err(self.reason.borrow().clone())
    }
}

impl Waiting {
    fn refuse(&self) -> capnp::Result<()> {
        Err(capnp::Error::failed(format!("this host runs no node: {}", self.reason.borrow())))
    }
}

/// Lets `kvctl` show the reason.
impl client::Server for Waiting {
    async fn hello(
        self: Rc<Self>,
        _: client::HelloParams,
        _: client::HelloResults,
    ) -> capnp::Result<()> {
        self.refuse()
    }

    async fn admin(
        self: Rc<Self>,
        _: client::AdminParams,
        _: client::AdminResults,
    ) -> capnp::Result<()> {
        self.refuse()
    }

    async fn authenticate(
        self: Rc<Self>,
        _: client::AuthenticateParams,
        _: client::AuthenticateResults,
    ) -> capnp::Result<()> {
        self.refuse()
    }
}

impl peer::Server for Waiting {
    async fn deliver(
        self: Rc<Self>,
        _: peer::DeliverParams,
        _: peer::DeliverResults,
    ) -> capnp::Result<()> {
        self.refuse()
    }

    async fn discovery(
        self: Rc<Self>,
        _: peer::DiscoveryParams,
        mut results: peer::DiscoveryResults,
    ) -> capnp::Result<()> {
        results.get().set_discovery(capnp_rpc::new_client_from_rc(self));
        Ok(())
    }
}

impl discovery::Server for Waiting {
    async fn describe(
        self: Rc<Self>,
        _: discovery::DescribeParams,
        mut results: discovery::DescribeResults,
    ) -> capnp::Result<()> {
        let description = self.description.borrow().clone();
        let description =
            description.ok_or_else(|| capnp::Error::failed(self.reason.borrow().clone()))?;
        let description = Description { unix_millis: unix_millis(), ..description };
        description::write(&description, results.get().init_description());
        Ok(())
    }
}
