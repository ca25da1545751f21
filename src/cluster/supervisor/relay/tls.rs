//! TLS on both sides of the relay.
//!
//! A certificate may name a user, so the relay must not lend its own to a client. It presents a
//! certificate of the same name from the cluster's directory, or none if the client has none.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::task::JoinSet;

use kvraft_config::{TlsMode, TlsSettings};
use kvraft_host::ca::SUPERVISOR;
use kvraft_net::rate_limit::LogThrottle;
use kvraft_net::tls::{
    AcceptError, Acceptor, ClientAuth, Credentials, MaybeTlsStream, Protocol, RemoteCertificate,
    ServerTls, TlsFiles, read_certificates,
};

pub struct RelayTls {
    directory: PathBuf,
    acceptor: Acceptor,
    settings: Cell<Option<TlsSettings>>,
    monitor: RefCell<JoinSet<()>>,
    throttle: LogThrottle,
}

impl RelayTls {
    pub fn new(directory: PathBuf) -> RelayTls {
        let (settings, monitor) = Default::default();
        let acceptor = Acceptor::new(Protocol::Grpc, None);
        let throttle = LogThrottle::new(Duration::from_secs(10));
        RelayTls { directory, acceptor, settings, monitor, throttle }
    }

    fn own_files(&self) -> TlsFiles {
        TlsFiles::in_directory(&self.directory.join(SUPERVISOR))
    }

    pub fn configure(&self, settings: TlsSettings) {
        if self.settings.get() == Some(settings) {
            return;
        }
        let loaded = (settings.mode != TlsMode::Off).then(|| Credentials::load(self.own_files()));
        let Ok(credentials) = loaded.transpose().map_err(|why| self.log(why)) else { return };
        self.settings.set(Some(settings));
        self.monitor.take();
        self.acceptor.configure(credentials.map(|credentials| {
            self.monitor.borrow_mut().spawn_local(credentials.clone().monitor());
            let client_auth = match settings.client_certificates {
                true => ClientAuth::Required,
                false => ClientAuth::Off,
            };
            ServerTls { credentials, client_auth, allows_plain: settings.mode != TlsMode::Require }
        }));
    }

    /// Returns the client's stream, and the credentials with which to connect on its behalf.
    pub async fn accept(
        &self,
        socket: TcpStream,
    ) -> io::Result<(MaybeTlsStream, Option<Credentials>)> {
        let stream = self.acceptor.accept(socket).await.map_err(|error| match error {
            AcceptError::Silent => io::ErrorKind::UnexpectedEof.into(),
            AcceptError::Refused(why) => self.log(why),
        })?;
        let files = match stream.remote() {
            Some(certificate) => self.files_of(&certificate)?,
            None if stream.is_tls() => TlsFiles { identity: None, ..self.own_files() },
            None => return Ok((stream, None)),
        };
        Ok((stream, Some(Credentials::load(files).map_err(|why| self.log(why))?)))
    }

    fn files_of(&self, remote: &RemoteCertificate) -> io::Result<TlsFiles> {
        let is_same = |directory: &PathBuf| {
            let chain = read_certificates(&directory.join(TlsFiles::CERTIFICATE));
            let own = chain.unwrap_or_default().into_iter().next();
            own.is_some_and(|(_, own)| own == remote.info || Some(own.name) == remote.user)
        };
        let mut holders = std::fs::read_dir(&self.directory)?.flatten().map(|it| it.path());
        holders.find(is_same).map(|it| TlsFiles::in_directory(&it)).ok_or_else(|| {
            let (info, directory) = (&remote.info, self.directory.display());
            self.log(format!("cannot act for {info}: put its files into a folder of {directory}"))
        })
    }

    fn log(&self, why: impl std::fmt::Display) -> io::Error {
        if self.throttle.allow().is_some() {
            tracing::warn!("{why}");
        }
        io::Error::other(why.to_string())
    }
}
