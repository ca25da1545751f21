//! TLS for the TCP connections of nodes, supervisors and clients.
//!
//! # The problem
//!
//! Any local user can connect to a TCP port, and then use the store or pose as a node. TLS checks
//! certificates only during the handshake, but a watch or a link between peers lasts for months.
//!
//! # The rule
//!
//! - Each program has [`Credentials`]: its certificate, the authorities that it trusts and their
//!   revocation lists. It checks their [files](TlsFiles) for changes before every handshake.
//! - An `Acceptor` serves one port, and `Credentials::connect` opens a connection.
//! - `Credentials::monitor` verifies the certificates of open connections again when they expire
//!   or the trusted files change. A connection ends when its certificate is rejected.
//! - A node's certificate contains a `PeerName`: its cluster and its address. The member list
//!   says which node has that address, so a certificate does not depend on a node's number. A
//!   standalone node needs only an ordinary certificate for its host.
//! - Sessions are never resumed, because resumption would skip the check of the certificate.

mod acceptor;
mod certificate;
mod cluster;
#[warn(missing_docs)]
mod credentials;
mod explain;
#[warn(missing_docs)]
mod files;
mod pacer;
mod peer_name;
mod remote;
mod stream;
mod trust;

pub use credentials::Credentials;
pub use files::{TlsError, TlsFiles};

#[doc(hidden)]
pub use {
    acceptor::{AcceptError, Acceptor, ClientAuth, ServerTls, preferring_http2},
    certificate::CertificateInfo,
    cluster::{ADMIN, cluster_credentials, cluster_mode},
    credentials::{check_usages, use_for_host},
    explain::is_certificate_error,
    files::{read_certificates, read_keys, read_text},
    peer_name::PeerName,
    remote::{Remote, RemoteCertificate, until_rejected},
    stream::{MaybeTlsStream, Protocol, is_native, native_refusal},
};
