//! TCP connection with or without TLS.

use std::io::{self, IoSlice};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use super::{Remote, RemoteCertificate, explain};
use crate::local_users::Ends;

pub(super) const TLS_REQUIRED: &str = "this port requires TLS";

/// TCP connection with or without TLS. Writes must be flushed.
#[derive(Debug)]
pub struct MaybeTlsStream {
    inner: Inner,
    remote: Option<Arc<RemoteCertificate>>,
}

#[derive(Debug)]
enum Inner {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl MaybeTlsStream {
    pub fn plain(stream: TcpStream) -> MaybeTlsStream {
        MaybeTlsStream { inner: Inner::Plain(stream), remote: None }
    }

    pub(super) fn tls(
        stream: TlsStream<TcpStream>,
        remote: Option<Arc<RemoteCertificate>>,
    ) -> MaybeTlsStream {
        MaybeTlsStream { inner: Inner::Tls(Box::new(stream)), remote }
    }

    /// Describes the other end.
    pub fn other_end(&self) -> Remote {
        match &self.inner {
            Inner::Plain(socket) => Remote::of_plain(socket),
            Inner::Tls(stream) => {
                let address = Ends::of(stream.get_ref().0).remote.to_string();
                Remote { address, certificate: self.remote(), plain: None }
            }
        }
    }

    /// Makes the current thread's runtime wait for the socket, instead of the one that has so far.
    pub fn move_to_this_thread(&mut self) -> io::Result<()> {
        let socket = match &mut self.inner {
            Inner::Plain(socket) => socket,
            Inner::Tls(stream) => stream.get_mut().0,
        };
        *socket = TcpStream::from_std(socket.as_fd().try_clone_to_owned()?.into())?;
        Ok(())
    }

    pub fn is_tls(&self) -> bool {
        matches!(self.inner, Inner::Tls(_))
    }

    /// Scheme of a URL for this connection.
    pub fn scheme(&self) -> &'static str {
        if self.is_tls() { "https" } else { "http" }
    }

    /// Returns the certificate of the other end, if it has presented one.
    pub fn remote(&self) -> Option<Arc<RemoteCertificate>> {
        self.remote.clone()
    }

    /// True if the handshake has settled on HTTP/2.
    pub fn is_http2(&self) -> bool {
        matches!(&self.inner, Inner::Tls(it) if it.get_ref().1.alpn_protocol() == Some(b"h2"))
    }

    /// Waits until an HTTP/2 server has sent its settings. With TLS 1.3, a client learns only then
    /// whether its certificate was accepted, and a write that it sent earlier would be in doubt.
    pub async fn confirm(&mut self) -> io::Result<()> {
        match &mut self.inner {
            Inner::Tls(stream) => stream.fill_buf().await.map(drop).map_err(explain::io_error),
            Inner::Plain(_) => Ok(()),
        }
    }

    fn writer(self: Pin<&mut Self>) -> Pin<&mut (dyn AsyncWrite + Unpin)> {
        match &mut self.get_mut().inner {
            Inner::Plain(stream) => Pin::new(stream),
            Inner::Tls(stream) => Pin::new(stream),
        }
    }
}

impl AsyncRead for MaybeTlsStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let stream = match &mut self.get_mut().inner {
            Inner::Plain(stream) => return Pin::new(stream).poll_read(cx, buffer),
            Inner::Tls(stream) => stream,
        };
        Poll::Ready(match ready!(Pin::new(stream).poll_read(cx, buffer)) {
            // A killed process sends no close_notify. Every protocol here frames its messages and
            // notices a truncation itself.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
            other => other.map_err(explain::io_error),
        })
    }
}

impl AsyncWrite for MaybeTlsStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.writer().poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.writer().poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer().poll_shutdown(cx)
    }
}

/// Protocol inside a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    CapnProto,
    Http1,
    /// gRPC, and HTTP/1.1 for the gateway.
    Grpc,
}

impl Protocol {
    /// Returns the ALPN names, in the server's order of preference. Browsers and curl offer both
    /// versions of HTTP and must get 1.1, on which the gateway and the check of origins run.
    pub(super) fn alpn(self) -> &'static [&'static [u8]] {
        match self {
            Protocol::CapnProto => &[],
            Protocol::Http1 => &[b"http/1.1"],
            Protocol::Grpc => &[b"http/1.1", b"h2"],
        }
    }

    /// Returns the message that tells a client without TLS why it is refused.
    pub(super) fn tls_required(self, first_bytes: &[u8]) -> Vec<u8> {
        match self {
            Protocol::CapnProto => native_refusal(TLS_REQUIRED),
            Protocol::Grpc if is_native(first_bytes) => native_refusal(TLS_REQUIRED),
            // Empty SETTINGS, then GOAWAY with INADEQUATE_SECURITY (RFC 9113, 6.5 and 6.8).
            Protocol::Grpc if first_bytes.starts_with(b"PRI") => [
                &[0, 0, 0, 4, 0, 0, 0, 0, 0][..],
                &[0, 0, 8 + TLS_REQUIRED.len() as u8, 7, 0, 0, 0, 0, 0],
                &[0, 0, 0, 0, 0, 0, 0, 0x0c],
                TLS_REQUIRED.as_bytes(),
            ]
            .concat(),
            Protocol::Grpc | Protocol::Http1 => {
                let text = format!("{TLS_REQUIRED}: use https://\n");
                let head = "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length:";
                format!("{head} {}\r\n\r\n{text}", text.len()).into_bytes()
            }
        }
    }
}

/// Returns the message of Cap'n Proto that ends a connection.
pub fn native_refusal(reason: &str) -> Vec<u8> {
    let mut message = capnp::message::Builder::new_default();
    let root = message.init_root::<capnp_rpc::rpc_capnp::message::Builder>();
    root.init_abort().set_reason(reason);
    capnp::serialize::write_message_to_words(&message)
}

/// True if a connection with these first bytes uses Cap'n Proto. Its first message has one segment,
/// which is encoded as zero. HTTP begins with a letter.
pub fn is_native(first_bytes: &[u8]) -> bool {
    first_bytes.first() == Some(&0)
}
