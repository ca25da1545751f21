//! Description of a certificate, for messages, metrics and the check of peers.

use std::fmt;
use std::net::IpAddr;

use x509_parser::prelude::{FromDer, GeneralName, X509Certificate, X509Name};

use super::PeerName;
use kvraft_config::HostPort;
use kvraft_config::user_name;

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
    /// Host names and IP addresses for which the certificate is valid, in lower case.
    pub hosts: Vec<String>,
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
            peer_names: names.clone().filter_map(peer_name).collect(),
            hosts: names.filter_map(host).collect(),
            public_key: certificate.public_key().raw.to_vec(),
        })
    }

    /// True if the certificate is valid for `host`. A wildcard stands for one label.
    pub fn is_for_host(&self, host: &HostPort) -> bool {
        let name = host.host().trim_end_matches('.');
        let domain = name.split_once('.').filter(|_| host.ip().is_none()).map(|it| it.1);
        let wildcard = domain.map(|domain| format!("*.{domain}"));
        self.hosts.iter().any(|own| own == name || Some(own) == wildcard.as_ref())
    }

    /// Describes the hosts, to complete "the certificate is …".
    pub fn describe_hosts(&self) -> String {
        match self.hosts.is_empty() {
            true => "not for any host".to_owned(),
            false => format!("for {}", self.hosts.join(", ")),
        }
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

fn host(name: &GeneralName) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) if name.bytes().all(|byte| byte.is_ascii_graphic()) => {
            Some(name.to_ascii_lowercase())
        }
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            Some(address.ok()?.to_string())
        }
        _ => None,
    }
}

/// Returns the extended key usage that the certificate lacks to serve and to connect, if any.
pub(super) fn missing_usage(der: &[u8]) -> Option<&'static str> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    let usage = certificate.extended_key_usage().ok()??.value;
    (!usage.server_auth).then_some("serverAuth").or((!usage.client_auth).then_some("clientAuth"))
}

/// Returns the subject's common name if it is a valid name of a user. A subject with several is
/// ambiguous, and names no user.
pub(super) fn user_name(der: &[u8]) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    let mut names = certificate.subject().iter_common_name();
    let name = names.next().filter(|_| names.next().is_none())?.as_str().ok()?;
    (!name.is_empty() && user_name::is_valid(name)).then(|| name.to_owned())
}

/// Anyone can present a certificate, so its names must not forge or flood the lines of a log.
fn common_name(name: &X509Name) -> String {
    let common = name.iter_common_name().find_map(|it| it.as_str().ok());
    let text = common.map_or_else(|| name.to_string(), str::to_owned);
    let printable =
        |c: char| if kvraft_text::is_terminal_control(c) { char::REPLACEMENT_CHARACTER } else { c };
    text.chars().take(MAX_NAME_CHARS).map(printable).collect()
}

impl fmt::Display for CertificateInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let serial = self.serial.get(..40).unwrap_or(&self.serial);
        write!(f, "`{}` (serial {serial}, issued by `{}`)", self.name, self.issuer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_stands_for_exactly_one_label() {
        let info = CertificateInfo {
            name: String::new(),
            issuer: String::new(),
            serial: String::new(),
            not_after: 0,
            is_ca: false,
            peer_names: Vec::new(),
            hosts: ["h1", "*.kv.example", "::1", "*.0.0.1"].map(str::to_owned).into(),
            public_key: Vec::new(),
        };
        let is_for = |host| info.is_for_host(&HostPort::parse(host, 1).unwrap());
        assert_eq!(["H1", "h1.", "a.kv.example", "[0::1]"].map(is_for), [true; 4]);
        let others = ["h10", "h1.x", "kv.example", "a.b.kv.example", "127.0.0.1"];
        assert_eq!(others.map(is_for), [false; 5]);
    }
}
