//! Check of the files that settings name, with the code that a start uses.

use kvraft_config::ClusterConfig;
use kvraft_host::observe::MetricsToken;
use kvraft_net::tls::TlsError;

pub fn check_files(config: &ClusterConfig) -> Result<(), TlsError> {
    MetricsToken::read(&config.clients)?;
    config.clients.tokens.jwt_key.as_deref().map_or(Ok(()), kvraft_grpc::access::check_jwt_key)
}
