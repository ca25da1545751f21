//! The control socket's entries in the audit log.
//!
//! Only the cluster's owner can connect, and the owner can also read the data on disk. So these
//! requests need no login, and the record names the connection's user ID and process.

use std::rc::Rc;

use super::control_server::ControlServer;
use kvraft_api::access::ConnectionAccess;
use kvraft_api::control::read_changes;
use kvraft_schema::control_capnp::node as schema;

/// Server for one connection, which records each request that changes or copies something.
pub struct AuditedControl {
    pub server: Rc<ControlServer>,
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
        params: schema::StatusParams,
        results: schema::StatusResults,
    ) -> Result<(), capnp::Error> {
        Rc::clone(&self.server).status(params, results).await
    }

    async fn shutdown(
        self: Rc<Self>,
        params: schema::ShutdownParams,
        results: schema::ShutdownResults,
    ) -> Result<(), capnp::Error> {
        self.access.record_owners_request("Shutdown", None);
        Rc::clone(&self.server).shutdown(params, results).await
    }

    async fn transfer(
        self: Rc<Self>,
        params: schema::TransferParams,
        results: schema::TransferResults,
    ) -> Result<(), capnp::Error> {
        let to = params.get()?.get_to().to_string();
        self.access.record_owners_request("MoveLeader", Some(&to));
        Rc::clone(&self.server).transfer(params, results).await
    }

    async fn change_membership(
        self: Rc<Self>,
        params: schema::ChangeMembershipParams,
        results: schema::ChangeMembershipResults,
    ) -> Result<(), capnp::Error> {
        let changes = read_changes(params.get()?.get_changes()?).map(|it| format!("{it:?}"));
        self.access.record_owners_request("ChangeMembership", changes.as_deref().ok());
        Rc::clone(&self.server).change_membership(params, results).await
    }

    async fn take_snapshot(
        self: Rc<Self>,
        params: schema::TakeSnapshotParams,
        results: schema::TakeSnapshotResults,
    ) -> Result<(), capnp::Error> {
        self.access.record_owners_request("Defragment", None);
        Rc::clone(&self.server).take_snapshot(params, results).await
    }

    async fn open_snapshot(
        self: Rc<Self>,
        params: schema::OpenSnapshotParams,
        results: schema::OpenSnapshotResults,
    ) -> Result<(), capnp::Error> {
        self.access.record_owners_request("Snapshot", None);
        Rc::clone(&self.server).open_snapshot(params, results).await
    }

    async fn set_faults(
        self: Rc<Self>,
        params: schema::SetFaultsParams,
        results: schema::SetFaultsResults,
    ) -> Result<(), capnp::Error> {
        self.access.record_owners_request("SetFaults", None);
        Rc::clone(&self.server).set_faults(params, results).await
    }
}
