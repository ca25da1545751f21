//! Clusters that get advice, and ways to reach them. A suggested command must bring its own
//! options, so no caller here has a variable that selects the cluster.

use crate::support::cluster::Builder;
use crate::support::{Caller, Kind, TestCluster};

/// Directory of the certificate of [`start_with_tls`], below the home.
pub const ETCD_TLS: &str = "pki/tls/127.0.0.1";

/// The long timeout avoids elections, because a suggested command gets only one attempt.
pub fn external_etcd(members: u32) -> Builder {
    TestCluster::builder(Kind::ExternalEtcd, members).etcd_flags("--election-timeout=2000")
}

/// Starts an etcd whose certificate lasts for the time `valid`. It does not wait for the members.
pub fn start_with_tls(etcd: Builder, valid: &str) -> TestCluster {
    let flags = format!("--cert-file={ETCD_TLS}/tls.crt --key-file={ETCD_TLS}/tls.key");
    let mut cluster = etcd.etcd_flags(&flags).without_starting();
    with_only(&cluster, "").ok(&format!("certs hosts 127.0.0.1 --dir pki --valid {valid}"));
    cluster.start_missing_nodes();
    cluster
}

/// Starts an etcd whose members all advertise the address of the first, which alone can be found.
pub fn start_behind_tunnel(etcd: Builder) -> TestCluster {
    let mut cluster = etcd.without_starting();
    let flag = format!(" --advertise-client-urls http://{}", cluster.endpoint(1));
    cluster.hosts.iter_mut().for_each(|host| host.options += &flag);
    cluster.start_missing_nodes();
    cluster.wait_for_reads();
    cluster
}

/// Returns a caller in the home directory that finds the cluster only through `options`.
pub fn with_only(cluster: &TestCluster, options: &str) -> Caller {
    let stranger =
        cluster.without_variable("KVRAFT_ENDPOINTS").with_variable("KVRAFT_NAME", "other");
    stranger.in_directory(cluster.path()).with_options(options)
}

/// Returns a caller that names a supervised cluster, while its environment names another.
pub fn by_name(cluster: &TestCluster) -> Caller {
    with_only(cluster, "--name default")
}

/// Returns a caller that also reaches each standalone node's control socket, as ssh would.
pub fn through_shell(cluster: &TestCluster) -> Caller {
    let data = cluster.file("{host}");
    cluster.at(1).with_options(&format!("--exec 'kvnode control --data {data}'"))
}
