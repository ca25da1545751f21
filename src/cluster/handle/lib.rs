//! One handle on a cluster: on this machine or on others, of kvraft or of etcd.
//!
//! The same command takes other steps for each kind of cluster. If commands chose those steps, each
//! would have to know every kind. So a command calls the method of [`ClusterHandle`] that says what
//! it wants, and the kind is private to this crate.
//!
//! The crate needs no terminal. It gets passwords from an [`Operator`], and tells that one what it
//! does. Each of its errors is a [`Failure`], with an exit code and the next steps.

mod attach;
mod background;
pub mod backup;
pub mod backup_cipher;
pub mod backup_file;
mod connection;
pub mod doctor;
mod engine_choice;
mod etcd_api;
mod etcd_cluster;
mod etcd_commands;
mod etcd_program;
mod examination;
mod local_etcd;
pub mod member;
mod nodes;
mod operator;
pub mod recovery;
mod restart;
pub mod restore;
mod selection;
mod supervision;
mod token;
mod trial_scope;
pub mod upgrade;
mod view;

use std::cell::Cell;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use kvraft_config::{ClusterDirectory, ClusterName, Home, LayoutError, NodeConfig};
use kvraft_control::{ClusterStatus, SupervisorClient};
use kvraft_etcd_client::survey::Survey;
use kvraft_net::login::Login;
use kvraft_net::tls::Credentials;
use kvraft_supervisor::diagnosis::remedy::Store;
use kvraft_supervisor::diagnosis::{Access, Diagnosis};
use kvraft_supervisor::engine::{Engine, Etcd, Kvraft, driver_of};
use kvraft_supervisor::failure::Failure;
use kvraft_supervisor::launch::{LaunchError, Until};
use kvraft_supervisor::remote::Attachment;
use kvraft_supervisor::rolling_restart::RestartOptions;
use kvraft_text::advice::{Advice, Command};
use kvraft_types::NodeId;

use backup::{Backup, BackupRequest};
use etcd_cluster::EtcdCluster;
use member::Members;
use recovery::{PlannedRecovery, RecoveryRequest};
use restore::{Restore, RestoreRequest};
use upgrade::{Rollout, UpgradeRequest};

pub use connection::{Connection, Route};
pub use engine_choice::{EngineChoice, EngineName, check_config, save_engine};
pub use etcd_cluster::{behind_proxy, with_timeout};
pub use examination::Findings;
pub use kvraft_supervisor::store_client::StoreClient;
pub use kvraft_supervisor::store_client::messages::key_value;
pub use operator::{Operator, ProgressLine};
pub use selection::{Selection, check_schemes};
pub use trial_scope::{KeyAccess, TrialScope};
pub use view::{StatusView, SupervisorView};

/// The cluster of one command.
pub struct ClusterHandle {
    selection: Selection,
    operator: Rc<dyn Operator>,
    kind: Kind,
    named_node: Cell<Option<NodeId>>,
}

enum Kind {
    /// A kvraft of this machine, or endpoints that only clients use. Each of those finds out which
    /// store answers when it connects.
    Direct,
    /// An etcd under a supervisor of this machine.
    LocalEtcd,
    /// A kvraft on other machines, with a supervisor that runs in this process.
    Attached(Box<Attachment>),
    /// An etcd that somebody else runs. It has no supervisor.
    ForeignEtcd(EtcdCluster),
}

impl ClusterHandle {
    /// Returns the handle without contacting the cluster, which need not exist. If endpoints
    /// replace the local cluster, this handle gives only clients.
    pub fn new(selection: Selection, operator: Rc<dyn Operator>) -> ClusterHandle {
        let is_local_etcd = !selection.replaces_local_cluster
            && Home::from_environment().is_ok_and(|home| {
                !driver_of(home.cluster(&selection.name).path()).has_native_api()
            });
        let kind = if is_local_etcd { Kind::LocalEtcd } else { Kind::Direct };
        ClusterHandle { selection, operator, kind, named_node: Cell::default() }
    }

    /// Returns a handle that manages the cluster at the endpoints, once a node answers within
    /// `timeout`. `exec` is the command that runs `kvnode control` on a host.
    pub async fn attach(
        &self,
        exec: Option<Vec<String>>,
        timeout: Duration,
    ) -> Result<ClusterHandle, Failure> {
        let kind = attach::attach(self, exec, timeout).await?;
        Ok(ClusterHandle {
            selection: self.selection.clone(),
            operator: self.operator.clone(),
            kind,
            named_node: Cell::default(),
        })
    }

    // What the cluster is, and what it supports.

    pub fn selection(&self) -> &Selection {
        &self.selection
    }

