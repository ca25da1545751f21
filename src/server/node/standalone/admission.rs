//! The leader's side of joining: it gives an empty host a new id.

use std::time::Duration;

use tokio::sync::Mutex;

use super::host::Host;
use crate::hosting::NodeHandle;
use kvraft_kv::protocol::{AdminRequest, AdminResult};
use kvraft_net::tls::Remote;
use kvraft_replica::hosts::admission::plan;
use kvraft_replica::hosts::{Founder, HostState};
use kvraft_types::NodeId;

/// Time limit for the change of the configuration.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Admits one host at a time.
#[derive(Default)]
pub struct Admission(Mutex<()>);

impl Admission {
    /// Returns the new id of `disk`, for which `remote` asks, or the reason for the refusal.
    pub async fn admit(
        &self,
        (host, node): (&Host, &NodeHandle),
        remote: &Remote,
        disk: &Founder,
    ) -> Result<NodeId, String> {
        let new = &disk.host;
        if let Some(info) = remote.certificate.as_ref().map(|it| &it.info)
            && !info.is_for_host(new)
        {
            let names = info.describe_hosts();
            return Err(format!(
                "the host claims to be {new}, but its certificate {info} is {names}"
            ));
        }
        if !host.peers().contains(new) {
            return Err(format!("{new} is not among the peers of {}: list it there", host.own));
        }
        let _turn = self.0.try_lock().map_err(|_| "another host is joining".to_owned())?;
        // A late request, or one from a host with the wrong name, must not remove a working member.
        let answer = host.surveyor.describe(new).await;
        match answer.map_err(|why| format!("the leader gets no answer from {new}: {why}"))?.state {
            HostState::Empty { disk: number, backup: None, .. } if number == disk.disk => {}
            _ => return Err(format!("another process answers at {new}: is --host right?")),
        }
        let (id, changes) = plan(&(node.state)(), new)?;
        tracing::info!("{new} has no data, and joins as node {id}");
        let request = AdminRequest::ChangeMembership { changes };
        match node.operators.submit(request, CHANGE_TIMEOUT).await {
            AdminResult::Done(_) => Ok(id),
            AdminResult::Refused { message, .. } | AdminResult::Unknown(message) => Err(message),
        }
    }
}
