//! Notifications to systemd.

use std::ffi::OsString;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Socket that `NOTIFY_SOCKET` names, if it is set.
pub struct Systemd(Option<io::Result<UnixDatagram>>);

impl Systemd {
    /// Must be called before the sandbox, which forbids new connections to abstract sockets.
    pub fn connect() -> Systemd {
        Systemd(std::env::var_os("NOTIFY_SOCKET").map(|name: OsString| {
            let address = match name.as_encoded_bytes() {
                [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
                _ => SocketAddr::from_pathname(name)?,
            };
            let socket = UnixDatagram::unbound()?;
            socket.connect_addr(&address).map(|()| socket)
        }))
    }

    /// Reports that the sockets are open, and what the node does. A leader is not required, because
    /// the first host's start would then block until the others run.
    pub fn notify(&self, status: &str) {
        let Some(socket) = &self.0 else { return };
        let message = format!("READY=1\nSTATUS={status}\n");
        let socket = socket.as_ref().map_err(|error| io::Error::from(error.kind()));
        if let Err(error) = socket.and_then(|socket| socket.send(message.as_bytes())) {
            tracing::warn!("cannot notify systemd: {error}");
        }
    }
}
