//! Certificate of a server that exists only for one test.

use std::time::Duration;

use super::CertificateError;
use super::ledger::{Ca, Subject};
use kvraft_types::ClusterId;

/// Certificate from an authority of its own, whose key is discarded. All fields are PEM.
pub struct TemporaryCertificate {
    pub authority: String,
    pub certificate: String,
    pub key: String,
}

impl TemporaryCertificate {
    pub fn issue(
        cluster: ClusterId,
        subject: Subject,
        validity: Duration,
    ) -> Result<TemporaryCertificate, CertificateError> {
        let ca = Ca::generate(cluster)?;
        let signed = ca.sign(subject, validity.as_secs())?;
        Ok(TemporaryCertificate {
            authority: ca.certificate,
            certificate: signed.chain,
            key: signed.key,
        })
    }
}
