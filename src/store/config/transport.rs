//! The setting `transport`.

use serde::{Deserialize, Serialize};

use kvraft_text::impl_words;

/// Transport between the nodes and clients of one machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Transport {
    /// Unix sockets in the cluster's directory.
    #[default]
    Unix,
    /// TCP on 127.0.0.1, on ports that the system assigns once.
    Tcp,
}

impl_words!(Transport: Unix = "unix", Tcp = "tcp");
