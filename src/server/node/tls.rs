//! TLS on a node's ports, as its settings ask for.

use std::io;
use std::rc::Rc;

use kvraft_config::{Address, HostPort, NodeConfig, TlsMode};
use kvraft_host::discovery::peer_connector::is_local;
use kvraft_host::observe::origin_policy::OriginPolicy;
use kvraft_net::tls::{
    Acceptor, ClientAuth, Credentials, Protocol, ServerTls, TlsError, TlsFiles, use_for_host,
};
use kvraft_rpc::TransportError;

/// Credentials of a node, and the acceptor of each port.
#[derive(Debug)]
pub(crate) struct NodeSecurity {
    /// `None` if TLS is off.
    pub credentials: Option<Credentials>,
    pub mode: TlsMode,
    pub needs_client_certificates: bool,
    pub peer: Rc<Acceptor>,
    pub client: Rc<Acceptor>,
    pub grpc: Rc<Acceptor>,
    pub http: Rc<Acceptor>,
}

impl NodeSecurity {
    /// `host` is the address of a standalone node.
    pub fn load(
        config: &NodeConfig,
        host: Option<&HostPort>,
    ) -> Result<NodeSecurity, TransportError> {
        let settings = config.tls.as_ref().filter(|tls| tls.mode != TlsMode::Off);
        let loaded = settings.map(|tls| Credentials::load(TlsFiles::in_directory(&tls.directory)));
        let credentials =
            loaded.transpose().map_err(|error| unusable_file(config, "serve TLS at", error))?;
        credentials.iter().for_each(Credentials::log_certificate);
        credentials.iter().zip(host).for_each(|(it, host)| use_for_host(it, host));
        let mode = settings.map_or(TlsMode::Off, |tls| tls.mode);
        let acceptor = |protocol, client_auth| {
            let allows_plain = mode != TlsMode::Require;
            let tls = |credentials| ServerTls { credentials, client_auth, allows_plain };
            Rc::new(Acceptor::new(protocol, credentials.clone().map(tls)))
        };
        let needs_client_certificates = settings.is_some_and(|tls| tls.client_certificates);
        // The HTTP port serves metrics and health checks to anyone.
        let (store, http) = match needs_client_certificates {
            true => (ClientAuth::Required, ClientAuth::Optional),
            false => (ClientAuth::Off, ClientAuth::Off),
        };
        Ok(NodeSecurity {
            peer: acceptor(Protocol::CapnProto, ClientAuth::Required),
            client: acceptor(Protocol::CapnProto, store),
            grpc: acceptor(Protocol::Grpc, store),
            http: acceptor(Protocol::Http1, http),
            credentials,
            mode,
            needs_client_certificates,
        })
    }

    pub fn origin_policy(&self, config: &NodeConfig) -> OriginPolicy {
        OriginPolicy::new(&config.clients).with_certificate(self.credentials.clone())
    }

    /// Returns the credentials for connections to peers, if those use TLS.
    pub fn outgoing(&self) -> Option<Credentials> {
        self.credentials.clone().filter(|_| self.mode.connects_with_tls())
    }

    /// Returns the acceptors with the names of their ports.
    pub fn acceptors(&self) -> Vec<(&'static str, Rc<Acceptor>)> {
        let all = [
            ("peer", &self.peer),
            ("client", &self.client),
            ("grpc", &self.grpc),
            ("http", &self.http),
        ];
        all.map(|(name, acceptor)| (name, acceptor.clone())).into()
    }
}

/// True if the node serves [only its owner](kvraft_net::local_users). Other nodes serve the
/// network, with TLS unless their operator has chosen otherwise.
pub fn is_of_local_cluster(config: &NodeConfig, is_standalone: bool) -> bool {
    !is_standalone && is_local(&config.peer)
}

/// Returns the error for a key or certificate without which the node cannot serve its clients.
pub fn unusable_file(config: &NodeConfig, doing: &'static str, error: TlsError) -> TransportError {
    let address = Address::Tcp(config.grpc.unwrap_or(config.http));
    TransportError { address, doing, source: io::Error::new(io::ErrorKind::InvalidData, error) }
}
