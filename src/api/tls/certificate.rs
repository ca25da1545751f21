//! Description of a certificate, for messages, metrics and the check of peers.

use std::fmt;

use x509_parser::prelude::{FromDer, GeneralName, X509Certificate, X509Name};

use super::PeerName;
use kvraft_engine::kv::auth::validate_name;

/// Maximum number of characters that are shown of a name.
const MAX_NAME_CHARS: usize = 100;

/// Facts from a certificate. They are not verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInfo {
    /// Common name of the subject, safe to print.
    pub name: String,
    /// Common name of the issuer, safe to print.
    pub issuer: String,
    /// Serial number in lower-case hexadecimal digits.
    pub serial: String,
    /// Unix time, in seconds, at which the certificate expires.
    pub not_after: u64,
    pub is_ca: bool,
    pub peer_names: Vec<PeerName>,
    /// Public key as a DER `SubjectPublicKeyInfo`.
    pub public_key: Vec<u8>,
}

impl CertificateInfo {
    pub fn parse(der: &[u8]) -> Result<CertificateInfo, String> {
        let (_, certificate) = X509Certificate::from_der(der)
            .map_err(|_| "it is not an X.509 certificate in PEM or DER form".to_owned())?;
        let names = certificate.subject_alternative_name().ok().flatten();
        let peer_name = |name: &GeneralName| match name {
            GeneralName::URI(uri) => PeerName::from_uri(uri),
            _ => None,
        };
        let names = names.iter().flat_map(|names| &names.value.general_names);
        let digits = certificate.serial.to_bytes_be();
        Ok(CertificateInfo {
            name: common_name(certificate.subject()),
            issuer: common_name(certificate.issuer()),
            serial: digits.iter().map(|byte| format!("{byte:02x}")).collect(),
            not_after: certificate.validity().not_after.timestamp().try_into().unwrap_or(0),
            is_ca: certificate.is_ca(),
            peer_names: names.filter_map(peer_name).collect(),
            public_key: certificate.public_key().raw.to_vec(),
        })
    }

    /// Describes the peer names, to complete "the certificate is …".
    pub fn describe_peer_names(&self) -> String {
        let names: Vec<String> = self.peer_names.iter().map(ToString::to_string).collect();
        match names.is_empty() {
            true => "not for a node".to_owned(),
            false => format!("for {}", names.join(" and ")),
        }
    }
}

/// Returns the subject's common name if it is a valid name of a user. A subject with several is
/// ambiguous, and names no user.
pub(super) fn user_name(der: &[u8]) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    let mut names = certificate.subject().iter_common_name();
    let name = names.next().filter(|_| names.next().is_none())?.as_str().ok()?;
    (!name.is_empty() && validate_name(name).is_ok()).then(|| name.to_owned())
}

/// Anyone can present a certificate, so its names must not forge or flood the lines of a log.
fn common_name(name: &X509Name) -> String {
    let common = name.iter_common_name().find_map(|it| it.as_str().ok());
    let text = common.map_or_else(|| name.to_string(), str::to_owned);
    let printable = |c: char| if c.is_control() { char::REPLACEMENT_CHARACTER } else { c };
    text.chars().take(MAX_NAME_CHARS).map(printable).collect()
}

impl fmt::Display for CertificateInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let serial = self.serial.get(..40).unwrap_or(&self.serial);
        write!(f, "`{}` (serial {serial}, issued by `{}`)", self.name, self.issuer)
    }
}
