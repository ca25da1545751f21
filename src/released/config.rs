pub use kvraft_config::{
    Address, AddressError, AuditLevel, AuditSettings, CLIENT_PORT, ClusterConfig, ClusterDirectory,
    ClusterName, ConfigError, Durability, Endpoint, Home, HostPort, LayoutError, LimitSettings,
    LogFormat, MAX_NODES, Member, Members, NodeConfig, NodeDirectory, NodeSettings as Tuned,
    NodeSettings, NodeTls, Override, PEER_PORT, PeerEndpoint, PeerUrl, PeerUrls,
    SlowMotion as Slow, SlowMotion, Storage, Supervision, TimeoutMode, Timings, TlsMode,
    TlsSettings, TokenSettings, Transport, UserLimits, create_file, new_cluster_id, parse_toml,
    read_toml, replace_file,
};

pub mod clients {
    pub use kvraft_config::clients::Clients;
}
