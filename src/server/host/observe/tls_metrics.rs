//! Metrics of certificates and handshakes. They have no series while TLS is off.

use std::rc::Rc;

use super::{Registry, report};
use kvraft_net::tls::Acceptor;

/// Metrics of the ports of one program, which share their credentials.
#[derive(Debug)]
pub struct TlsMetrics {
    registry: Registry,
    acceptors: Vec<(&'static str, Rc<Acceptor>)>,
}

impl TlsMetrics {
    /// `acceptors` contains the acceptor of each port, with the port's name.
    pub fn new(registry: &Registry, acceptors: Vec<(&'static str, Rc<Acceptor>)>) -> TlsMetrics {
        TlsMetrics { registry: registry.clone(), acceptors }
    }

    pub fn refresh(&self) {
        let credentials = self.acceptors.iter().find_map(|(_, acceptor)| acceptor.credentials());
        let Some(credentials) = credentials else { return };
        if let Some(own) = credentials.certificate() {
            let issuers = credentials.authorities().into_iter().filter(|ca| ca.name == own.issuer);
            let issuer = issuers.map(|ca| ("ca", ca.not_after)).max();
            for (whose, time) in issuer.into_iter().chain([("own", own.not_after)]) {
                report! { self.registry;
                    Gauge "kvraft_tls_certificate_expiry_timestamp_seconds" {certificate: whose}
                        = time,
                        "Unix time at which this program's own certificate, or its issuer (ca), \
                         expires.";
                }
            }
        }
        report! { self.registry;
            Gauge "kvraft_tls_files_unusable" = credentials.is_outdated(),
                "1 if the certificate files cannot be used, so their earlier contents still apply.";
        }
        for (socket, acceptor) in &self.acceptors {
            let refused = acceptor.refused();
            report! { self.registry;
                Counter "kvraft_tls_refused_connections_total" {socket: socket} = refused,
                    "Connections that were refused before or during the TLS handshake.";
            }
        }
    }
}
