//! TLS on both sides of the relay. It presents the server's own certificate.

use std::cell::OnceCell;
use std::io;

use tokio::net::TcpStream;

use crate::kube_apiserver::Files;
use kvraft_config::ClusterDirectory;
use kvraft_net::tls::{
    AcceptError, Acceptor, ClientAuth, Credentials, MaybeTlsStream, ServerTls, preferring_http2,
};

pub struct ApiServerAccess {
    pub files: Files,
    /// The files do not exist yet when the relay starts.
    tls: OnceCell<Tls>,
}

struct Tls {
    acceptor: Acceptor,
    authority: Credentials,
}

impl ApiServerAccess {
    pub fn new(directory: &ClusterDirectory) -> ApiServerAccess {
        ApiServerAccess { files: Files::of(directory), tls: OnceCell::new() }
    }

    /// Returns the client's stream, and the credentials with which to connect on its behalf.
    pub async fn accept(
        &self,
        socket: TcpStream,
    ) -> io::Result<(MaybeTlsStream, Option<Credentials>)> {
        let Tls { acceptor, authority } = self.tls()?;
        let stream = acceptor.accept(socket).await.map_err(|error| match error {
            AcceptError::Silent => io::ErrorKind::UnexpectedEof.into(),
            AcceptError::Refused(why) => io::Error::other(why),
        })?;
        Ok((stream, Some(authority.clone())))
    }

    fn tls(&self) -> io::Result<&Tls> {
        if let Some(tls) = self.tls.get() {
            return Ok(tls);
        }
        let credentials = Credentials::load(self.files.server_tls()).map_err(io::Error::other)?;
        let authority = Credentials::load(self.files.client_tls()).map_err(io::Error::other)?;
        let server = ServerTls { credentials, client_auth: ClientAuth::Off, allows_plain: false };
        let acceptor = preferring_http2(server);
        Ok(self.tls.get_or_init(|| Tls { acceptor, authority }))
    }
}
