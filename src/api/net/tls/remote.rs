//! Certificates of the other ends of open connections.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use rustls::pki_types::{CertificateDer, UnixTime};
use tokio::net::TcpStream;
use tokio::sync::watch;

use super::CertificateInfo;
use super::certificate::user_name;
use super::trust::Trust;
use crate::local_users::Ends;

/// Verified certificate of the other end. All connections with the same chain share one, so ten
/// thousand connections of one client are verified again only once.
#[derive(Debug)]
pub struct RemoteCertificate {
    pub info: CertificateInfo,
    /// User that the certificate names: its exact common name, if a user can have that name.
    pub user: Option<String>,
    chain: Vec<CertificateDer<'static>>,
    /// Unix time at which the first certificate of the chain expires.
    expires: u64,
    verified_by: Mutex<Arc<Trust>>,
    rejection: watch::Sender<Option<String>>,
}

impl RemoteCertificate {
    /// Waits until the certificate is no longer valid, and returns the reason.
    pub async fn rejected(&self) -> String {
        let mut rejection = self.rejection.subscribe();
        // The sender belongs to `self`, so it cannot be closed.
        let why = rejection.wait_for(Option::is_some).await.ok().and_then(|why| why.clone());
        format!("the certificate {} {}", self.info, why.unwrap_or_default())
    }

    fn is_rejected(&self) -> bool {
        self.rejection.borrow().is_some()
    }

    /// Verifies the chain again if it has expired or `trust` is new. Returns true if it did.
    pub(super) fn verify_again(&self, trust: &Arc<Trust>) -> bool {
        let mut verified_by = self.verified_by.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = !Arc::ptr_eq(&verified_by, trust) || UnixTime::now().as_secs() > self.expires;
        if is_due {
            *verified_by = trust.clone();
            if let Err(why) = trust.verify(&self.chain) {
                self.rejection.send_replace(Some(why));
            }
        }
        is_due
    }
}

/// Same as [`RemoteCertificate::rejected`], but never completes without a certificate.
pub async fn until_rejected(certificate: Option<Arc<RemoteCertificate>>) -> String {
    match certificate {
        Some(certificate) => certificate.rejected().await,
        None => std::future::pending().await,
    }
}

/// Remote certificates that are in use, by their chain.
#[derive(Debug, Default)]
pub(super) struct RemoteCertificates(
    HashMap<Vec<CertificateDer<'static>>, Weak<RemoteCertificate>>,
);

impl RemoteCertificates {
    /// Registers a chain that `trust` has verified. Fails if it cannot be parsed.
    pub fn register(
        &mut self,
        chain: &[CertificateDer<'static>],
        trust: &Arc<Trust>,
    ) -> Result<Arc<RemoteCertificate>, String> {
        let known = self.0.get(chain).and_then(Weak::upgrade);
        if let Some(known) = known.filter(|it| !it.is_rejected()) {
            return Ok(known);
        }
        let info = CertificateInfo::parse(chain.first().ok_or("it is missing")?)?;
        let others = chain[1..].iter().filter_map(|der| CertificateInfo::parse(der).ok());
        let certificate = Arc::new(RemoteCertificate {
            expires: others.map(|it| it.not_after).fold(info.not_after, u64::min),
            info,
            user: user_name(&chain[0]),
            chain: chain.to_vec(),
            verified_by: Mutex::new(trust.clone()),
            rejection: watch::Sender::new(None),
        });
        self.0.retain(|_, it| it.strong_count() > 0);
        self.0.insert(chain.to_vec(), Arc::downgrade(&certificate));
        Ok(certificate)
    }

    pub fn in_use(&self) -> Vec<Arc<RemoteCertificate>> {
        self.0.values().filter_map(Weak::upgrade).filter(|it| !it.is_rejected()).collect()
    }
}

/// Other end of a connection.
#[derive(Clone, Debug, Default)]
pub struct Remote {
    /// Address, for the audit log.
    pub address: String,
    pub certificate: Option<Arc<RemoteCertificate>>,
    /// Set for TCP without TLS, which any user of the machine can open.
    pub plain: Option<Ends>,
}

impl Remote {
    /// Describes the other end of a connection without TLS.
    pub fn of_plain(socket: &TcpStream) -> Remote {
        let ends = Ends::of(socket);
        Remote { address: ends.remote.to_string(), certificate: None, plain: Some(ends) }
    }
}
