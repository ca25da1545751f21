//! Requested fault of a client.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::method;
use crate::NodeSelector;
use crate::link::MAX_DELAY;

const MAX_NAME_BYTES: usize = 40;
const MAX_KEY_BYTES: usize = 1024;

/// Names of the kinds, as in `kvctl chaos client`.
pub const CLIENT_KINDS: [&str; 16] = [
    "cut",
    "reset",
    "refuse",
    "delay",
    "rate",
    "lose-request",
    "lose-response",
    "hold-write",
    "error",
    "stall-watch",
    "compact-watch",
    "expire-leases",
    "half-open",
    "revoke-leases",
    "delay-watch",
    "lag-watch",
];

/// Effect of a fault. `kvctl chaos client KIND --help` has the details.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum ClientFaultKind {
    /// Connections stay open, but carry nothing.
    Cut,
    /// Open and new connections are reset.
    Reset,
    /// Open connections are reset, and new ones refused.
    Refuse,
    Delay {
        millis: u64,
    },
    Rate {
        bytes_per_second: u64,
    },
    /// A call never reaches the node. It times out, or with `reset` loses its connection.
    LoseRequest {
        reset: bool,
    },
    /// A call takes effect, and then ends as if its request had been lost.
    LoseResponse {
        reset: bool,
    },
    /// A write commits this long after its client has given up, or when the fault ends.
    HoldWrite {
        late_millis: u64,
    },
    /// A call fails without effect.
    Error {
        error: TransientError,
    },
    /// Events arrive only when the fault ends.
    StallWatch,
    /// A watch misses its next event, which is compacted after one more write.
    CompactWatch,
    /// Renewals are held back until the client's leases have expired.
    ExpireLeases,
    /// The connection that carries the next event of a watch goes silent. Others still work.
    HalfOpen,
    /// The client's leases are revoked, as by an operator.
    RevokeLeases,
    /// The request that creates a watch reaches the node this much later.
    DelayWatch {
        millis: u64,
    },
    /// An event arrives this much later. Those that follow it on its watch keep their order.
    LagWatch {
        millis: u64,
    },
}

impl ClientFaultKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Cut => "cut",
            Self::Reset => "reset",
            Self::Refuse => "refuse",
            Self::Delay { .. } => "delay",
            Self::Rate { .. } => "rate",
            Self::LoseRequest { .. } => "lose-request",
            Self::LoseResponse { .. } => "lose-response",
            Self::HoldWrite { .. } => "hold-write",
            Self::Error { .. } => "error",
            Self::StallWatch => "stall-watch",
            Self::CompactWatch => "compact-watch",
            Self::ExpireLeases => "expire-leases",
            Self::HalfOpen => "half-open",
            Self::RevokeLeases => "revoke-leases",
            Self::DelayWatch { .. } => "delay-watch",
            Self::LagWatch { .. } => "lag-watch",
        }
    }

    fn is_countable(self) -> bool {
        default_method(self).is_some()
            || matches!(self, Self::DelayWatch { .. })
            || (self.selects_events() && self != Self::StallWatch)
    }

    fn selects_events(self) -> bool {
        use ClientFaultKind::{CompactWatch, HalfOpen, LagWatch, StallWatch};
        matches!(self, StallWatch | CompactWatch | HalfOpen | LagWatch { .. })
    }

    fn ends_leases(self) -> bool {
        matches!(self, Self::ExpireLeases | Self::RevokeLeases)
    }
}

/// Returns the calls that a fault selects unless it names a method, or `None` if it selects none.
pub fn default_method(kind: ClientFaultKind) -> Option<&'static str> {
    use ClientFaultKind::{Error, HoldWrite, LoseRequest, LoseResponse};
    match kind {
        LoseRequest { .. } | LoseResponse { .. } | HoldWrite { .. } => Some(method::WRITE),
        Error { error: TransientError::TooManyRequests } => Some(method::WRITE),
        Error { .. } => Some(method::ANY),
        _ => None,
    }
}

/// Error of etcd after which a later attempt may succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum TransientError {
    NoLeader,
    LeaderChanged,
    Timeout,
    TooManyRequests,
}

kvraft_text::impl_words!(TransientError: NoLeader = "no-leader", LeaderChanged = "leader-changed",
    Timeout = "timeout", TooManyRequests = "too-many-requests");

/// Direction of the bytes that a cut, a delay or a rate affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Direction {
    Both,
    Requests,
    Responses,
}

kvraft_text::impl_words!(Direction: Both = "both", Requests = "requests", Responses = "responses");

/// Requested fault of a named client. Create it with [`new`](Self::new), and then set its fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClientFaultSpec {
    pub client: String,
    #[serde(flatten)]
    pub kind: ClientFaultKind,
    /// Nodes to which the affected connections lead. Empty for all.
    pub nodes: Vec<NodeSelector>,
    /// Nodes to leave out, such as the client's own side of a partition.
    pub except: Vec<NodeSelector>,
    pub direction: Direction,
    /// A method such as `Put`, or `write`, `read` or `any`.
    pub method: Option<String>,
    /// Selects only the calls and events that touch this key.
    pub key: Option<String>,
    /// Selects only the calls and events that touch a key with this prefix.
    pub prefix: Option<String>,
    /// Selects only the events that delete a key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_deletions: bool,
    /// Number of selected calls or events that pass first.
    pub skip: u64,
    /// Number of times that the fault fires before it ends. `None` for no limit.
    pub count: Option<u64>,
}

