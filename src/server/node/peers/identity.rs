//! Checks of a peer's certificate against the node and the address that it claims.
//!
//! Only the log and the operator say who a node is. An announced address says where its answers go,
//! and never decides whether a certificate is accepted.

use super::Peers;
use crate::hosting::KnownHosts;
use crate::peer::WireFormat;
use kvraft_config::{HostPort, PeerEndpoint, PeerUrls};
use kvraft_net::tls::CertificateInfo;
use kvraft_types::NodeId;

impl<C: WireFormat> Peers<C> {
    /// Checks that the holder of a verified certificate may speak as node `from`.
    ///
    /// Any node of this cluster may speak as a node that is not known here. A node whose log is
    /// behind must hear a leader that joined later, and the votes of unknown nodes do not count.
    pub fn authenticate(&self, from: NodeId, certificate: &CertificateInfo) -> Result<(), String> {
        let configured = self.addresses.configured(from);
        let given = if configured.is_none() { self.given_address(from) } else { None };
        let urls = configured.or(given.as_ref());
        let is_valid = match (urls, &self.options.hosts) {
            (Some(urls), _) => self.names_any(certificate, urls),
            (None, Some(hosts)) => self.is_for_known_host(certificate, hosts),
            (None, None) => certificate.peer_names.iter().any(|it| it.cluster == self.cluster),
        };
        if is_valid {
            return Ok(());
        }
        let at = urls.map(|urls| format!(" at {urls}"));
        let (claim, names) = match self.options.hosts {
            Some(_) => (at.unwrap_or(" on a listed host".to_owned()), certificate.describe_hosts()),
            None => (
                format!(" of cluster {}{}", self.cluster.0, at.unwrap_or_default()),
                certificate.describe_peer_names(),
            ),
        };
        Err(format!(
            "the sender claims to be node {from}{claim}, but its certificate {certificate} is \
             {names}"
        ))
    }

    /// Returns those of the `urls` that the certificate names, if there are any.
    pub(super) fn certified(
        &self,
        certificate: &CertificateInfo,
        urls: &PeerUrls,
    ) -> Option<PeerUrls> {
        let named = urls.iter().filter(|url| self.names(certificate, &url.place));
        PeerUrls::from_urls(&named.map(|url| url.text.clone()).collect::<Vec<_>>())
    }

    /// Standalone nodes have ordinary certificates. Clients have those too, so only a listed host
    /// or that of a member may speak as an unknown node.
    fn is_for_known_host(&self, certificate: &CertificateInfo, hosts: &KnownHosts) -> bool {
        let mut members = self.current().filter_map(|(id, _)| self.addresses.configured(*id));
        hosts.listed.borrow().iter().any(|host| certificate.is_for_host(host))
            || members.any(|urls| self.names_any(certificate, urls))
    }

    fn names_any(&self, certificate: &CertificateInfo, urls: &PeerUrls) -> bool {
        urls.iter().any(|url| self.names(certificate, &url.place))
    }

    fn names(&self, certificate: &CertificateInfo, place: &PeerEndpoint) -> bool {
        match self.options.hosts {
            Some(_) => HostPort::of(place).is_some_and(|host| certificate.is_for_host(&host)),
            None => certificate.peer_names.iter().any(|name| name.matches(self.cluster, place)),
        }
    }
}
