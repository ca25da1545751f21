//! Records of the audit log.

use serde::{Deserialize, Serialize};

use kvraft_types::{LogIndex, NodeId};

/// One line of the audit log. It never contains a password, a token or a value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRecord {
    /// Unix time in milliseconds; RFC 3339 in JSON.
    #[serde(with = "timestamp")]
    pub time: u64,
    /// Node that received the request.
    pub node: NodeId,
    /// `None` if the caller is not known.
    pub user: Option<String>,
    /// `grpc`, `json`, `native` or `control`.
    pub api: String,
    /// IP address and port, or the user and process at the other end of a Unix socket.
    pub from: String,
    /// Name of the call in etcd's API, such as `Put`.
    pub action: String,
    /// Keys, ranges, leases, users, roles or members that the request names. Long ones are cut.
    pub targets: Vec<String>,
    /// Index of the request's log entry, or else of the state that decided on the request.
    pub index: Option<LogIndex>,
    /// `None` if the node did not learn the decision.
    pub allowed: Option<bool>,
    /// Reason why the request was refused or failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// One of a node's two audit logs. They are rotated separately, so that a flood of requests cannot
/// push out the record of who granted what.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditLog {
    /// Administration that was not denied.
    Admin,
    Requests,
}

impl AuditLog {
    pub const ALL: [AuditLog; 2] = [AuditLog::Admin, AuditLog::Requests];

    /// Name of the directory of both logs, inside the node's.
    pub const DIRECTORY: &str = "audit";

    /// Returns the name of the current file. Older ones end in `.1`, `.2` and so on.
    pub fn file_name(self) -> &'static str {
        match self {
            AuditLog::Admin => "admin.jsonl",
            AuditLog::Requests => "requests.jsonl",
        }
    }
}

/// Destination of audit records. It must not block.
pub trait AuditSink: Send + Sync {
    fn record(&self, log: AuditLog, record: AuditRecord);
}

mod timestamp {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    use kvraft_text::units;

    pub fn serialize<S: Serializer>(time: &u64, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&units::timestamp(*time))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
        units::parse_timestamp(&String::deserialize(from)?)
            .ok_or_else(|| D::Error::custom("the time is not in RFC 3339 form"))
    }
}
