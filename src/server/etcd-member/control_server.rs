//! Server side of `control.capnp`, as far as etcd can serve it.

use std::rc::Rc;

use crate::admin;
use crate::status::Member;
use kvraft_chaos::FaultTable;
use kvraft_control::{admin_timeout, read_changes, write_outcome};
use kvraft_schema::control_capnp::node as schema;
use kvraft_types::NodeId;

pub struct ControlServer(pub Rc<Member>);

fn failed(why: impl std::fmt::Display) -> capnp::Error {
    capnp::Error::failed(why.to_string())
}

impl schema::Server for ControlServer {
    async fn status(
        self: Rc<Self>,
        _: schema::StatusParams,
        mut results: schema::StatusResults,
    ) -> capnp::Result<()> {
        self.0.report(&*self.0.observe().await.map_err(failed)?).write_response(results.get());
        Ok(())
    }

    async fn transfer(
        self: Rc<Self>,
        params: schema::TransferParams,
        mut results: schema::TransferResults,
    ) -> capnp::Result<()> {
        let params = params.get()?;
        let to = Some(NodeId(params.get_to())).filter(|to| to.0 != 0);
        let result = admin::transfer(&self.0, to, admin_timeout(params.get_timeout_millis())).await;
        write_outcome(&result.map_err(failed)?, results.get().init_outcome());
        Ok(())
    }

    async fn change_membership(
        self: Rc<Self>,
        params: schema::ChangeMembershipParams,
        mut results: schema::ChangeMembershipResults,
    ) -> capnp::Result<()> {
        let params = params.get()?;
        let changes = read_changes(params.get_changes()?).map_err(failed)?;
        let result = admin::change(&self.0, &changes, admin_timeout(params.get_timeout_millis()));
        write_outcome(&result.await.map_err(failed)?, results.get().init_outcome());
        Ok(())
    }

    async fn set_faults(
        self: Rc<Self>,
        params: schema::SetFaultsParams,
        _: schema::SetFaultsResults,
    ) -> capnp::Result<()> {
        let table = FaultTable::from_json(params.get()?.get_table()?.to_str()?).map_err(failed)?;
        self.0.faults.set(table).map_err(failed)
    }
}
