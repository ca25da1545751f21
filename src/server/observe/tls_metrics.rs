//! Metrics of certificates and handshakes. They have no series while TLS is off.

use std::rc::Rc;

use prometheus::{IntCounterVec, IntGaugeVec};

use super::{MetricError, Registry};
use kvraft_net::tls::Acceptor;

/// Metrics of the ports of one program, which share their credentials.
#[derive(Debug)]
pub struct TlsMetrics {
    acceptors: Vec<(&'static str, Rc<Acceptor>)>,
    expiry: IntGaugeVec,
    unusable_files: IntGaugeVec,
    refused: IntCounterVec,
}

impl TlsMetrics {
    /// `acceptors` contains the acceptor of each port, with the port's name.
    pub fn new(
        registry: &Registry,
        acceptors: Vec<(&'static str, Rc<Acceptor>)>,
    ) -> Result<TlsMetrics, MetricError> {
        Ok(TlsMetrics {
            acceptors,
            expiry: registry.gauges(
                "kvraft_tls_certificate_expiry_timestamp_seconds",
                "Unix time at which this program's own certificate, or its issuer (ca), expires.",
                &["certificate"],
            )?,
            unusable_files: registry.gauges(
                "kvraft_tls_files_unusable",
                "1 if the certificate files cannot be used, so their earlier contents still apply.",
                &[],
            )?,
            refused: registry.counters(
                "kvraft_tls_refused_connections_total",
                "Connections that were refused before or during the TLS handshake.",
                &["socket"],
            )?,
        })
    }

    pub fn refresh(&self) {
        self.expiry.reset();
        self.unusable_files.reset();
        let credentials = self.acceptors.iter().find_map(|(_, acceptor)| acceptor.credentials());
        let Some(credentials) = credentials else { return };
        if let Some(own) = credentials.certificate() {
            self.expiry.with_label_values(&["own"]).set(own.not_after as i64);
            let issuers = credentials.authorities().into_iter().filter(|ca| ca.name == own.issuer);
            if let Some(time) = issuers.map(|ca| ca.not_after).max() {
                self.expiry.with_label_values(&["ca"]).set(time as i64);
            }
        }
        self.unusable_files.with_label_values::<&str>(&[]).set(credentials.is_outdated().into());
        for (socket, acceptor) in &self.acceptors {
            let counter = self.refused.with_label_values(&[socket]);
            counter.inc_by(acceptor.refused().saturating_sub(counter.get()));
        }
    }
}
