//! The admin protocol on the port for clients: `Client.admin` in `client.capnp`.
//!
//! It offers nothing that etcd's API does not, and requires the same rights. Stopping the node and
//! injecting faults are left to the control socket.

use std::rc::Rc;
use std::time::Duration;

use super::audited_control::ControlServices;
use kvraft_access::{Access, AccessError, Action};
use kvraft_consensus::MembershipChange;
use kvraft_control::{NOT_ALLOWED, read_changes};
use kvraft_kv::auth::Requirement;
use kvraft_schema::control_capnp::node as schema;

/// Time limit for catching up with the leader's users and roles.
pub const ACCESS_TIMEOUT: Duration = Duration::from_secs(2);

/// Server for one caller.
pub struct RemoteControl {
    pub services: Rc<ControlServices>,
    pub access: Access,
}

pub fn denied(error: AccessError) -> capnp::Error {
    capnp::Error::failed(format!("{NOT_ALLOWED}{error}"))
}

impl RemoteControl {
    /// Tools ask several times a second, so only a refusal is recorded.
    pub async fn require_login(&self) -> Result<(), capnp::Error> {
        self.access.connection.check_local_user().map_err(denied)?;
        let action = Action::Call("Status");
        self.access.precheck(Requirement::Login, action, ACCESS_TIMEOUT).await.map_err(denied)
    }

    async fn require_root(&self, name: &str, target: Option<&str>) -> Result<(), capnp::Error> {
        let action = Action::Admin(name, target);
        self.access.admit(action).map_err(denied)?;
        self.access.connection.wait_to_serve(ACCESS_TIMEOUT).await.map_err(denied)?;
        self.access.require(Requirement::Root, action, ACCESS_TIMEOUT).await.map_err(denied)
    }
}

impl schema::Server for RemoteControl {
    async fn status(
        self: Rc<Self>,
        _: schema::StatusParams,
        results: schema::StatusResults,
    ) -> Result<(), capnp::Error> {
        self.require_login().await?;
        self.services.write_status(results);
        Ok(())
    }

    async fn members(
        self: Rc<Self>,
        _: schema::MembersParams,
        results: schema::MembersResults,
    ) -> Result<(), capnp::Error> {
        self.require_login().await.map(|()| self.services.write_members(results))
    }

    async fn saved_faults(
        self: Rc<Self>,
        _: schema::SavedFaultsParams,
        results: schema::SavedFaultsResults,
    ) -> Result<(), capnp::Error> {
        self.require_login().await.map(|()| self.services.write_ledger(results))
    }

    async fn transfer(
        self: Rc<Self>,
        params: schema::TransferParams,
        results: schema::TransferResults,
    ) -> Result<(), capnp::Error> {
        let to = params.get()?.get_to().to_string();
        self.require_root("MoveLeader", Some(&to)).await?;
        Rc::clone(&self.services.server).transfer(params, results).await
    }

    async fn change_membership(
        self: Rc<Self>,
        params: schema::ChangeMembershipParams,
        results: schema::ChangeMembershipResults,
    ) -> Result<(), capnp::Error> {
        let changes = read_changes(params.get()?.get_changes()?).unwrap_or_default();
        let [MembershipChange::Remove { node }] = changes[..] else {
            return Err(capnp::Error::failed("this port only removes single members".to_owned()));
        };
        self.require_root("MemberRemove", Some(&node.to_string())).await?;
        Rc::clone(&self.services.server).change_membership(params, results).await
    }

    async fn take_snapshot(
        self: Rc<Self>,
        params: schema::TakeSnapshotParams,
        results: schema::TakeSnapshotResults,
    ) -> Result<(), capnp::Error> {
        self.require_root("TakeSnapshot", None).await?;
        Rc::clone(&self.services.server).take_snapshot(params, results).await
    }

    async fn open_snapshot(
        self: Rc<Self>,
        params: schema::OpenSnapshotParams,
        results: schema::OpenSnapshotResults,
    ) -> Result<(), capnp::Error> {
        self.require_root("Snapshot", None).await?;
        Rc::clone(&self.services.server).open_snapshot(params, results).await
    }
}
