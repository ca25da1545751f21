//! Transport between processes: Unix sockets and TCP behind one interface.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixListener, UnixStream};

use super::unix::{self, SocketFile};
use kvraft_config::Address;

/// Maximum number of TCP connections that wait to be accepted.
const BACKLOG: u32 = 1024;

/// Probes of silent TCP connections. A host that vanishes does not close its connections, and they
/// would count against a server's limit for ever.
const KEEP_ALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(30))
    .with_interval(Duration::from_secs(10))
    .with_retries(3);

/// Interval between attempts to listen at an address that is in use.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Failure to listen at an address or to connect to it.
#[derive(Debug, thiserror::Error)]
#[error("cannot {doing} {address}: {source}")]
pub struct TransportError {
    pub address: Address,
    /// Failed operation: `listen at` or `connect to`.
    pub doing: &'static str,
    pub source: io::Error,
}

impl TransportError {
    /// True if no process listens there at present. A later attempt may succeed.
    pub fn nobody_listens(&self) -> bool {
        matches!(self.source.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound)
    }
}

/// Stream of one connection.
#[derive(Debug)]
pub enum Stream {
    Unix(UnixStream),
    Tcp(TcpStream),
}

impl Stream {
    /// Becomes ready when [`Stream::try_read`] may succeed.
    pub(super) fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Stream::Unix(stream) => stream.poll_read_ready(cx),
            Stream::Tcp(stream) => stream.poll_read_ready(cx),
        }
    }

    /// Becomes ready when [`Stream::try_write`] may succeed.
    pub(super) fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Stream::Unix(stream) => stream.poll_write_ready(cx),
            Stream::Tcp(stream) => stream.poll_write_ready(cx),
        }
    }

    /// Reads the available bytes. A read that does not fill `buffer` has emptied the socket, so the
    /// next one waits for readiness instead of making a system call that would fail.
    pub(super) fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut count = None;
        let read = || {
            let read = match self {
                Stream::Unix(stream) => stream.try_read(buffer)?,
                Stream::Tcp(stream) => stream.try_read(buffer)?,
            };
            count = Some(read);
            // This error makes `try_io` clear the readiness that it saw before the read.
            match (1..buffer.len()).contains(&read) {
                true => Err(io::ErrorKind::WouldBlock.into()),
                false => Ok(read),
            }
        };
        let result = match self {
            Stream::Unix(stream) => stream.try_io(Interest::READABLE, read),
            Stream::Tcp(stream) => stream.try_io(Interest::READABLE, read),
        };
        count.map_or(result, Ok)
    }

    pub(super) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Stream::Unix(stream) => stream.try_write(bytes),
            Stream::Tcp(stream) => stream.try_write(bytes),
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Unix(stream) => Pin::new(stream).poll_read(cx, buffer),
            Stream::Tcp(stream) => Pin::new(stream).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Stream::Unix(stream) => Pin::new(stream).poll_write(cx, bytes),
            Stream::Tcp(stream) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Unix(stream) => Pin::new(stream).poll_flush(cx),
            Stream::Tcp(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Unix(stream) => Pin::new(stream).poll_shutdown(cx),
            Stream::Tcp(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

/// Listener at an address. Dropping it removes the file of a Unix socket.
#[derive(Debug)]
pub struct Listener {
    address: Address,
    inner: ListenerSocket,
}

#[derive(Debug)]
enum ListenerSocket {
    // The file comes first, because fields are dropped in order. As long as the listener is open,
    // no other file can have its inode.
    Unix { _file: SocketFile, listener: UnixListener },
    Tcp(TcpListener),
}

impl Listener {
    /// Returns the address. For TCP's port 0, it contains the port that the system chose.
    pub fn address(&self) -> &Address {
        &self.address
    }

    /// Returns the system's own listener if it listens on TCP.
    pub fn into_tcp(self) -> Option<TcpListener> {
        match self.inner {
            ListenerSocket::Tcp(listener) => Some(listener),
            ListenerSocket::Unix { .. } => None,
        }
    }

    /// Waits for the next connection.
    pub async fn accept(&self) -> io::Result<Stream> {
        match &self.inner {
            ListenerSocket::Unix { listener, .. } => Ok(Stream::Unix(listener.accept().await?.0)),
            ListenerSocket::Tcp(listener) => {
                let (stream, _) = listener.accept().await?;
                stream.set_nodelay(true)?;
                Ok(Stream::Tcp(stream))
            }
        }
    }
}

/// Listens at `address`. Must be called inside a tokio runtime. A Unix socket gets mode 0600, and
/// replaces an existing one on which no process listens. Its directory must exist and should have
/// mode 0700.
pub fn listen(address: &Address) -> Result<Listener, TransportError> {
    let attempt = || {
        Ok(match address {
            Address::Unix(path) => {
                let (listener, file) = unix::listen(path)?;
                let listener = UnixListener::from_std(listener)?;
                let inner = ListenerSocket::Unix { _file: file, listener };
                Listener { address: address.clone(), inner }
            }
            Address::Tcp(at) => {
                let socket = if at.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
                // Allows a port with connections of an earlier process in TIME_WAIT, but not a port
                // on which a process listens.
                socket.set_reuseaddr(true)?;
                // Accepted connections inherit this.
                SockRef::from(&socket).set_tcp_keepalive(&KEEP_ALIVE)?;
                socket.bind(*at)?;
                let listener = socket.listen(BACKLOG)?;
                let address = Address::Tcp(listener.local_addr()?);
                Listener { address, inner: ListenerSocket::Tcp(listener) }
            }
        })
    };
    attempt().map_err(|source| TransportError {
        address: address.clone(),
        doing: "listen at",
        source,
    })
}

/// Same as [`listen`], but retries for up to `timeout` while the address is in use, because its
/// current owner may be about to exit.
pub async fn listen_within(
    address: &Address,
    timeout: Duration,
) -> Result<Listener, TransportError> {
    let deadline = tokio::time::Instant::now() + timeout;
    loop {
        match listen(address) {
            Err(error)
                if error.source.kind() == io::ErrorKind::AddrInUse
                    && tokio::time::Instant::now() + RETRY_INTERVAL < deadline =>
            {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            other => return other,
        }
    }
}

/// Connects to `address`. Has no timeout of its own: a TCP peer that does not answer takes minutes,
/// so put a timeout around it.
pub async fn connect(address: &Address) -> Result<Stream, TransportError> {
    let attempt = async {
        Ok(match address {
            Address::Unix(path) => {
                let socket_path = unix::SocketPath::of(path)?;
                Stream::Unix(UnixStream::connect(socket_path.path()).await?)
            }
            Address::Tcp(at) => {
                let stream = TcpStream::connect(at).await?;
                stream.set_nodelay(true)?;
                Stream::Tcp(stream)
            }
        })
    };
    attempt.await.map_err(|source| TransportError {
        address: address.clone(),
        doing: "connect to",
        source,
    })
}
