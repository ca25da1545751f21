//! The setting `transport`.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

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

impl Transport {
    /// Name of the transport in the configuration file.
    pub fn as_str(self) -> &'static str {
        match self {
            Transport::Unix => "unix",
            Transport::Tcp => "tcp",
        }
    }
}

impl FromStr for Transport {
    type Err = String;

    fn from_str(text: &str) -> Result<Transport, String> {
        match text {
            "unix" => Ok(Transport::Unix),
            "tcp" => Ok(Transport::Tcp),
            _ => Err(format!("`{text}` is not one of unix, tcp")),
        }
    }
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
