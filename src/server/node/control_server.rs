//! Server side of `control.capnp`, for the supervisor and for operators.

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use super::admin_log;
use super::admin_metrics::AdminMetrics;
use super::admin_requests::InFlightAdminRequests;
use super::faults::Faults;
use super::shutdown::Shutdown;
use super::snapshot_file::SnapshotFile;
use kvraft_chaos::FaultTable;
use kvraft_control::{NodeStatus, admin_timeout, read_changes, write_outcome};
use kvraft_protocol::{AdminRequest, AdminResult};
use kvraft_schema::control_capnp::node as schema;
use kvraft_types::NodeId;

/// Server shared by all connections of the node.
pub struct ControlServer {
    /// Returns the status of the node.
    pub status: Box<dyn Fn() -> NodeStatus>,
    pub stop: Rc<Shutdown>,
    pub operators: Rc<InFlightAdminRequests>,
    pub faults: Rc<Faults>,
    pub metrics: AdminMetrics,
    /// Directory of this node.
    pub directory: PathBuf,
}

impl ControlServer {
    async fn submit(&self, request: AdminRequest, timeout: Duration) -> AdminResult {
        let result = self.operators.submit(request.clone(), timeout).await;
        self.metrics.ended(&request, &result);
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
        (self.status)().write(results.get().init_status());
        Ok(())
    }

    async fn shutdown(
        self: Rc<Self>,
        _: schema::ShutdownParams,
        _: schema::ShutdownResults,
    ) -> Result<(), capnp::Error> {
        self.stop.ask("an operator");
        self.stop.taken().await;
        Ok(())
    }

    async fn transfer(
        self: Rc<Self>,
        params: schema::TransferParams,
        mut results: schema::TransferResults,
    ) -> Result<(), capnp::Error> {
        let params = params.get()?;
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
        let timeout = admin_timeout(params.get_timeout_millis());
        let result = match read_changes(params.get_changes()?) {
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
        let timeout = admin_timeout(params.get()?.get_timeout_millis());
        let result = self.submit(AdminRequest::TakeSnapshot, timeout).await;
        if params.get()?.get_discard_log() && matches!(result, AdminResult::Done(_)) {
            self.operators.discard_log();
        }
        write_outcome(&result, results.get().init_outcome());
        Ok(())
    }

    async fn open_snapshot(
        self: Rc<Self>,
        _: schema::OpenSnapshotParams,
        mut results: schema::OpenSnapshotResults,
    ) -> Result<(), capnp::Error> {
        match SnapshotFile::newest(&self.directory) {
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
        match FaultTable::from_json(params.get()?.get_table()?.to_str()?) {
            Ok(table) => self.faults.set(table),
            Err(why) => results.get().set_refused(why),
        }
        Ok(())
    }
}
