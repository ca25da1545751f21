//! Named clients of a test's cluster, and their faults.

use std::time::Duration;

use super::faults::OWNER;
use super::{Cluster, TIMEOUT, TestError};
use kvraft_chaos::FaultId;
use kvraft_chaos::client::{ClientFault, ClientFaultSpec, ClientInjection};
use kvraft_config::Address;
use kvraft_control::named_clients;
use kvraft_net::tls::cluster_mode;
use kvraft_supervisor::launch::with_leader;

/// Endpoints that belong to one client, in the order of the nodes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NamedClient {
    /// URLs for clients of etcd's API.
    pub etcd_endpoints: Vec<String>,
    /// Addresses for the native client.
    pub endpoints: Vec<Address>,
}

impl Cluster {
    /// Returns the endpoints of the client `name`, which faults can then single out.
    ///
    /// ```no_run
    /// use kvraft::testing::{ClientFaultKind, ClientFaultSpec, Cluster};
    ///
    /// let cluster = Cluster::start(3)?;
    /// let endpoints = cluster.named_client("worker")?.etcd_endpoints;
    /// let kind = ClientFaultKind::LoseResponse { reset: true };
    /// let mut spec = ClientFaultSpec::new("worker", kind);
    /// spec.key = Some("jobs/7".into());
    /// let fault = cluster.inject_client(spec, None)?;
    /// // Run your program against `endpoints` here.
    /// cluster.wait_fired(fault, 1)?;
    /// # Ok::<(), kvraft::testing::TestError>(())
    /// ```
    pub fn named_client(&self, name: &str) -> Result<NamedClient, TestError> {
        self.block_on(async {
            let ports = named_clients::add(&self.supervisor().await?, name).await?;
            let scheme = cluster_mode(&self.directory).scheme();
            Ok(NamedClient {
                etcd_endpoints: ports.iter().map(|it| format!("{scheme}://{it}")).collect(),
                endpoints: ports.into_iter().map(Address::Tcp).collect(),
            })
        })
    }

    /// Starts a fault of a named client. It ends with its count, its `duration`, or
    /// [`heal`](Self::heal).
    pub fn inject_client(
        &self,
        spec: ClientFaultSpec,
        duration: Option<Duration>,
    ) -> Result<FaultId, TestError> {
        let duration_millis = duration.map(|it| it.as_millis() as u64);
        let (clients, by) = (vec![spec], OWNER.to_owned());
        let injection = ClientInjection { clients, duration_millis, by, ..Default::default() };
        self.block_on(async {
            let supervisor = self.supervisor().await?;
            let inject = || named_clients::inject(&supervisor, &injection, true, None);
            Ok(with_leader(&supervisor, inject).await?.id)
        })
    }

    /// Waits until a fault of a client has fired `times` times. Fails if it ends before that.
    pub fn wait_fired(&self, fault: FaultId, times: u64) -> Result<(), TestError> {
        self.block_on(async {
            let supervisor = self.supervisor().await?;
            named_clients::wait_until_fired(&supervisor, fault, times, false, TIMEOUT).await?;
            Ok(())
        })
    }

    /// Returns the faults of named clients that are active or have recently ended.
    pub fn client_faults(&self) -> Result<Vec<ClientFault>, TestError> {
        self.block_on(async {
            Ok(named_clients::status(&self.supervisor().await?).await?.client_faults)
        })
    }
}
