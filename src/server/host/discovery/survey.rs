//! Requests to the other hosts: the client side of `Discovery` in `peer.capnp`.

use std::time::Duration;

use futures::future::join_all;

use super::description::{self, read_text};
use crate::discovery::peer_connector::{PeerConnector, Reach};
use kvraft_config::HostPort;
use kvraft_net::rate_limit::LogThrottle;
use kvraft_net::tls::Credentials;
use kvraft_replica::hosts::{Answer, Description, Founder};
use kvraft_rpc::{Connection, Limits};
use kvraft_schema::peer_capnp::{discovery, peer};
use kvraft_text::unix_millis;
use kvraft_types::{ClusterId, NodeId};

/// Time limit for a description. The limits of the connector add up to less.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Time limit for joining. It includes the leader's request for a description.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);

/// Difference between two hosts' clocks from which on it is reported.
const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_secs(60);

/// Minimum interval between two such reports.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// Client of the other hosts.
pub struct Surveyor {
    tls: Option<Credentials>,
    clock_warnings: LogThrottle,
}

impl Surveyor {
    pub fn new(tls: Option<Credentials>) -> Surveyor {
        Surveyor { tls, clock_warnings: LogThrottle::new(WARNING_INTERVAL) }
    }

    /// Asks all hosts that `own` lists at once, and takes `own` as this host's answer.
    pub async fn ask_all(&self, own: &Description) -> Vec<Answer> {
        let ask = async |host: &HostPort| match *host == own.host {
            true => (host.clone(), Ok(own.clone())),
            false => (host.clone(), self.describe(host).await),
        };
        join_all(own.peers.iter().map(ask)).await
    }

    /// Asks `hosts` at once.
    pub async fn ask(&self, hosts: impl IntoIterator<Item = &HostPort>) -> Vec<Answer> {
        let ask = async |host: &HostPort| (host.clone(), self.describe(host).await);
        join_all(hosts.into_iter().map(ask)).await
    }

    pub async fn describe(&self, host: &HostPort) -> Result<Description, String> {
        let describe = async |discovery: discovery::Client| {
            let answer = discovery.describe_request().send().promise.await?;
            description::read(answer.get()?.get_description()?)
        };
        let description = self.call(host, DESCRIBE_TIMEOUT, describe).await?;
        if description.host != *host {
            let other = description.host;
            return Err(format!("that is {other}: an address is wrong, or a host is listed twice"));
        }
        if let Some(warning) = clock_warning(&description, unix_millis())
            && self.clock_warnings.allow().is_some()
        {
            tracing::warn!("{warning}");
        }
        Ok(description)
    }

    /// Asks `leader` to add the empty disk `own`, and returns the new id.
    pub async fn join(&self, leader: &HostPort, own: &Founder) -> Result<NodeId, String> {
        let join = async |discovery: discovery::Client| {
            let mut request = discovery.join_request();
            request.get().set_host(own.host.to_string());
            request.get().set_disk(own.disk);
            let answer = request.send().promise.await?;
            Ok(match answer.get()?.get_node() {
                0 => Err(read_text(answer.get()?.get_refused())?),
                node => Ok(NodeId(node)),
            })
        };
        self.call(leader, JOIN_TIMEOUT, join).await?
    }

    async fn call<T>(
        &self,
        host: &HostPort,
        timeout: Duration,
        call: impl AsyncFnOnce(discovery::Client) -> capnp::Result<T>,
    ) -> Result<T, String> {
        let called = async {
            let mut connector = PeerConnector::new(&host.into(), Reach::Anywhere);
            // Certificates name only the host here, so the cluster's id is not used.
            let socket = connector.connect_as_peer(ClusterId(0), self.tls.as_ref()).await?;
            let (peer, _connection) = Connection::open::<peer::Client>(socket, Limits::default());
            let discovery = peer.discovery_request().send().pipeline.get_discovery();
            call(discovery).await.map_err(|error| match error.kind {
                capnp::ErrorKind::Unimplemented => "it does not run with --peers".to_owned(),
                capnp::ErrorKind::Disconnected => "it closed the connection".to_owned(),
                capnp::ErrorKind::Failed => error.extra.replace("remote exception: ", ""),
                _ => error.to_string(),
            })
        };
        let late = |_| format!("it took longer than {timeout:?}");
        tokio::time::timeout(timeout, called).await.map_err(late)?
    }
}

fn clock_warning(other: &Description, own_millis: u64) -> Option<String> {
    let difference = Duration::from_secs(other.unix_millis.abs_diff(own_millis) / 1000);
    let direction = if other.unix_millis > own_millis { "ahead of" } else { "behind" };
    (difference >= MAX_CLOCK_DIFFERENCE).then(|| {
        format!(
            "the clock of {} is {} {direction} this host's. Consensus does not depend on it, but \
             certificates and tokens do: synchronise the clocks",
            other.host,
            kvraft_text::units::short_duration(difference)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_replica::hosts::HostState;

    #[test]
    fn a_clock_that_is_ten_minutes_off_is_named() {
        let (host, state) = (
            HostPort::parse("h2", 1).unwrap(),
            HostState::Empty { disk: 1, obstacle: None, backup: None },
        );
        let other =
            Description { host, peers: Vec::new(), unix_millis: 1_000_000, max_version: 8, state };
        assert_eq!(clock_warning(&other, 1_059_000), None);
        let warning = clock_warning(&other, 1_600_000).unwrap();
        assert!(warning.starts_with("the clock of h2:1 is 10m"), "{warning}");
        assert!(clock_warning(&other, 400_000).unwrap().contains("ahead of"));
    }
}
