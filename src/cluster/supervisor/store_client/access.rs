//! Creation of clients. Each must know its cluster, its user and whether nodes may lie before its
//! first request.

use kvraft_client::{Client, ClientError, Options};
use kvraft_config::PeerEndpoint;
use kvraft_net::login::Login;
use kvraft_net::tls::Credentials;
use kvraft_types::ClusterId;

/// A client's credentials, and its expectations of the cluster.
#[derive(Clone, Default)]
pub struct Access {
    /// The only cluster whose answers count, if it is known.
    pub cluster: Option<ClusterId>,
    pub tls: Option<Credentials>,
    pub login: Option<Login>,
    pub nodes_may_lie: bool,
}

impl Access {
    /// Connects to the native API at `places`.
    pub async fn connect(
        &self,
        places: &[PeerEndpoint],
        options: Options,
    ) -> Result<Client, ClientError> {
        let client =
            Client::connect_to_cluster(self.cluster, places, options, self.tls.clone()).await?;
        client.set_login(self.login.clone());
        if self.nodes_may_lie {
            client.expect_liars();
        }
        Ok(client)
    }

    /// Creates a client of etcd's API, without connecting yet.
    pub fn etcd_client(
        &self,
        endpoints: impl IntoIterator<Item = String>,
        options: kvraft_etcd_client::Options,
    ) -> Result<kvraft_etcd_client::Client, String> {
        let client = kvraft_etcd_client::Client::with_tls(endpoints, options, self.tls.as_ref())?;
        if let Some(cluster) = self.cluster {
            client.expect_cluster(cluster);
        }
        Ok(client.with_login(self.login.clone()))
    }
}
