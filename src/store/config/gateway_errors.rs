//! Choice of the form that errors have in the JSON gateway.
//!
//! etcd 3.6 has dropped fields that older clients read. Nodes keep them by default, so those
//! clients work, but a test must be able to show that such a client would break on a current etcd.

use serde::{Deserialize, Serialize};

use kvraft_text::impl_words;

/// Version of etcd whose JSON errors a node sends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum GatewayErrors {
    /// With the fields `error`, `grpc_code` and `http_code`.
    #[default]
    #[serde(rename = "3.5")]
    Etcd35,
    /// With only `code` and `message`.
    #[serde(rename = "3.6")]
    Etcd36,
}

impl_words!(GatewayErrors: Etcd35 = "3.5", Etcd36 = "3.6");
