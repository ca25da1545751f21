//! Configuration files, written for people to read and edit.
//!
//! A misspelt key is an error that names its line. It is never silently ignored.

mod access;
mod address;
pub mod applied;
pub mod clients;
mod cluster;
mod disk_fault;
mod endpoint;
pub mod etcd;
mod file;
pub mod gateway_errors;
pub mod in_use;
pub mod json_file;
mod layout;
mod locked_file;
mod log_format;
mod lowered_limits;
mod members;
mod node;
pub mod node_flags;
mod node_settings;
pub mod operator;
mod peer_urls;
pub mod quota;
mod regions;
mod requests;
mod rescue;
pub mod retention;
pub mod settings;
mod side_files;
mod slow_motion;
pub mod steady_clock;
mod storage;
mod timeout_mode;
mod tls;
mod transport;
pub mod user_name;

pub use access::{AuditLevel, AuditSettings, LimitSettings, ROOT_USER, TokenSettings, UserLimits};
pub use address::{Address, AddressError};
pub use cluster::{ClusterConfig, Override, Supervision, Timings, new_cluster_id};
pub use disk_fault::{DiskFaultPolicy, InvalidDiskFault};
pub use endpoint::{CLIENT_PORT, Endpoint, HostPort, PEER_PORT};
pub use file::{ConfigError, create_file, ignore_not_found, parse_toml, read_toml, replace_file};
pub use layout::private::create as create_private_directory;
pub use layout::{ClusterDirectory, ClusterName, Home, LayoutError, NodeDirectory};
pub use locked_file::LockedFile;
pub use log_format::LogFormat;
pub use lowered_limits::LoweredLimits;
pub use members::{Member, Members};
pub use node::NodeConfig;
pub use node_settings::NodeSettings;
pub use peer_urls::{PeerEndpoint, PeerUrl, PeerUrls};
pub use regions::{Region, Regions, RoundTrips};
pub use requests::RequestSettings;
pub use rescue::{outer_rescue_directory, rescue_directory, rescued_files};
pub use slow_motion::SlowMotion;
pub use storage::Durability;
pub use storage::Storage;
pub use timeout_mode::TimeoutMode;
pub use tls::{NodeTls, TlsMode, TlsSettings};
pub use transport::Transport;

/// File in a cluster's directory with the login that a run of `verify` has added, until it ends.
pub const LOGIN_FILE: &str = "verify-login.json";

/// Maximum number of nodes of a cluster. More on one machine are a mistake.
pub const MAX_NODES: u32 = 31;
