//! Server side of `control.capnp`, for the supervisor and for operators.
//!
//! # The rule
//! Only the cluster's owner can connect to the control socket, and the owner can also read the data
//! on disk. So these requests need no login. Each one that changes or copies something is recorded
//! in the audit log, with the connection's user ID and process.
//!
//! The port for clients has the same protocol (`Client.admin` in `client.capnp`). It offers nothing
//! that etcd's API does not, and requires the same rights. Stopping the node and injecting faults
//! are left to the control socket. So every method begins with a check of its [`Operator`].

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use super::admin_log;
use super::admin_metrics::AdminMetrics;
use super::admin_requests::InFlightAdminRequests;
use super::faults::Faults;
use super::hold::{Hold, SaveMessages};
use super::inbox::Gate;
use super::saved_faults::SavedFaults;
use super::shutdown::Shutdown;
use super::snapshot_file::SnapshotFile;
use kvraft_chaos::FaultTable;
use kvraft_control::{
    MemberAddress, NOT_ALLOWED, NodeStatus, admin_timeout, read_changes, write_outcome,
};
use kvraft_core_api::MembershipChange;
use kvraft_grpc::access::{Access, AccessError, Action, ConnectionAccess};
use kvraft_kv::auth::Requirement;
use kvraft_kv::protocol::{AdminRequest, AdminResult};
use kvraft_schema::control_capnp::node as schema;
use kvraft_types::NodeId;

/// Time limit for catching up with the leader's users and roles.
pub const ACCESS_TIMEOUT: Duration = Duration::from_secs(2);

/// Parts of the node that all connections of operators share.
pub struct ControlServices {
    /// Returns the status of the node, with its condition.
    pub status: Box<dyn Fn() -> NodeStatus>,
    pub members: Box<dyn Fn() -> Vec<MemberAddress>>,
    pub stop: Rc<Shutdown>,
    pub operators: Rc<InFlightAdminRequests>,
    pub metrics: AdminMetrics,
    /// Directory of this node.
    pub directory: PathBuf,
    pub faults: Rc<Faults>,
    /// `None` if a supervisor keeps the faults.
    pub saved_faults: Option<SavedFaults>,
    pub gate: Rc<Gate>,
    pub save_messages: SaveMessages,
}

/// Sender of admin requests.
pub enum Operator {
    /// A connection to the control socket.
    Owner(Rc<ConnectionAccess>),
    /// A caller on the port for clients.
    Client(Access),
}

pub fn denied(error: AccessError) -> capnp::Error {
    capnp::Error::failed(format!("{NOT_ALLOWED}{error}"))
}

impl Operator {
    /// Tools ask several times a second, so only a refusal is recorded.
    pub async fn require_login(&self) -> Result<(), capnp::Error> {
        let Operator::Client(access) = self else { return Ok(()) };
        access.connection.check_local_user().map_err(denied)?;
        let action = Action::Call("Status");
        access.precheck(Requirement::Login, action, ACCESS_TIMEOUT).await.map_err(denied)
    }

    /// Records the request under `name`, and refuses a client without root's rights.
    async fn require_root(&self, name: &str, target: Option<&str>) -> Result<(), capnp::Error> {
        match self {
            Operator::Owner(connection) => connection.record_owners_request(name, target),
            Operator::Client(access) => {
                let action = Action::Admin(name, target);
                access.admit(action).map_err(denied)?;
                access.connection.wait_to_serve(ACCESS_TIMEOUT).await.map_err(denied)?;
                access.require(Requirement::Root, action, ACCESS_TIMEOUT).await.map_err(denied)?;
            }
        }
        Ok(())
    }

    /// Records the request under `name`. For a client, the `method` does not exist.
    fn require_owner(&self, method: &str, name: &str) -> Result<(), capnp::Error> {
        let Operator::Owner(connection) = self else {
            let why = format!("method node::Server::{method} not implemented");
            return Err(capnp::Error::unimplemented(why));
        };
        connection.record_owners_request(name, None);
        Ok(())
    }
}

/// Server for one operator.
pub struct ControlServer {
    pub services: Rc<ControlServices>,
    pub operator: Operator,
}

impl ControlServer {
    pub fn into_capability(self) -> capnp::capability::Client {
        capnp_rpc::new_client::<schema::Client, _>(self).client
    }

    async fn submit(&self, request: AdminRequest, timeout: Duration) -> AdminResult {
        let result = self.services.operators.submit(request.clone(), timeout).await;
        self.services.metrics.ended(&request, &result);
        tracing::info!("the {}", admin_log::describe(&request, &result));
        result
    }
}

impl schema::Server for ControlServer {
    async fn status(
        self: Rc<Self>,
        _: schema::StatusParams,
        mut results: schema::StatusResults,
    ) -> Result<(), capnp::Error> {
        self.operator.require_login().await?;
        (self.services.status)().write_response(results.get());
        Ok(())
    }

    async fn members(
        self: Rc<Self>,
        _: schema::MembersParams,
        mut results: schema::MembersResults,
    ) -> Result<(), capnp::Error> {
        self.operator.require_login().await?;
        let members = (self.services.members)();
        let mut list = results.get().init_members(members.len() as u32);
        for (at, member) in (0..).zip(&members) {
            let mut to = list.reborrow().get(at);
            to.set_node(member.node.0);
            to.set_peer(&member.peer);
            to.set_client_url(&member.client_url);
        }
        Ok(())
    }

