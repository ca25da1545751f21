//! Requested fault of a client.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::catalog::describe;
use super::description::{Filter, Target};
use super::kind::{ClientFaultKind, TransientError};
use super::method::{CallSelector, Method, PROPOSALS};
use super::verb::Verb;
use crate::NodeSelector;
use crate::link::MAX_DELAY;

const MAX_NAME_BYTES: usize = 40;
const MAX_KEY_BYTES: usize = 1024;

impl ClientFaultKind {
    pub fn name(self) -> &'static str {
        describe(self).name
    }
}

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
    /// Selects only these calls. The default depends on the kind.
    pub method: Option<CallSelector>,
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
            count: describe(kind).target.default_count(),
        }
    }
}

/// Returns the calls that a fault selects, or `None` if it acts on no single calls.
pub fn selected_calls(spec: &ClientFaultSpec) -> Option<CallSelector> {
    let default = match describe(spec.kind).target {
        Target::Calls if !needs_proposal(spec.kind) => CallSelector::Any,
        Target::Calls | Target::Writes => CallSelector::Writes,
        _ => return None,
    };
    Some(spec.method.clone().unwrap_or(default))
}

/// Returns true if only a call that goes through the log can have this fault.
fn needs_proposal(kind: ClientFaultKind) -> bool {
    use ClientFaultKind::{Error, HoldWrite};
    matches!(kind, HoldWrite { .. } | Error { error: TransientError::TooManyRequests })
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
        let is_countable = describe(self.kind).target.takes(Filter::Count);
        let options = [
            ("nodes", (!nodes.is_empty()).then(|| nodes.join(","))),
            ("direction", (self.direction != Direction::Both).then(|| self.direction.to_string())),
            ("method", self.method.as_ref().map(|it| it.name().to_owned())),
            ("key", self.key.as_ref().map(|it| it.escape_debug().to_string())),
            ("prefix", self.prefix.as_ref().map(|it| it.escape_debug().to_string())),
            ("skip", (self.skip > 0).then(|| self.skip.to_string())),
            ("count", (is_countable && self.count != Some(1)).then_some(count)),
        ];
        let mut present = options.into_iter().filter_map(|(name, value)| Some((name, value?)));
        present.try_for_each(|(name, value)| write!(f, " --{name} {value}"))
    }
}

/// Accepts a name that cannot be mistaken for a node, a role or a link in a partition. The
/// exception is `follower`, which stored clusters and scenarios may have as a name.
pub fn check_client_name(name: &str) -> Result<String, String> {
    let is_valid = name.len() <= MAX_NAME_BYTES
        && name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    let selects_nodes =
        |part: &str| part.parse::<NodeSelector>().is_ok_and(|it| it != NodeSelector::Follower);
    match name.split('-').all(selects_nodes) {
        true => Err(format!("`{name}` selects nodes, so it cannot be the name of a client")),
        false if is_valid => Ok(name.to_owned()),
        false => Err(format!(
            "a client's name begins with a letter, and has up to {MAX_NAME_BYTES} letters, digits, \
             `-`, `_` and `.`"
        )),
    }
}

/// Checks the fields, and replaces a synonym of a method with its name in etcd's API.
pub fn validate(spec: &mut ClientFaultSpec) -> Result<(), String> {
    use ClientFaultKind::*;
    let kind = spec.kind;
    let keys = || spec.key.iter().chain(&spec.prefix);
    let target = describe(kind).target;
    for (filter, is_set) in [
        (Filter::Method, spec.method.is_some()),
        (Filter::Key, keys().count() > 0),
        (Filter::Deletions, spec.only_deletions),
        (Filter::Skip, spec.skip > 0),
        (Filter::Count, spec.count != target.default_count()),
        (Filter::Direction, spec.direction != Direction::Both),
        (Filter::Nodes, spec.nodes.len() + spec.except.len() > 0),
    ] {
        if is_set && !target.takes(filter) {
            return Err(format!("`{}` takes no {filter}", kind.name()));
        }
    }
    let selector = spec.method.as_ref().map(|it| it.name().parse::<CallSelector>()).transpose()?;
    spec.method.clone_from(&selector);
    // Unlike etcd, an API server also refuses reads when it has too many requests.
    let may_be_throttled = |selector: &CallSelector| match selector {
        CallSelector::Method(method) => Verb::of(method).is_some(),
        _ => true,
    };
    let is_possible = selector.is_none_or(|selector| {
        selector.selects_only_writes()
            || (matches!(kind, Error { .. }) && may_be_throttled(&selector))
    });
    Err(match kind {
        _ if spec.count == Some(0) => "the count must be at least 1".to_owned(),
        _ if keys().count() > 1 => "select a key or a prefix, not both".to_owned(),
        _ if keys().any(|it| !(1..=MAX_KEY_BYTES).contains(&it.len())) => {
            format!("a key or prefix must have 1 to {MAX_KEY_BYTES} bytes")
        }
        _ if needs_proposal(kind) && !is_possible => {
            let names = Vec::from_iter(PROPOSALS.iter().map(Method::name)).join(", ");
            format!("this can only happen to a write: {names}")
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_has_the_method_as_its_name() {
        for name in ["Put", "write", "patch"] {
            let mut spec =
                ClientFaultSpec::new("app", ClientFaultKind::LoseRequest { reset: true });
            spec.method = Some(name.parse().unwrap());
            let json = serde_json::to_value(&spec).unwrap();
            assert_eq!(json["method"], name);
            assert_eq!(serde_json::from_value::<ClientFaultSpec>(json).unwrap(), spec);
        }
    }

    #[test]
    fn follower_is_the_only_role_that_can_name_a_client() {
        assert!(check_client_name("follower").is_ok() && check_client_name("follower-1").is_ok());
        assert!(check_client_name("followers").is_err() && check_client_name("leader-1").is_err());
    }
}
