//! Messages for TLS errors, which name the cause and the remedy.

use std::io;

use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};

use kvraft_text::units::timestamp;

pub(super) const NOT_A_TLS_SERVER: &str =
    "the server did not answer the TLS handshake: check that TLS is enabled there";

/// Explains why a certificate is not valid, to complete "the certificate …".
pub(super) fn invalid_certificate(error: &Error) -> String {
    let Error::InvalidCertificate(error) = error else {
        return format!("cannot be verified: {error}");
    };
    match error {
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("expired at {}", timestamp(not_after.as_secs() * 1000))
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            let time = timestamp(not_before.as_secs() * 1000);
            format!("is not valid before {time}: check the clocks")
        }
        CertificateError::Revoked => "is revoked".to_owned(),
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "is not from a trusted authority: it may belong to another cluster".to_owned()
        }
        CertificateError::Other(other) if other.to_string() == "CaUsedAsEndEntity" => {
            "is that of an authority (CA:TRUE): sign a separate one with it, or use `kvctl certs`"
                .to_owned()
        }
        CertificateError::Other(other) => format!("is not valid: {}", in_words(other)),
        other => format!("is not valid: {}", in_words(other)),
    }
}

/// Turns the name of a variant, which the libraries print for most errors, into words.
fn in_words(error: impl ToString) -> String {
    let text = error.to_string();
    if !text.starts_with(char::is_uppercase) {
        return text;
    }
    let name = text.split(|c: char| !c.is_alphanumeric()).next().unwrap_or_default();
    let letters = name.trim_end_matches("Context").chars();
    let spaced = letters.flat_map(|c| [c.is_uppercase().then_some(' '), Some(c)]).flatten();
    spaced.skip(1).collect::<String>().to_lowercase()
}

/// Replaces the text of an error that TLS caused, and leaves other errors as they are.
pub(super) fn io_error(error: io::Error) -> io::Error {
    match tls_error(&error) {
        Some(cause) => io::Error::new(io::ErrorKind::InvalidData, Explained(cause.clone())),
        None => error,
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{}", describe(.0))]
struct Explained(Error);

/// True if a connection has failed because one side did not accept the other's certificate.
pub fn is_certificate_error(error: &io::Error) -> bool {
    use AlertDescription::*;
    let Some(Explained(cause)) = error.get_ref().and_then(|it| it.downcast_ref()) else {
        return false;
    };
    matches!(
        cause,
        Error::InvalidCertificate(_)
            | Error::NoCertificatesPresented
            | Error::AlertReceived(
                CertificateRequired
                    | CertificateRevoked
                    | CertificateExpired
                    | UnknownCA
                    | BadCertificate
                    | CertificateUnknown
                    | UnsupportedCertificate
            )
    )
}

pub(super) fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

fn describe(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(_) => {
            format!("the server's certificate {}", invalid_certificate(error))
        }
        Error::NoCertificatesPresented => "the client has no certificate".to_owned(),
        Error::PeerIncompatible(
            PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::SignatureAlgorithmsExtensionRequired,
        ) => "the other side supports neither TLS 1.2 nor TLS 1.3".to_owned(),
        Error::AlertReceived(alert) => describe_alert(*alert),
        other => format!("TLS failed: {other}"),
    }
}

fn describe_alert(alert: AlertDescription) -> String {
    let why = match alert {
        AlertDescription::CertificateRequired => {
            return "the server requires a client certificate".to_owned();
        }
        AlertDescription::CertificateRevoked => "it is revoked",
        AlertDescription::CertificateExpired => "it has expired or is not valid yet",
        AlertDescription::UnknownCA => "it does not trust the issuer",
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate => "see its log for the reason",
        other => return format!("the other side ended TLS with the alert {other:?}"),
    };
    format!("the other side refused our certificate: {why}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_explained_error_keeps_its_kind() {
        let alert = |alert| io_error(io::Error::other(Error::AlertReceived(alert)));
        let refused = alert(AlertDescription::CertificateRequired);
        assert_eq!(refused.to_string(), "the server requires a client certificate");
        assert!(is_certificate_error(&refused));
        assert!(!is_certificate_error(&alert(AlertDescription::InternalError)));
        assert!(!is_certificate_error(&io::Error::other("certificate")));
    }
}
