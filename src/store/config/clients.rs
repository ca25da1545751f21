//! `[clients]`: limits and settings for the clients of each node.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::access::{AuditSettings, LimitSettings, TokenSettings, validate_path};
use super::gateway_errors::GatewayErrors;
use super::peer_urls::{ip, is_name};

/// The section `[clients]` of `cluster.toml` and `node.toml`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Clients {
    /// Maximum number of open connections to the etcd API. `None` derives it from the limit on file
    /// descriptors, up to 32768.
    pub max_connections: Option<u32>,
    /// Number of threads that serve the etcd API. `None` derives it from the node's cores.
    pub threads: Option<u16>,
    pub gateway_errors: GatewayErrors,
    /// Approximate interval between progress notifications on an idle etcd watch that asked for
    /// them.
    pub watch_progress_millis: u64,
    /// Origins of the web pages that may send requests, such as `http://localhost:3000`.
    pub allowed_origins: Vec<String>,
    /// Host names that HTTP requests may name, besides `localhost` and IP addresses.
    pub allowed_hosts: Vec<String>,
    /// Users of this machine, by name or number, who may use a local cluster like its owner.
    pub allowed_local_users: Vec<String>,
    /// File with the token that requests for `/metrics` must send.
    pub metrics_token_file: Option<PathBuf>,
    pub tokens: TokenSettings,
    pub audit: AuditSettings,
    pub limits: LimitSettings,
}

/// Entry of `allowed_local_users` that admits every connection.
pub const EVERY_LOCAL_USER: &str = "*";

/// Maximum of `threads`.
pub const MAX_THREADS: u16 = 64;

/// Minimum of `watch_progress_millis`, the same as etcd's.
const MIN_PROGRESS_MILLIS: u64 = 100;

impl Default for Clients {
    fn default() -> Clients {
        Clients {
            max_connections: None,
            threads: None,
            gateway_errors: GatewayErrors::default(),
            watch_progress_millis: 600_000,
            allowed_origins: Vec::new(),
            allowed_hosts: Vec::new(),
            allowed_local_users: Vec::new(),
            metrics_token_file: None,
            tokens: TokenSettings::default(),
            audit: AuditSettings::default(),
            limits: LimitSettings::default(),
        }
    }
}

impl Clients {
    pub(super) fn validate(&self) -> Result<(), String> {
        if self.max_connections == Some(0) {
            return Err("`max_connections` is 0: no client could ever connect".into());
        }
        if let Some(threads) = self.threads.filter(|threads| *threads > MAX_THREADS) {
            return Err(format!("`threads` is {threads}: it must be at most {MAX_THREADS}"));
        }
        if self.watch_progress_millis < MIN_PROGRESS_MILLIS {
            return Err(format!(
                "`watch_progress_millis` is {}: it must be at least {MIN_PROGRESS_MILLIS}",
                self.watch_progress_millis
            ));
        }
        if let Some(origin) = self.allowed_origins.iter().find(|it| !is_origin(it)) {
            return Err(format!(
                "`allowed_origins` contains {origin:?}: write a scheme, a host and optionally a \
                 port, without a path or wildcard, such as \"http://localhost:3000\""
            ));
        }
        if let Some(host) = self.allowed_hosts.iter().find(|it| !is_name(it)) {
            return Err(format!(
                "`allowed_hosts` contains {host:?}: write a host name without a scheme, port or \
                 wildcard, such as \"kv.example.org\""
            ));
        }
        validate_path("metrics_token_file", self.metrics_token_file.as_deref())?;
        self.tokens.validate()?;
        self.audit.validate()?;
        self.limits.validate()
    }
}

/// True if `text` has the form `scheme://host[:port]`. A final slash is accepted, because browsers
/// add one to a copied address.
fn is_origin(text: &str) -> bool {
    let Some((scheme, rest)) = text.split_once("://") else { return false };
    let authority = rest.strip_suffix('/').unwrap_or(rest);
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => host,
        _ => authority,
    };
    is_name(scheme) && (is_name(host) || ip(host).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AuditLevel, ClusterConfig, UserLimits};

    #[test]
    fn the_section_round_trips_and_invalid_values_are_refused() {
        let rates =
            UserLimits { requests_per_second: Some(1), bytes_per_second: Some(2), watches: None };
        let custom = Clients {
            max_connections: Some(7),
            threads: Some(0),
            gateway_errors: GatewayErrors::Etcd36,
            watch_progress_millis: 5000,
            allowed_origins: vec!["http://[::1]:3000".into(), "https://app.example/".into()],
            allowed_hosts: vec!["kv.example".into()],
            allowed_local_users: vec!["www-data".into(), "1001".into()],
            metrics_token_file: Some("/keys/token".into()),
            tokens: TokenSettings { ttl_seconds: 9, jwt_key: Some("/keys/a \"b\".pem".into()) },
            audit: AuditSettings { level: AuditLevel::All, file_bytes: 1 << 20, files: 2 },
            limits: LimitSettings {
                default: UserLimits { watches: Some(0), ..UserLimits::default() },
                users: [("a.b \"ü\"".into(), rates), ("free".into(), UserLimits::default())].into(),
            },
        };
        for clients in [Clients::default(), custom] {
            let config = ClusterConfig { clients, ..ClusterConfig::new(Default::default(), 1) };
            let read: ClusterConfig = toml::from_str(&config.to_commented_toml()).unwrap();
            assert_eq!((read.validate(), read), (Ok(()), config));
        }
        let none = Clients { max_connections: Some(0), ..Clients::default() };
        let restless = Clients { watch_progress_millis: 99, ..Clients::default() };
        assert!(none.validate().unwrap_err().contains("max_connections"));
        assert!(restless.validate().unwrap_err().contains("at least 100"));
        for origin in ["*", "null", "localhost:3000", "http://a/b", "http://*.a", "http://a:x"] {
            let clients = Clients { allowed_origins: vec![origin.into()], ..Clients::default() };
            assert!(clients.validate().unwrap_err().contains("allowed_origins"), "{origin}");
        }
        for (setting, why) in [
            ("threads = 65", "at most 64"),
            ("tokens.ttl_seconds = 0", "from 1 to"),
            ("tokens.jwt_key = 'key.pem'", "absolute path"),
            ("metrics_token_file = 'token'", "absolute path"),
            ("audit.files = 1", "from 2 to"),
            ("audit.file_bytes = 100", "at least"),
            ("limits.users.alice.bytes_per_second = 0", "leave it out"),
        ] {
            let clients: Clients = toml::from_str(setting).unwrap();
            assert!(clients.validate().unwrap_err().contains(why), "{setting}");
        }
        for host in ["*", "", "http://a", "a:80"] {
            let clients = Clients { allowed_hosts: vec![host.into()], ..Clients::default() };
            assert!(clients.validate().unwrap_err().contains("allowed_hosts"), "{host}");
        }
    }
}
