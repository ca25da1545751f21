pub use kvraft_net::tls::{
    ADMIN, AcceptError, Acceptor, CertificateInfo, ClientAuth, Credentials, MaybeTlsStream,
    PeerName, Protocol, RemoteCertificate, ServerTls, TlsError, TlsFiles, cluster_credentials,
    cluster_mode, read_certificates, read_keys, until_rejected,
};
