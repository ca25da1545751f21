//! Certificate and trusted authorities of one program, kept up to date with their files.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, Error, InconsistentKeys};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, TlsStream};

use super::certificate::missing_usage;
use super::files::FileStamps;
use super::remote::RemoteCertificates;
use super::trust::{PROVIDER, Trust};
use super::{
    CertificateInfo, MaybeTlsStream, Protocol, TlsError, TlsFiles, explain, read_certificates,
    read_keys,
};
use kvraft_config::HostPort;

/// Interval between checks of the certificates of open connections.
const MONITOR_INTERVAL: Duration = Duration::from_millis(500);

/// Credentials of one program. Clones share their state.
#[derive(Clone)]
pub struct Credentials(Arc<Mutex<State>>);

struct State {
    files: TlsFiles,
    stamps: FileStamps,
    current: Snapshot,
    /// Reason why the files were not taken over at their last change.
    problem: Option<TlsError>,
    remotes: RemoteCertificates,
    names_peers_by_host: bool,
    /// Address at which peers reach this program, if it is a standalone node.
    own_host: Option<HostPort>,
}

/// Credentials for one handshake.
#[derive(Clone)]
pub(super) struct Snapshot {
    pub trust: Arc<Trust>,
    pub identity: Option<Arc<Identity>>,
}

pub(super) struct Identity {
    pub key: Arc<CertifiedKey>,
    info: CertificateInfo,
}

impl Credentials {
    /// Reads the files. An invalid certificate is accepted here: see [`Credentials::verify`].
    pub fn load(files: TlsFiles) -> Result<Credentials, TlsError> {
        let read = || {
            let (trust, identity) = (Trust::read(&files)?, Identity::read(&files)?);
            Ok(Snapshot { trust: Arc::new(trust), identity })
        };
        let stamps = files.stamps();
        // A rotation may have replaced the key after the certificate was read.
        let current = read().or_else(|_: TlsError| read())?;
        let remotes = RemoteCertificates::default();
        let state = State {
            files,
            stamps,
            current,
            problem: None,
            remotes,
            names_peers_by_host: false,
            own_host: None,
        };
        Ok(Credentials(Arc::new(Mutex::new(state))))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes over the files that have changed, and returns the result.
    pub(super) fn snapshot(&self) -> Snapshot {
        let mut state = self.lock();
        let stamps = state.files.stamps();
        if stamps != state.stamps {
            state.stamps = stamps;
            state.reload();
        }
        state.current.clone()
    }

    /// Accepts as a peer any certificate for the peer's host, even without a
    /// [`PeerName`](super::PeerName). Standalone nodes get their certificates before their cluster
    /// has an id.
    #[doc(hidden)]
    pub fn name_peers_by_host(&self) {
        self.lock().names_peers_by_host = true;
    }

    #[doc(hidden)]
    pub fn names_peers_by_host(&self) -> bool {
        self.lock().names_peers_by_host
    }

    #[doc(hidden)]
    pub fn files(&self) -> TlsFiles {
        self.lock().files.clone()
    }

    /// Describes this program's certificate.
    #[doc(hidden)]
    pub fn certificate(&self) -> Option<CertificateInfo> {
        Some(self.snapshot().identity?.info.clone())
    }

    /// Describes the trusted authorities.
    #[doc(hidden)]
    pub fn authorities(&self) -> Vec<CertificateInfo> {
        self.snapshot().trust.authorities.clone()
    }

    /// Checks this program's certificate as others would. The error completes "the certificate …".
    pub fn verify(&self) -> Result<(), String> {
        let Snapshot { trust, identity } = self.snapshot();
        identity.map_or(Ok(()), |identity| trust.verify(&identity.key.cert))
    }

    /// True if the files cannot be used, so that their earlier contents still apply.
    #[doc(hidden)]
    pub fn is_outdated(&self) -> bool {
        self.lock().problem.is_some()
    }

    /// Logs this program's certificate, and a warning if others will refuse it.
    #[doc(hidden)]
    pub fn log_certificate(&self) {
        self.snapshot().log_certificate();
    }

    /// Rejects the certificates of open connections when they become invalid. Runs forever.
    #[doc(hidden)]
    pub async fn monitor(self) {
        loop {
            tokio::time::sleep(MONITOR_INTERVAL).await;
            let in_use = self.lock().remotes.in_use();
            let trust = self.snapshot().trust;
            for certificate in in_use {
                if certificate.verify_again(&trust) {
                    // Thousands of signatures in a row would delay a node's heartbeats.
                    tokio::task::yield_now().await;
                }
            }
        }
    }

    /// Starts TLS on a new connection to `host`, a name or an IP address. Has no timeout of its
    /// own. The server may still refuse this program's certificate, which fails the first read.
    #[doc(hidden)]
    pub async fn connect(
        &self,
        socket: TcpStream,
        host: &str,
        protocol: Protocol,
    ) -> io::Result<MaybeTlsStream> {
        let Snapshot { trust, identity } = self.snapshot();
        let builder = ClientConfig::builder_with_provider(PROVIDER.clone())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .with_webpki_verifier(trust.servers.clone());
        let mut config = match identity {
            Some(identity) => builder
                .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity.key.clone()))),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        config.alpn_protocols = protocol.alpn().last().map(|it| it.to_vec()).into_iter().collect();
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        match TlsConnector::from(Arc::new(config)).connect(name, socket).await {
            Ok(stream) => self.established(stream.into(), &trust),
            Err(error) => Err(match explain::tls_error(&error) {
                None | Some(Error::InvalidMessage(_)) => {
                    io::Error::new(io::ErrorKind::InvalidData, explain::NOT_A_TLS_SERVER)
                }
                Some(_) => explain::io_error(error),
            }),
        }
    }

    /// Registers the other end's certificate after a handshake in which `trust` verified it.
    pub(super) fn established(
        &self,
        stream: TlsStream<TcpStream>,
        trust: &Arc<Trust>,
    ) -> io::Result<MaybeTlsStream> {
        let chain = stream.get_ref().1.peer_certificates();
        let remote = chain.map(|chain| self.lock().remotes.register(chain, trust)).transpose();
        let remote =
            remote.map_err(|why| io::Error::other(format!("cannot use the certificate: {why}")))?;
        Ok(MaybeTlsStream::tls(stream, remote))
    }
}