    async fn shutdown(
        self: Rc<Self>,
        _: schema::ShutdownParams,
        _: schema::ShutdownResults,
    ) -> Result<(), capnp::Error> {
        self.operator.require_owner("shutdown", "Shutdown")?;
        self.services.stop.ask("an operator");
        self.services.stop.taken().await;
        Ok(())
    }

    async fn transfer(
        self: Rc<Self>,
        params: schema::TransferParams,
        mut results: schema::TransferResults,
    ) -> Result<(), capnp::Error> {
        let params = params.get()?;
        self.operator.require_root("MoveLeader", Some(&params.get_to().to_string())).await?;
        let to = Some(NodeId(params.get_to())).filter(|to| to.0 != 0);
        let timeout = admin_timeout(params.get_timeout_millis());
        let result = self.submit(AdminRequest::Transfer { to }, timeout).await;
        write_outcome(&result, results.get().init_outcome());
        Ok(())
    }

    async fn change_membership(
        self: Rc<Self>,
        params: schema::ChangeMembershipParams,
        mut results: schema::ChangeMembershipResults,
    ) -> Result<(), capnp::Error> {
        let params = params.get()?;
        let changes = read_changes(params.get_changes()?);
        let (name, target) = match (&self.operator, changes.as_deref().ok()) {
            (Operator::Owner(_), all) => ("ChangeMembership", all.map(|all| format!("{all:?}"))),
            (Operator::Client(_), Some([MembershipChange::Remove { node }])) => {
                ("MemberRemove", Some(node.to_string()))
            }
            (Operator::Client(_), _) => {
                return Err(capnp::Error::failed("this port only removes single members".into()));
            }
        };
        self.operator.require_root(name, target.as_deref()).await?;
        let timeout = admin_timeout(params.get_timeout_millis());
        let result = match changes {
            Ok(changes) => self.submit(AdminRequest::ChangeMembership { changes }, timeout).await,
            Err(error) => AdminResult::Refused { leader: None, message: error.to_string() },
        };
        write_outcome(&result, results.get().init_outcome());
        Ok(())
    }

    async fn take_snapshot(
        self: Rc<Self>,
        params: schema::TakeSnapshotParams,
        mut results: schema::TakeSnapshotResults,
    ) -> Result<(), capnp::Error> {
        self.operator.require_root("TakeSnapshot", None).await?;
        let timeout = admin_timeout(params.get()?.get_timeout_millis());
        let result = self.submit(AdminRequest::TakeSnapshot, timeout).await;
        if params.get()?.get_discard_log() && matches!(result, AdminResult::Done(_)) {
            self.services.operators.discard_log();
        }
        write_outcome(&result, results.get().init_outcome());
        Ok(())
    }

    async fn open_snapshot(
        self: Rc<Self>,
        _: schema::OpenSnapshotParams,
        mut results: schema::OpenSnapshotResults,
    ) -> Result<(), capnp::Error> {
        self.operator.require_root("Snapshot", None).await?;
        match SnapshotFile::newest(&self.services.directory) {
            Ok(file) => results.get().set_snapshot(capnp_rpc::new_client(file)),
            Err(why) => results.get().set_refused(&why),
        }
        Ok(())
    }

    async fn set_faults(
        self: Rc<Self>,
        params: schema::SetFaultsParams,
        mut results: schema::SetFaultsResults,
    ) -> Result<(), capnp::Error> {
        self.operator.require_owner("set_faults", "SetFaults")?;
        match FaultTable::from_json(params.get()?.get_table()?.to_str()?) {
            Ok(table) => self.services.faults.set(table),
            Err(why) => results.get().set_refused(why),
        }
        Ok(())
    }

    async fn save_faults(
        self: Rc<Self>,
        params: schema::SaveFaultsParams,
        mut results: schema::SaveFaultsResults,
    ) -> Result<(), capnp::Error> {
        self.operator.require_owner("save_faults", "SetFaults")?;
        let params = params.get()?;
        let (table, ledger) = (params.get_table()?.to_str()?, params.get_ledger()?.to_string()?);
        let saved = match &self.services.saved_faults {
            Some(faults) => faults.save(table, ledger, params.get_now_millis()),
            None => Err("this node takes faults only from its supervisor".to_owned()),
        };
        results.get().set_refused(saved.err().unwrap_or_default());
        Ok(())
    }

    async fn saved_faults(
        self: Rc<Self>,
        _: schema::SavedFaultsParams,
        mut results: schema::SavedFaultsResults,
    ) -> Result<(), capnp::Error> {
        self.operator.require_login().await?;
        if let Some(faults) = &self.services.saved_faults {
            let (ledger, now_millis) = faults.ledger();
            results.get().set_ledger(ledger);
            results.get().set_now_millis(now_millis);
        }
        Ok(())
    }

    async fn hold(
        self: Rc<Self>,
        _: schema::HoldParams,
        mut results: schema::HoldResults,
    ) -> Result<(), capnp::Error> {
        self.operator.require_owner("hold", "Fork")?;
        let hold = Hold::begin(self.services.gate.clone(), self.services.save_messages.clone())?;
        results.get().set_hold(capnp_rpc::new_client(hold));
        Ok(())
    }
}
