//! Byte stream below a connection, shared by its reading and its writing half.

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Stream;
use kvraft_net::tls::{
    Credentials, MaybeTlsStream, Protocol, Remote, RemoteCertificate, is_certificate_error,
};

/// Stream of one connection, with or without TLS.
#[derive(Debug)]
pub struct Socket {
    inner: Inner,
    /// Bytes that were read to find out the protocol, and are read again first.
    preface: RefCell<Vec<u8>>,
    has_certificate_error: Arc<AtomicBool>,
}

#[derive(Debug)]
enum Inner {
    Plain(Stream),
    Tls(RefCell<MaybeTlsStream>),
}

impl From<Stream> for Socket {
    fn from(stream: Stream) -> Socket {
        Socket {
            inner: Inner::Plain(stream),
            preface: RefCell::default(),
            has_certificate_error: Arc::default(),
        }
    }
}

impl From<MaybeTlsStream> for Socket {
    fn from(stream: MaybeTlsStream) -> Socket {
        Socket::after(Vec::new(), stream)
    }
}

impl Socket {
    /// Continues a connection from which `preface` has been read.
    pub fn after(preface: Vec<u8>, stream: MaybeTlsStream) -> Socket {
        Socket {
            inner: Inner::Tls(RefCell::new(stream)),
            preface: RefCell::new(preface),
            has_certificate_error: Arc::default(),
        }
    }

    /// Starts TLS on a new TCP connection if there are `credentials`. The server must have a
    /// certificate for `host` or, without one, for its IP address.
    pub async fn client(
        stream: Stream,
        credentials: Option<&Credentials>,
        host: Option<&str>,
    ) -> io::Result<Socket> {
        match (stream, credentials) {
            (Stream::Tcp(stream), Some(credentials)) => {
                let ip = stream.peer_addr()?.ip().to_string();
                let host = host.unwrap_or(&ip);
                Ok(credentials.connect(stream, host, Protocol::CapnProto).await?.into())
            }
            (stream, _) => Ok(stream.into()),
        }
    }

    /// Returns a flag that is set once a read has failed because of a certificate. With TLS 1.3, a
    /// client learns only then that its own was refused, and Cap'n Proto keeps only an error's
    /// text.
    pub fn certificate_error_flag(&self) -> Arc<AtomicBool> {
        self.has_certificate_error.clone()
    }

    /// Describes the other end. The address of a Unix socket is its user and process.
    pub fn other_end(&self) -> Remote {
        match &self.inner {
            Inner::Tls(stream) => stream.borrow().other_end(),
            Inner::Plain(Stream::Tcp(stream)) => Remote::of_plain(stream),
            Inner::Plain(Stream::Unix(stream)) => {
                let address = stream.peer_cred().map(|peer| {
                    format!("uid {} pid {}", peer.uid(), peer.pid().unwrap_or_default())
                });
                Remote { address: address.unwrap_or_default(), ..Remote::default() }
            }
        }
    }

    /// Returns the certificate of the other end, if it has presented one.
    pub fn remote(&self) -> Option<Arc<RemoteCertificate>> {
        match &self.inner {
            Inner::Plain(_) => None,
            Inner::Tls(stream) => stream.borrow().remote(),
        }
    }

    pub(super) fn poll_read(&self, cx: &mut Context<'_>, to: &mut [u8]) -> Poll<io::Result<usize>> {
        match &self.inner {
            Inner::Plain(stream) => loop {
                ready!(stream.poll_read_ready(cx))?;
                match stream.try_read(to) {
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    other => return Poll::Ready(other),
                }
            },
            Inner::Tls(_) if !self.preface.borrow().is_empty() => {
                let mut preface = self.preface.borrow_mut();
                let count = preface.len().min(to.len());
                to[..count].copy_from_slice(preface.drain(..count).as_slice());
                Poll::Ready(Ok(count))
            }
            Inner::Tls(stream) => {
                let mut to = ReadBuf::new(to);
                let read = ready!(Pin::new(&mut *stream.borrow_mut()).poll_read(cx, &mut to));
                if read.as_ref().is_err_and(is_certificate_error) {
                    self.has_certificate_error.store(true, Ordering::Relaxed);
                }
                read?;
                Poll::Ready(Ok(to.filled().len()))
            }
        }
    }

    pub(super) fn poll_write(&self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match &self.inner {
            Inner::Plain(stream) => loop {
                ready!(stream.poll_write_ready(cx))?;
                match stream.try_write(bytes) {
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    other => return Poll::Ready(other),
                }
            },
            Inner::Tls(stream) => Pin::new(&mut *stream.borrow_mut()).poll_write(cx, bytes),
        }
    }

    /// Writes as many bytes as the kernel takes now. With TLS, that is none.
    pub(super) fn try_write_plain(&self, parts: &[io::IoSlice<'_>]) -> io::Result<usize> {
        match &self.inner {
            Inner::Plain(Stream::Unix(stream)) => stream.try_write_vectored(parts),
            Inner::Plain(Stream::Tcp(stream)) => stream.try_write_vectored(parts),
            Inner::Tls(_) => Ok(0),
        }
    }

    /// Writes the records that TLS has encrypted and the kernel has not taken yet.
    pub(super) fn poll_flush(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &self.inner {
            Inner::Plain(_) => Poll::Ready(Ok(())),
            Inner::Tls(stream) => Pin::new(&mut *stream.borrow_mut()).poll_flush(cx),
        }
    }
}
