//! Trusted authorities with their revocation lists, as read at one moment.

use std::cmp::Reverse;
use std::sync::{Arc, LazyLock, OnceLock};

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{self, kx_group};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use x509_parser::prelude::{CertificateRevocationList, FromDer};

use super::files::read_revocation_lists;
use super::{CertificateInfo, TlsError, TlsFiles, explain, read_certificates};

// ring has no post-quantum key exchange, but the alternative is a large C library to compile.
#[allow(deprecated)]
pub(super) static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    // The library would choose P-384 whenever a client offers it, although it is much slower.
    let kx_groups = vec![kx_group::X25519, kx_group::SECP256R1];
    Arc::new(CryptoProvider { kx_groups, ..ring::default_provider() })
});

#[derive(Debug)]
pub(super) struct Trust {
    pub authorities: Vec<CertificateInfo>,
    pub servers: Arc<WebPkiServerVerifier>,
    clients: Arc<dyn ClientCertVerifier>,
}

impl Trust {
    pub fn read(files: &TlsFiles) -> Result<Trust, TlsError> {
        let (certificates, authorities): (Vec<_>, _) =
            read_certificates(&files.ca)?.into_iter().unzip();
        let mut roots = RootCertStore::empty();
        for certificate in certificates {
            roots.add(certificate).map_err(|error| TlsError::new(&files.ca, error))?;
        }
        let (roots, path) = (Arc::new(roots), files.revocation_lists());
        let mut lists = read_revocation_lists(&path)?;
        // The verifier uses only the first list of each authority.
        lists.reverse();
        lists.sort_by_cached_key(|der| {
            let list = CertificateRevocationList::from_der(der).ok();
            Reverse(list.map(|(_, it)| (it.last_update().timestamp(), it.crl_number().cloned())))
        });
        let wrong = |error| {
            TlsError::new(
                &path,
                format!("it is not an X.509 revocation list of version 2: {error}"),
            )
        };
        // An authority that has revoked nothing needs no list.
        let servers = WebPkiServerVerifier::builder_with_provider(roots.clone(), PROVIDER.clone())
            .with_crls(lists.clone())
            .allow_unknown_revocation_status();
        let clients = WebPkiClientVerifier::builder_with_provider(roots, PROVIDER.clone())
            .with_crls(lists)
            .allow_unknown_revocation_status();
        let (servers, clients) = (servers.build().map_err(wrong)?, clients.build().map_err(wrong)?);
        Ok(Trust { authorities, servers, clients })
    }

    /// Verifies a chain for use by a client or by a server of any name. The error completes "the
    /// certificate …".
    pub fn verify(&self, chain: &[CertificateDer<'_>]) -> Result<(), String> {
        let (own, others) = chain.split_first().ok_or("is missing")?;
        let now = UnixTime::now();
        let verified = match self.clients.verify_client_cert(own, others, now) {
            Err(Error::InvalidCertificate(CertificateError::InvalidPurposeContext { .. })) => {
                let any = ServerName::from(std::net::Ipv4Addr::LOCALHOST);
                self.servers.verify_server_cert(own, others, &any, &[], now).map(drop)
            }
            other => other.map(drop),
        };
        match verified {
            // The name is checked last.
            Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext { .. })) => {
                Ok(())
            }
            other => other.map_err(|error| explain::invalid_certificate(&error)),
        }
    }
}

/// Verifier for one handshake. It remembers the client's certificate, because the library's errors
/// do not say which certificate was refused.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub trust: Arc<Trust>,
    pub is_mandatory: bool,
    pub presented: OnceLock<CertificateDer<'static>>,
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    /// With hints, some clients withhold a certificate from another authority, and neither side
    /// learns what is wrong.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.presented.get_or_init(|| own.clone().into_owned());
        self.trust.clients.verify_client_cert(own, others, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.clients.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.clients.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.clients.supported_verify_schemes()
    }
}