impl ClientFaultSpec {
    /// Returns the fault with the defaults of `kvctl chaos client`. A fault of calls fires once.
    pub fn new(client: impl Into<String>, kind: ClientFaultKind) -> ClientFaultSpec {
        ClientFaultSpec {
            client: client.into(),
            kind,
            nodes: Vec::new(),
            except: Vec::new(),
            direction: Direction::Both,
            method: None,
            key: None,
            prefix: None,
            only_deletions: false,
            skip: 0,
            count: (kind.is_countable() || kind.ends_leases()).then_some(1),
        }
    }
}

/// Formats the fault as the arguments of `kvctl chaos`.
impl fmt::Display for ClientFaultSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use ClientFaultKind::*;
        write!(f, "client {} {}", self.kind.name(), self.client)?;
        match self.kind {
            Delay { millis } | DelayWatch { millis } | LagWatch { millis } => {
                write!(f, " {:?}", Duration::from_millis(millis))?
            }
            Rate { bytes_per_second } => write!(f, " {bytes_per_second}B")?,
            LoseRequest { reset: true } | LoseResponse { reset: true } => write!(f, " --reset")?,
            HoldWrite { late_millis } => {
                write!(f, " --late {:?}", Duration::from_millis(late_millis))?
            }
            Error { error } => write!(f, " {error}")?,
            _ => {}
        }
        if self.only_deletions {
            f.write_str(" --deletions")?;
        }
        let nodes: Vec<_> = self.nodes.iter().map(ToString::to_string).collect();
        let count = self.count.map_or("all".to_owned(), |it| it.to_string());
        let options = [
            ("nodes", (!nodes.is_empty()).then(|| nodes.join(","))),
            ("direction", (self.direction != Direction::Both).then(|| self.direction.to_string())),
            ("method", self.method.clone()),
            ("key", self.key.as_ref().map(|it| it.escape_debug().to_string())),
            ("prefix", self.prefix.as_ref().map(|it| it.escape_debug().to_string())),
            ("skip", (self.skip > 0).then(|| self.skip.to_string())),
            ("count", (self.kind.is_countable() && self.count != Some(1)).then_some(count)),
        ];
        let mut present = options.into_iter().filter_map(|(name, value)| Some((name, value?)));
        present.try_for_each(|(name, value)| write!(f, " --{name} {value}"))
    }
}

/// Accepts a name that cannot be mistaken for a node, a role or a link in a partition.
pub fn check_client_name(name: &str) -> Result<String, String> {
    let is_valid = name.len() <= MAX_NAME_BYTES
        && name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    match name.split('-').all(|part| part.parse::<NodeSelector>().is_ok()) {
        true => Err(format!("`{name}` selects nodes, so it cannot be the name of a client")),
        false if is_valid => Ok(name.to_owned()),
        false => Err(format!(
            "a client's name begins with a letter, and has up to {MAX_NAME_BYTES} letters, digits, \
             `-`, `_` and `.`"
        )),
    }
}

/// Checks the fields, and corrects the spelling of the method.
pub fn validate(spec: &mut ClientFaultSpec) -> Result<(), String> {
    use ClientFaultKind::*;
    let (kind, keys) = (spec.kind, || spec.key.iter().chain(&spec.prefix));
    let is_selective = kind.is_countable() || kind == StallWatch;
    let is_directed = matches!(kind, Cut | Delay { .. } | Rate { .. });
    for (field, is_set, is_allowed) in [
        ("method", spec.method.is_some(), default_method(kind).is_some()),
        ("key", keys().count() > 0, is_selective),
        ("deletions", spec.only_deletions, kind.selects_events()),
        ("skip", spec.skip > 0, is_selective),
        ("count", spec.count != ClientFaultSpec::new("", kind).count, kind.is_countable()),
        ("direction", spec.direction != Direction::Both, is_directed),
        ("nodes", spec.nodes.len() + spec.except.len() > 0, !kind.ends_leases()),
    ] {
        if is_set && !is_allowed {
            return Err(format!("`{}` takes no {field}", kind.name()));
        }
    }
    let name = spec.method.as_deref().map(method::parse).transpose()?;
    spec.method = name.map(str::to_owned);
    let is_write = name.is_none_or(|it| it == method::WRITE || method::PROPOSALS.contains(&it));
    Err(match kind {
        _ if spec.count == Some(0) => "the count must be at least 1".to_owned(),
        _ if keys().count() > 1 => "select a key or a prefix, not both".to_owned(),
        _ if keys().any(|it| !(1..=MAX_KEY_BYTES).contains(&it.len())) => {
            format!("a key or prefix must have 1 to {MAX_KEY_BYTES} bytes")
        }
        HoldWrite { .. } | Error { error: TransientError::TooManyRequests } if !is_write => {
            format!("this can only happen to a write: {}", method::PROPOSALS.join(", "))
        }
        Delay { millis }
        | DelayWatch { millis }
        | LagWatch { millis }
        | HoldWrite { late_millis: millis }
            if Duration::from_millis(millis) > MAX_DELAY =>
        {
            "the time can be an hour at most".to_owned()
        }
        Rate { bytes_per_second: 0 } => "the rate must be above zero: use `cut`".to_owned(),
        _ => return Ok(()),
    })
}
