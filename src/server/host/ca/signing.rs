//! Creation of keys, certificates and revocation lists.

use std::path::PathBuf;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    PublicKeyData, RevokedCertParams, SanType, SerialNumber,
};
use time::OffsetDateTime;

use super::ledger::{Ca, Issued, Subject};
use super::{CertificateError, unix_seconds};
use kvraft_net::tls::{TlsError, read_certificates, read_keys};
use kvraft_types::ClusterId;

/// Seconds for which a new authority is valid.
const CA_VALIDITY: u64 = 3650 * 86_400;

/// Seconds by which certificates are backdated, for clients whose clocks are behind.
const BACKDATING: u64 = 3600;

/// Files of a user's own authority.
#[derive(Clone, Debug)]
pub struct CaFiles {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// New certificate chain and its key, as PEM.
pub(super) struct Signed {
    pub record: Issued,
    pub chain: String,
    pub key: String,
}

impl Ca {
    pub fn generate(cluster: ClusterId) -> Result<Ca, CertificateError> {
        let (serial, now) = (random_serial(), unix_seconds());
        // Revocation lists find their authority by name, so no two may have the same.
        let name = format!("kvraft {} CA {}", cluster.0, &serial[..8]);
        let mut params = params(CertificateParams::default(), &name, &serial, now + CA_VALIDITY);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = generate_key()?;
        Ok(Ca {
            name,
            serial,
            expires: now + CA_VALIDITY,
            is_intermediate: false,
            certificate: params.self_signed(&key)?.pem(),
            key: key.serialize_pem(),
            revocation_list: None,
        })
    }

    pub fn import(files: &CaFiles) -> Result<Ca, CertificateError> {
        let key = KeyPair::try_from(&read_keys(&files.key)?[0]).map_err(|_| {
            let why = "the key must be RSA, ECDSA or Ed25519 in PKCS #8: convert it with \
                       `openssl pkcs8 -topk8 -nocrypt`";
            TlsError::new(&files.key, why)
        })?;
        let wrong = |why: &str| Err(TlsError::new(&files.certificate, why).into());
        let mut certificates = read_certificates(&files.certificate)?.into_iter();
        match certificates.find(|(_, info)| info.public_key == key.subject_public_key_info()) {
            None => wrong(&format!("no certificate matches the key in {}", files.key.display())),
            Some((_, info)) if !info.is_ca => wrong("the certificate is not that of an authority"),
            Some((_, info)) if info.not_after < unix_seconds() => wrong("it has expired"),
            Some((der, _)) if !can_revoke(Issuer::from_ca_cert_der(&der, &key)?.key_usages()) => {
                wrong("its key usage does not allow signing revocation lists (cRLSign)")
            }
            Some((der, info)) => {
                let lines = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
                let certificate = pem::Pem::new("CERTIFICATE", der.to_vec());
                Ok(Ca {
                    is_intermediate: info.name != info.issuer,
                    name: info.name,
                    serial: info.serial,
                    expires: info.not_after,
                    certificate: pem::encode_config(&certificate, lines),
                    key: key.serialize_pem(),
                    revocation_list: None,
                })
            }
        }
    }

    fn issuer(&self) -> Result<Issuer<'static, KeyPair>, rcgen::Error> {
        Issuer::from_ca_cert_pem(&self.certificate, KeyPair::from_pem(&self.key)?)
    }

    /// Issues a certificate with a new key, valid for `seconds`.
    pub fn sign(&self, subject: Subject, seconds: u64) -> Result<Signed, CertificateError> {
        let (serial, issued) = (random_serial(), unix_seconds());
        let expires = issued + seconds.min(CA_VALIDITY);
        let hosts = CertificateParams::new(subject.hosts.clone())?;
        let mut params = params(hosts, &subject.name, &serial, expires);
        if let Some(peer) = &subject.peer {
            params.subject_alt_names.push(SanType::URI(peer.to_string().try_into()?));
        }
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if !subject.hosts.is_empty() {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        let key = generate_key()?;
        let mut chain = params.signed_by(&key, &self.issuer()?)?.pem();
        if self.is_intermediate {
            chain.push_str(&self.certificate);
        }
        let issuer = self.name.clone();
        let record = Issued { subject, serial, issuer, issued, expires, revoked: None };
        Ok(Signed { record, chain, key: key.serialize_pem() })
    }

    /// Signs a new list of the revoked certificates among `issued`.
    pub fn update_revocation_list(&mut self, issued: &[Issued]) -> Result<(), CertificateError> {
        let entry = |it: &Issued| {
            Some(RevokedCertParams {
                serial_number: serial_number(&it.serial),
                revocation_time: time(it.revoked?),
                reason_code: None,
                invalidity_date: None,
            })
        };
        let own = issued.iter().filter(|it| it.issuer == self.name);
        let revoked_certs: Vec<_> = own.filter_map(entry).collect();
        if revoked_certs.is_empty() {
            return Ok(());
        }
        let now = unix_seconds();
        let list = CertificateRevocationListParams {
            this_update: time(now),
            next_update: time(self.expires.max(now + 1)),
            crl_number: kvraft_text::unix_millis().into(),
            issuing_distribution_point: None,
            revoked_certs,
            key_identifier_method: KeyIdMethod::Sha256,
        };
        self.revocation_list = Some(list.signed_by(&self.issuer()?)?.pem()?);
        Ok(())
    }
}

/// Every client supports P-256. The library's default, P-384, makes handshakes much slower.
fn generate_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

fn can_revoke(usages: &[KeyUsagePurpose]) -> bool {
    usages.is_empty() || usages.contains(&KeyUsagePurpose::CrlSign)
}

fn params(base: CertificateParams, name: &str, serial: &str, expires: u64) -> CertificateParams {
    let mut params = base;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.serial_number = Some(serial_number(serial));
    params.not_before = time(unix_seconds().saturating_sub(BACKDATING));
    params.not_after = time(expires);
    params
}

/// Returns 16 bytes that are positive and have no leading zero, so every tool prints them alike.
fn random_serial() -> String {
    format!("{:032x}", rand::random::<u128>() >> 2 | 1 << 126)
}

fn serial_number(serial: &str) -> SerialNumber {
    hex::decode(serial).unwrap_or_default().into()
}

fn time(unix: u64) -> OffsetDateTime {
    OffsetDateTime::UNIX_EPOCH + std::time::Duration::from_secs(unix)
}