    pub fn engine(&self) -> &'static dyn Engine {
        match self.kind {
            Kind::Direct | Kind::Attached(_) => &Kvraft,
            Kind::LocalEtcd | Kind::ForeignEtcd(_) => &Etcd,
        }
    }

    /// Fails if no supervisor can do `what`, which is the user's way to ask for it.
    pub fn require_supervisor(&self, what: &str) -> Result<(), Failure> {
        match self.kind {
            Kind::ForeignEtcd(_) => Err(Failure::needs_kvraft(what)),
            _ => Ok(()),
        }
    }

    /// True if the supervisor, and so its console, ends with this process.
    pub fn is_supervisor_temporary(&self) -> bool {
        self.hosts().is_some()
    }

    /// Returns the way to the hosts, if the nodes are standalone.
    pub fn hosts(&self) -> Option<&Attachment> {
        match &self.kind {
            Kind::Attached(attachment) => Some(attachment),
            _ => None,
        }
    }

    // Its files.

    /// Returns the directory of the cluster, which need not exist.
    pub fn directory(&self) -> Result<ClusterDirectory, LayoutError> {
        match self.hosts() {
            Some(attachment) => Ok(attachment.directory().clone()),
            None => Ok(Home::from_environment()?.cluster(&self.selection.name)),
        }
    }

    /// Returns the directory, and fails if it has no cluster.
    pub fn existing_directory(&self) -> Result<ClusterDirectory, Failure> {
        let directory = self.directory()?;
        if directory.cluster_toml().exists() {
            Ok(directory)
        } else {
            Err(self.missing(&directory))
        }
    }

    /// Reads the configuration files of all nodes, sorted by node.
    pub fn configurations(&self) -> Result<Vec<NodeConfig>, Failure> {
        nodes::configurations(self)
    }

    // Its clients.

    /// Connects to the data of the cluster, or only to `node` if it is given.
    pub async fn client(
        &self,
        node: Option<NodeId>,
        options: kvraft_client::Options,
    ) -> Result<Connection<'_>, Failure> {
        self.named_node.set(node);
        connection::to_store(self, node, options).await
    }

    /// Returns the node to which the latest [client](ClusterHandle::client) was restricted.
    pub fn named_node(&self) -> Option<NodeId> {
        self.named_node.get()
    }

    /// Creates a client of etcd's API, which both engines serve, without connecting.
    pub fn api_client(&self, timeout: Duration) -> Result<kvraft_etcd_client::Client, Failure> {
        Ok(etcd_api::client(self, timeout)?.0)
    }

    /// Same as [`ClusterHandle::api_client`], but asks endpoints of the native protocol where they
    /// serve that API. A remedy must work with whatever endpoints its user has.
    pub async fn maintenance_client(
        &self,
        timeout: Duration,
    ) -> Result<kvraft_etcd_client::Client, Failure> {
        Ok(etcd_api::maintenance_client(self, timeout).await?.0)
    }

    /// Returns the name that kvctl needs beside the endpoints of a named client. Without it, kvctl
    /// would speak the native protocol to nodes that lack it.
    pub fn name_for_clients(&self) -> Option<&ClusterName> {
        matches!(self.kind, Kind::LocalEtcd).then_some(&self.selection.name)
    }

    /// Returns the endpoint that a person should confirm before a risky request, if there is one.
    pub async fn endpoint_to_confirm(&self) -> Option<String> {
        etcd_api::endpoint_of_etcd(self).await
    }

    // Its supervisor.

    /// Connects to the supervisor. Starts a new one if the old one died.
    pub async fn supervisor(&self) -> Result<SupervisorClient, Failure> {
        Ok(supervision::connect(self).await?.0)
    }

    /// Requests the status of the cluster from its supervisor.
    pub async fn status(&self) -> Result<ClusterStatus, Failure> {
        Ok(supervision::connect(self).await?.1)
    }

    /// Starts a new supervisor if the old one died, for a command that talks only to the nodes.
    /// Without one, nodes that have crashed or whose fault has ended would stay down.
    pub async fn replace_dead_supervisor(&self) {
        supervision::replace_if_dead(self).await;
    }

    /// Converts an error of the supervisor in `directory` into one that names the cluster.
    pub fn launch_error(&self, directory: &ClusterDirectory, error: LaunchError) -> Failure {
        match error {
            LaunchError::NoSuchCluster { .. } => self.missing(directory),
            LaunchError::NotRunning { .. } => self.selection.not_running(),
            other => other.into(),
        }
    }

    // Its state.

    /// Returns the state and the health of the nodes.
    pub async fn observe(&self) -> Result<StatusView, Failure> {
        view::observe(self).await
    }

    /// Asks the supervisor about the nodes, without replacing one that has died.
    pub async fn supervisor_view(&self) -> SupervisorView {
        view::of_supervisor(self).await
    }

    /// Waits for a leader, or until every node is ready.
    pub async fn wait(&self, until: Until, timeout: Duration) -> Result<StatusView, Failure> {
        view::wait(self, until, timeout).await
    }

    /// Runs the doctor's checks of a cluster that was [attached](ClusterHandle::attach).
    pub async fn examine(&self) -> Result<Findings, Failure> {
        examination::examine(self).await
    }

    /// Runs the doctor's checks of a local cluster's members. There are none unless it runs.
    pub async fn examine_local(&self) -> Result<Vec<crate::doctor::DoctorCheck>, Failure> {
        examination::examine_local(self).await
    }

    /// Returns the kind of the cluster for its remedies. Endpoints must be
    /// [attached](ClusterHandle::attach).
    pub fn store(&self) -> Store<'static> {
        examination::known_store(self)
    }

    /// Returns the user's means to repair the nodes.
    pub fn access(&self) -> Access {
        match self.kind {
            Kind::Direct | Kind::LocalEtcd => Access::Supervisor,
            _ if self.hosts().is_some_and(Attachment::can_inject) => Access::Hosts,
            _ => Access::Endpoints,
        }
    }

    /// Returns the first step that repairs this cluster, unless it is healthy.
    pub fn remedy(&self, diagnosis: &Diagnosis) -> Option<Advice> {
        diagnosis.remedy(&self.selection.kvctl, self.store(), self.access())
    }

    /// Returns the remedy for an exhausted quota. It asks the endpoints for their members.
    pub async fn space_remedy(&self) -> Advice {
        examination::space_remedy(self).await
    }

    /// Asks the endpoints for their members, and each member for its status.
    pub async fn survey(&self) -> Result<Survey, Failure> {
        examination::survey(self).await
    }

    /// Returns the names of etcd's members that are known to have no room for a put.
    pub async fn members_over_quota(&self) -> Vec<String> {
        examination::members_over_quota(self).await
    }

    /// Returns the part of the cluster that a trial may use.
    pub async fn trial_scope(&self) -> Result<TrialScope<'_>, Failure> {
        trial_scope::of(self).await
    }

    // Its maintenance.

    pub fn members(&self) -> Members<'_> {
        Members::new(self)
    }

    /// Restarts `node`, after it has transferred its leadership, and waits until it is ready.
    pub async fn restart_node(
        &self,
        supervisor: &SupervisorClient,
        node: NodeId,
        options: RestartOptions,
    ) -> Result<(), Failure> {
        restart::restart(self, supervisor, node, options, || Ok(())).await
    }

    /// Prepares a backup. It takes no snapshot yet.
    pub async fn backup(&self, request: BackupRequest) -> Result<Backup<'_>, Failure> {
        Backup::prepare(self, request).await
    }

    /// Begins a restore into this cluster, which must not exist yet.
    pub fn restore(&self, request: RestoreRequest) -> Restore<'_> {
        Restore::new(self, request)
    }

    /// Plans the recovery from the loss of a quorum. It changes nothing yet.
    pub fn plan_recovery(&self, request: &RecoveryRequest) -> Result<PlannedRecovery<'_>, Failure> {
        recovery::plan(self, request)
    }

    /// Plans the change of the members' programs and flags. It changes nothing yet.
    pub async fn plan_upgrade(&self, request: &UpgradeRequest) -> Result<Rollout<'_>, Failure> {
        upgrade::plan(self, request).await
    }

    /// Reports and returns the commands with which an operator starts `nodes` by hand, for those
    /// that have one.
    pub fn report_start_commands(&self, nodes: impl IntoIterator<Item = NodeId>) -> Vec<String> {
        let commands = nodes.into_iter().filter_map(|node| etcd_commands::start_of(self, node));
        etcd_commands::report(self, commands)
    }

    fn missing(&self, directory: &ClusterDirectory) -> Failure {
        let Selection { name, kvctl, .. } = &self.selection;
        let directory = directory.path().display();
        Failure::failed(format!("there is no cluster `{name}` (looked in {directory})"))
            .suggest("start one", kvctl.command("cluster up -n 5"))
            .suggest("or list the existing clusters", Command::kvctl("cluster list"))
    }

    fn login(&self) -> Result<Option<Login>, Failure> {
        self.operator.login()
    }

    fn credentials(
        &self,
        directory: Option<&ClusterDirectory>,
    ) -> Result<Option<Credentials>, Failure> {
        self.operator.credentials(directory)
    }
}

impl fmt::Debug for ClusterHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterHandle").field("selection", &self.selection).finish_non_exhaustive()
    }
}
