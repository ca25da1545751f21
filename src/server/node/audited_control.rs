//! The control socket's entries in the audit log.
//!
//! Only the cluster's owner can connect, and the owner can also read the data on disk. So these
//! requests need no login, and the record names the connection's user ID and process.

use std::rc::Rc;

use super::control_server::ControlServer;
use super::hold::{Hold, SaveMessages};
use super::inbox::Gate;
use super::saved_faults::SavedFaults;
use kvraft_access::ConnectionAccess;
use kvraft_control::{MemberAddress, NodeStatus, read_changes};
use kvraft_health::Condition;
use kvraft_schema::control_capnp::node as schema;

/// Parts of the node that all connections of operators share.
pub struct ControlServices {
    pub server: Rc<ControlServer>,
    /// Returns the condition that belongs to the current status.
    pub condition: Box<dyn Fn(&NodeStatus) -> Condition>,
    pub members: Box<dyn Fn() -> Vec<MemberAddress>>,
    /// `None` if a supervisor keeps the faults.
    pub saved_faults: Option<SavedFaults>,
    pub gate: Rc<Gate>,
    pub save_messages: SaveMessages,
}

impl ControlServices {
    pub fn write_status(&self, mut results: schema::StatusResults) {
        let mut status = (self.server.status)();
        status.condition = Some((self.condition)(&status));
        status.write_response(results.get());
    }

    pub fn write_members(&self, mut results: schema::MembersResults) {
        let members = (self.members)();
        let mut list = results.get().init_members(members.len() as u32);
        for (at, member) in (0..).zip(&members) {
            let mut to = list.reborrow().get(at);
            to.set_node(member.node.0);
            to.set_peer(&member.peer);
            to.set_client_url(&member.client_url);
        }
    }

    pub fn write_ledger(&self, mut results: schema::SavedFaultsResults) {
        if let Some((ledger, now_millis)) = self.saved_faults.as_ref().map(SavedFaults::ledger) {
            results.get().set_ledger(ledger);
            results.get().set_now_millis(now_millis);
        }
    }
}

/// Server for one connection, which records each request that changes or copies something.
pub struct AuditedControl {
    pub services: Rc<ControlServices>,
    pub access: Rc<ConnectionAccess>,
}

impl AuditedControl {
    pub fn into_capability(self) -> capnp::capability::Client {
        capnp_rpc::new_client::<schema::Client, _>(self).client
    }
}

impl schema::Server for AuditedControl {
    async fn status(
        self: Rc<Self>,
        _: schema::StatusParams,
        results: schema::StatusResults,
    ) -> Result<(), capnp::Error> {
        self.services.write_status(results);
        Ok(())
    }

    async fn shutdown(
        self: Rc<Self>,
        params: schema::ShutdownParams,
        results: schema::ShutdownResults,
    ) -> Result<(), capnp::Error> {
        self.access.record_owners_request("Shutdown", None);
        Rc::clone(&self.services.server).shutdown(params, results).await
    }

    async fn transfer(
        self: Rc<Self>,
        params: schema::TransferParams,
        results: schema::TransferResults,
    ) -> Result<(), capnp::Error> {
        let to = params.get()?.get_to().to_string();
        self.access.record_owners_request("MoveLeader", Some(&to));
        Rc::clone(&self.services.server).transfer(params, results).await
    }

    async fn change_membership(
        self: Rc<Self>,
        params: schema::ChangeMembershipParams,
        results: schema::ChangeMembershipResults,
    ) -> Result<(), capnp::Error> {
        let changes = read_changes(params.get()?.get_changes()?).map(|it| format!("{it:?}"));
        self.access.record_owners_request("ChangeMembership", changes.as_deref().ok());
        Rc::clone(&self.services.server).change_membership(params, results).await
    }

    async fn take_snapshot(
        self: Rc<Self>,
        params: schema::TakeSnapshotParams,
        results: schema::TakeSnapshotResults,
    ) -> Result<(), capnp::Error> {
        self.access.record_owners_request("TakeSnapshot", None);
        Rc::clone(&self.services.server).take_snapshot(params, results).await
    }

    async fn open_snapshot(
        self: Rc<Self>,
        params: schema::OpenSnapshotParams,
        results: schema::OpenSnapshotResults,
    ) -> Result<(), capnp::Error> {
        self.access.record_owners_request("Snapshot", None);
        Rc::clone(&self.services.server).open_snapshot(params, results).await
    }

    async fn set_faults(
        self: Rc<Self>,
        params: schema::SetFaultsParams,
        results: schema::SetFaultsResults,
    ) -> Result<(), capnp::Error> {
        self.access.record_owners_request("SetFaults", None);
        Rc::clone(&self.services.server).set_faults(params, results).await
    }

    async fn members(
        self: Rc<Self>,
        _: schema::MembersParams,
        results: schema::MembersResults,
    ) -> Result<(), capnp::Error> {
        self.services.write_members(results);
        Ok(())
    }

    async fn save_faults(
        self: Rc<Self>,
        params: schema::SaveFaultsParams,
        mut results: schema::SaveFaultsResults,
    ) -> Result<(), capnp::Error> {
        self.access.record_owners_request("SetFaults", None);
        let params = params.get()?;
        let (table, ledger) = (params.get_table()?.to_str()?, params.get_ledger()?.to_string()?);
        let saved = match &self.services.saved_faults {
            Some(faults) => faults.save(table, ledger, params.get_now_millis()),
            None => Err("this node takes faults only from its supervisor".to_owned()),
        };
        results.get().set_refused(saved.err().unwrap_or_default());
        Ok(())
    }

    async fn hold(
        self: Rc<Self>,
        _: schema::HoldParams,
        mut results: schema::HoldResults,
    ) -> Result<(), capnp::Error> {
        self.access.record_owners_request("Fork", None);
        let hold = Hold::begin(self.services.gate.clone(), self.services.save_messages.clone())?;
        results.get().set_hold(capnp_rpc::new_client(hold));
        Ok(())
    }

    async fn saved_faults(
        self: Rc<Self>,
        _: schema::SavedFaultsParams,
        results: schema::SavedFaultsResults,
    ) -> Result<(), capnp::Error> {
        self.services.write_ledger(results);
        Ok(())
    }
}
