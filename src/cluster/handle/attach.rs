//! The first contact with a cluster at endpoints, which shows how it can be managed.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::etcd_cluster::EtcdCluster;
use super::{ClusterHandle, Kind};
use kvraft_supervisor::failure::Failure;
use kvraft_supervisor::remote::{AttachError, Attachment, RemoteOptions};
use kvraft_supervisor::store_client::probe::{self, Connected};

/// Time limit for an etcd to show that it is one.
const ETCD_TIMEOUT: Duration = Duration::from_secs(2);

/// Pause between two attempts to reach a cluster that may still be starting.
const RETRY_DELAY: Duration = Duration::from_millis(200);

pub async fn attach(
    cluster: &ClusterHandle,
    exec: Option<Vec<String>>,
    timeout: Duration,
) -> Result<Kind, Failure> {
    let tls = cluster.credentials(None)?;
    crate::check_schemes(&cluster.selection.endpoints, tls.as_ref())?;
    let endpoints = cluster.selection.endpoints.clone();
    let options = RemoteOptions { endpoints, tls, login: cluster.login()?, exec };
    let deadline = Instant::now() + timeout;
    let _progress = cluster.operator.begin("connecting");
    loop {
        let native = Attachment::open(options.clone());
        match probe::connect(&options.endpoints, options.tls.as_ref(), ETCD_TIMEOUT, native).await {
            Ok(Connected::Kvraft(attachment)) => return Ok(Kind::Attached(Box::new(attachment))),
            Ok(Connected::Etcd(_)) if options.exec.is_some() => {
                return Err(Failure::needs_kvraft("reaching the hosts through --ssh or --exec"));
            }
            Ok(Connected::Etcd(client)) => {
                return Ok(Kind::ForeignEtcd(EtcdCluster::new(cluster, &client)?));
            }
            Err(AttachError::Unreachable(_)) if Instant::now() < deadline => {
                sleep(RETRY_DELAY).await
            }
            Err(AttachError::Unreachable(failure) | AttachError::Failed(failure)) => {
                return Err(failure);
            }
        }
    }
}
