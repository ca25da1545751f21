//! Server side of the handshake.
//!
//! Handshakes share a thread with other work, so their number and their duration are limited. An
//! unfinished handshake counts as one of the port's connections, and has a deadline. Each port has
//! its own [`Pacer`], so that a crowd of clients delays neither heartbeats nor the handshakes of
//! peers.

use std::cell::RefCell;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::{Error, ServerConfig};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::TlsAcceptor;

use super::credentials::Snapshot;
use super::pacer::Pacer;
use super::stream::{Protocol, TLS_REQUIRED};
use super::trust::{ClientVerifier, PROVIDER};
use super::{CertificateInfo, Credentials, MaybeTlsStream, explain};

/// Time from the start of a connection to the end of its handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Time for a refused client to read the reason.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);

/// First byte of a TLS handshake. No plain protocol here begins with it.
const HANDSHAKE_RECORD: u8 = 0x16;

/// Treatment of clients' certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// The server does not ask for a certificate, so browsers show no dialog.
    Off,
    /// A client may present a certificate, which must then be valid.
    Optional,
    Required,
}

/// TLS settings of one port.
#[derive(Clone, Debug)]
pub struct ServerTls {
    pub credentials: Credentials,
    pub client_auth: ClientAuth,
    /// If true, connections without TLS are served too.
    pub allows_plain: bool,
}

/// Reason why a connection is not served.
#[derive(Debug, PartialEq, Eq)]
pub enum AcceptError {
    /// The client sent nothing, like a check for an open port.
    Silent,
    Refused(String),
}

/// Acceptor of one port. It serves plain text until TLS is configured.
#[derive(Debug)]
pub struct Acceptor {
    protocol: Protocol,
    /// Names of the protocols, in the order of preference.
    alpn: &'static [&'static [u8]],
    tls: RefCell<Option<ServerTls>>,
    pacer: Pacer,
    refused: Arc<AtomicU64>,
}

/// Refused connection, with the reason for the log and the last bytes for the client.
struct Refusal {
    socket: TcpStream,
    why: String,
    reply: Vec<u8>,
}

impl Acceptor {
    pub fn new(protocol: Protocol, tls: Option<ServerTls>) -> Acceptor {
        Acceptor {
            protocol,
            alpn: protocol.alpn(),
            tls: RefCell::new(tls),
            pacer: Pacer::new(),
            refused: Arc::default(),
        }
    }

    /// Returns an acceptor for the same port on another thread. Both count their refusals together.
    pub fn for_another_thread(&self) -> Acceptor {
        let refused = Arc::clone(&self.refused);
        Acceptor { tls: self.tls.clone(), pacer: Pacer::new(), refused, ..*self }
    }

    /// Changes the settings for future connections.
    pub fn configure(&self, tls: Option<ServerTls>) {
        self.tls.replace(tls);
    }

    pub fn credentials(&self) -> Option<Credentials> {
        Some(self.tls.borrow().as_ref()?.credentials.clone())
    }

    /// Number of connections that were refused.
    pub fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }

    /// Performs the handshake of a new connection, if there is to be one.
    pub async fn accept(&self, socket: TcpStream) -> Result<MaybeTlsStream, AcceptError> {
        let Some(tls) = self.tls.borrow().clone() else { return Ok(MaybeTlsStream::plain(socket)) };
        let deadline = Instant::now() + HANDSHAKE_TIMEOUT;
        let mut first = [0; 3];
        let (Ok(client), Ok(Ok(1..))) =
            (socket.peer_addr(), timeout_at(deadline, socket.peek(&mut first)).await)
        else {
            return Err(AcceptError::Silent);
        };
        let why = if first[0] == HANDSHAKE_RECORD {
            // The future is large, and plain connections should not carry it.
            match timeout_at(deadline, Box::pin(self.pacer.run(self.handshake(socket, &tls)))).await
            {
                Ok(Ok(Ok(stream))) => return Ok(stream),
                Ok(Ok(Err(refusal))) => refusal.send().await,
                Ok(Err(error)) => error.to_string(),
                Err(_) => format!("its TLS handshake took longer than {HANDSHAKE_TIMEOUT:?}"),
            }
        } else if tls.allows_plain {
            return Ok(MaybeTlsStream::plain(socket));
        } else {
            let why = format!("it sent plain text, but {TLS_REQUIRED}");
            Refusal { socket, why, reply: self.protocol.tls_required(&first) }.send().await
        };
        self.refused.fetch_add(1, Ordering::Relaxed);
        Err(AcceptError::Refused(format!("refused a connection from {client}: {why}")))
    }

    async fn handshake(
        &self,
        socket: TcpStream,
        tls: &ServerTls,
    ) -> io::Result<Result<MaybeTlsStream, Refusal>> {
        let Snapshot { trust, identity } = tls.credentials.snapshot();
        let identity = identity.ok_or_else(|| io::Error::other("we have no certificate"))?;
        let verifier = Arc::new(ClientVerifier {
            trust: trust.clone(),
            is_mandatory: tls.client_auth == ClientAuth::Required,
            presented: OnceLock::new(),
        });
        let builder = ServerConfig::builder_with_provider(PROVIDER.clone())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?;
        let builder = match tls.client_auth {
            ClientAuth::Off => builder.with_no_client_auth(),
            _ => builder.with_client_cert_verifier(verifier.clone()),
        };
        let mut config =
            builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity.key.clone())));
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config.alpn_protocols = self.alpn.iter().map(|it| it.to_vec()).collect();
        match TlsAcceptor::from(Arc::new(config)).accept(socket).into_fallible().await {
            Ok(stream) => tls.credentials.established(stream.into(), &trust).map(Ok),
            Err((error, socket)) => {
                Ok(Err(Refusal { socket, why: describe(error, &verifier), reply: Vec::new() }))
            }
        }
    }
}

/// Returns an acceptor that chooses HTTP/2 if a client offers both versions, as most servers do.
pub fn preferring_http2(tls: ServerTls) -> Acceptor {
    Acceptor { alpn: &[b"h2", b"http/1.1"], ..Acceptor::new(Protocol::Grpc, Some(tls)) }
}

fn describe(error: io::Error, verifier: &ClientVerifier) -> String {
    match explain::tls_error(&error) {
        Some(cause @ Error::InvalidCertificate(_)) => {
            let info = verifier.presented.get().and_then(|der| CertificateInfo::parse(der).ok());
            let info = info.map_or(String::new(), |info| format!("{info} "));
            format!("its certificate {info}{}", explain::invalid_certificate(cause))
        }
        Some(_) => explain::io_error(error).to_string(),
        None => "it closed the connection during the TLS handshake".to_owned(),
    }
}

impl Refusal {
    /// Sends the reply and returns the reason. The client's data is read and discarded, because the
    /// kernel would otherwise reset the connection and the client could lose the reply.
    async fn send(mut self) -> String {
        let send = async {
            self.socket.write_all(&self.reply).await?;
            self.socket.shutdown().await?;
            tokio::io::copy(&mut self.socket, &mut tokio::io::sink()).await
        };
        let _ = timeout(REFUSAL_TIMEOUT, send).await;
        self.why
    }
}