/// Makes these the credentials of the standalone node at `host`.
pub fn use_for_host(credentials: &Credentials, host: &HostPort) {
    credentials.name_peers_by_host();
    credentials.lock().own_host = Some(host.clone());
}

/// Checks that a node can both serve and connect. The error completes "the certificate …".
pub fn check_usages(credentials: &Credentials) -> Result<(), String> {
    credentials.snapshot().identity.map_or(Ok(()), |identity| identity.check_usages())
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Credentials").field(&self.lock().files).finish()
    }
}

impl State {
    /// Reads trust and identity separately: a damaged key must not hold back a revocation.
    fn reload(&mut self) {
        let trust = Trust::read(&self.files).map(|trust| self.current.trust = Arc::new(trust));
        let identity = Identity::read(&self.files).and_then(|new| self.replace_identity(new));
        self.problem = trust.and(identity).err();
        match &self.problem {
            Some(problem) => {
                tracing::warn!("{problem}; its earlier contents stay in use");
            }
            None => self.current.log_certificate(),
        }
    }

    /// Refuses to replace a valid certificate by one that others would refuse.
    fn replace_identity(&mut self, new: Option<Arc<Identity>>) -> Result<(), TlsError> {
        let host = self.own_host.as_ref();
        let Snapshot { trust, identity } = &mut self.current;
        if let (Some(old), Some(new), Some((path, _))) = (&identity, &new, &self.files.identity)
            && let Err(why) = trust.verify(&new.key.cert).and_then(|()| new.may_replace(old, host))
            && trust.verify(&old.key.cert).is_ok()
        {
            return Err(TlsError::new(path, format!("the certificate {} {why}", new.info)));
        }
        *identity = new;
        Ok(())
    }
}

impl Snapshot {
    fn log_certificate(&self) {
        let Some(Identity { key, info }) = self.identity.as_deref() else { return };
        match self.trust.verify(&key.cert) {
            Ok(()) => tracing::info!("using the certificate {info}"),
            Err(why) => tracing::warn!(
                "our certificate {info} {why}; replace it, for example with `kvctl certs rotate`"
            ),
        }
    }
}

impl Identity {
    fn check_usages(&self) -> Result<(), String> {
        match self.key.cert.first().and_then(|der| missing_usage(der)) {
            Some(usage) => Err(format!("lacks the extended key usage {usage}, which a node needs")),
            None => Ok(()),
        }
    }

    /// Checks that the peers that accept `old` accept this one too.
    fn may_replace(&self, old: &Identity, host: Option<&HostPort>) -> Result<(), String> {
        let (names, old_names) = (&self.info.peer_names, &old.info.peer_names);
        match host {
            Some(host) if !self.info.is_for_host(host) => {
                Err(format!("is {}, but this host is {}", self.info.describe_hosts(), host.host()))
            }
            None if old_names.is_empty() => Ok(()),
            None if !names
                .iter()
                .any(|it| old_names.iter().any(|old| old.cluster == it.cluster)) =>
            {
                Err(format!("is {}", self.info.describe_peer_names()))
            }
            _ if old.check_usages().is_ok() => self.check_usages(),
            _ => Ok(()),
        }
    }

    fn read(files: &TlsFiles) -> Result<Option<Arc<Identity>>, TlsError> {
        let Some((certificate, key)) = &files.identity else { return Ok(None) };
        Ok(Some(Arc::new(Identity::read_pair(certificate, key)?)))
    }

    /// During a rotation, the key file holds both the old and the new key.
    fn read_pair(certificate: &Path, key: &Path) -> Result<Identity, TlsError> {
        let (chain, mut infos): (Vec<_>, Vec<_>) =
            read_certificates(certificate)?.into_iter().unzip();
        let mut why = String::new();
        for candidate in read_keys(key)? {
            why = match CertifiedKey::from_der(chain.clone(), candidate, &PROVIDER) {
                Ok(key) => return Ok(Identity { key: Arc::new(key), info: infos.swap_remove(0) }),
                Err(Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => {
                    format!("the key does not match the certificate in {}", certificate.display())
                }
                Err(Error::InvalidCertificate(_)) => {
                    let why = "the certificate is not supported: it must be of X.509 version 3";
                    return Err(TlsError::new(certificate, why));
                }
                Err(_) => "the key is not supported: use ECDSA with P-256 or P-384, Ed25519, or \
                           RSA with 2048 to 4096 bits"
                    .to_owned(),
            };
        }
        Err(TlsError::new(key, why))
    }
}
