//! The protocols of a node, with their servers and clients.
//!
//! | protocol | server side | client side |
//! |---|---|---|
//! | native API and peers (Cap'n Proto) | [`rpc`] | [`client`] |
//! | etcd's API (gRPC and JSON) | [`grpc`] | [`etcd_client`] |
//! | administration | [`control`] | [`control`] |
//! | metrics, health, logs and traces | [`observe`] | |
//!
//! [`tls`] encrypts and authenticates the TCP connections of all of them. [`access`] identifies
//! and checks the users of the first two, whose clients take a [`Login`].

pub mod access;
pub mod client;
pub mod connection_limit;
pub mod control;
mod deprecated;
pub mod etcd_client;
pub mod evidence;
pub mod grpc;
mod key_value;
pub mod keys;
mod login;
pub mod observe;
pub mod origin_policy;
pub mod rpc;
pub mod tls;
mod unix_time;

pub use key_value::KeyValueClient;
pub use login::Login;
