//! Finds out whether kvraft or etcd serves the endpoints of a command.

use std::time::Duration;

use tokio::time::sleep;

use kvraft_config::Endpoint;
use kvraft_etcd_client::{Client, Options, is_etcd};
use kvraft_net::tls::Credentials;

/// Head start of the native protocol, which spares a nearby kvraft node the second connection.
const PROBE_DELAY: Duration = Duration::from_millis(25);

/// Connection to the store that has answered.
pub enum Connected<T> {
    Kvraft(T),
    /// Has the client that found the etcd. It has no login.
    Etcd(Client),
}

/// Returns the result of `native`, an attempt to connect to kvraft, unless the endpoints turn out
/// to be etcd's. Both are tried at once, because etcd does not answer the native protocol at all.
pub async fn connect<T, E>(
    endpoints: &[Endpoint],
    tls: Option<&Credentials>,
    timeout: Duration,
    native: impl Future<Output = Result<T, E>>,
) -> Result<Connected<T>, E> {
    let probe = async {
        let host = |it: &Endpoint| matches!(it, Endpoint::Host { .. }).then(|| it.to_string());
        let hosts: Vec<_> = endpoints.iter().map(host).collect::<Option<_>>()?;
        let options = Options::default().with_timeout(timeout);
        let client = Client::with_tls(hosts, options, tls).ok()?;
        sleep(PROBE_DELAY).await;
        is_etcd(&client).await.then_some(Connected::Etcd(client))
    };
    tokio::pin!(native, probe);
    tokio::select! {
        biased;
        connected = &mut native => match connected {
            Ok(connection) => Ok(Connected::Kvraft(connection)),
            Err(error) => probe.await.ok_or(error),
        },
        found = &mut probe => match found {
            Some(etcd) => Ok(etcd),
            None => native.await.map(Connected::Kvraft),
        },
    }
}
