//! Methods of etcd's API, and the names by which a fault selects calls.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use strum::{AsRefStr, EnumString};

use super::verb::Verb;

/// Method of a call, without its service. Files and JSON contain its name, which is that in etcd's
/// API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, AsRefStr, EnumString)]
#[serde(from = "String", into = "String")]
#[non_exhaustive]
pub enum Method {
    Range,
    /// A range whose response comes in several messages.
    RangeStream,
    Put,
    DeleteRange,
    Txn,
    Compact,
    /// In a record, the creation of one watch.
    Watch,
    /// Only in a record: a message with events of a watch.
    WatchEvents,
    /// Only in a record: the end of a watch.
    WatchCancel,
    LeaseGrant,
    LeaseRevoke,
    LeaseKeepAlive,
    LeaseTimeToLive,
    LeaseLeases,
    Lock,
    Unlock,
    Campaign,
    Proclaim,
    Leader,
    Resign,
    MemberAdd,
    MemberRemove,
    MemberUpdate,
    MemberList,
    MemberPromote,
    Alarm,
    Status,
    Authenticate,
    UserList,
    /// Method that needs no treatment of its own, or that this program does not know.
    #[strum(default, transparent)]
    Other(String),
}

/// Methods that a fault can select, and that go through the log. Only these can commit late.
pub const PROPOSALS: [Method; 11] = [
    Method::Put,
    Method::DeleteRange,
    Method::Txn,
    Method::Compact,
    Method::LeaseGrant,
    Method::LeaseRevoke,
    Method::Lock,
    Method::Unlock,
    Method::Campaign,
    Method::Proclaim,
    Method::Resign,
];

/// The other methods that a fault can select.
const QUERIES: [Method; 9] = [
    Method::Range,
    Method::RangeStream,
    Method::LeaseKeepAlive,
    Method::LeaseTimeToLive,
    Method::LeaseLeases,
    Method::Leader,
    Method::MemberList,
    Method::Status,
    Method::Authenticate,
];

impl Method {
    /// Returns the method with exactly this name.
    pub fn named(name: &str) -> Method {
        name.into()
    }

    pub fn name(&self) -> &str {
        self.as_ref()
    }

    /// Returns true if a user means the same by both. `get` and `delete` are verbs of Kubernetes,
    /// and also etcdctl's names for `Range` and `DeleteRange`.
    pub fn is_synonym_of(&self, other: &Method) -> bool {
        let in_etcd = |method: &Method| match Verb::of(method) {
            Some(Verb::Get) => Method::Range,
            Some(Verb::Delete) => Method::DeleteRange,
            _ => method.clone(),
        };
        in_etcd(self) == in_etcd(other)
    }

    /// Returns true for one of the [`PROPOSALS`].
    pub fn is_proposal(&self) -> bool {
        PROPOSALS.contains(self)
    }

    /// Returns true if a fault can select the calls of this method by its name.
    pub fn is_selectable(&self) -> bool {
        self.is_proposal() || QUERIES.contains(self)
    }
}

impl Verb {
    /// Returns `None` for a method of etcd alone.
    pub fn of(method: &Method) -> Option<Verb> {
        match method {
            Method::Watch => Some(Verb::Watch),
            Method::Other(name) => name.parse().ok(),
            _ => None,
        }
    }

    /// Returns the method under which a request with this verb is recorded.
    pub fn method(self) -> Method {
        match self {
            Verb::Watch => Method::Watch,
            _ => Method::Other(self.to_string()),
        }
    }
}

/// The default is a method without a name.
impl Default for Method {
    fn default() -> Method {
        Method::Other(String::new())
    }
}

/// Methods are ordered by name, so a new variant does not change the plans that a seed gives.
impl Ord for Method {
    fn cmp(&self, other: &Method) -> Ordering {
        self.name().cmp(other.name())
    }
}

impl PartialOrd for Method {
    fn partial_cmp(&self, other: &Method) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl From<String> for Method {
    fn from(name: String) -> Method {
        Method::named(&name)
    }
}

impl From<Method> for String {
    fn from(method: Method) -> String {
        method.name().to_owned()
    }
}

/// Calls that a fault selects. Files and JSON contain its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum CallSelector {
    /// The calls that may change keys.
    Writes,
    /// The calls that only read keys.
    Reads,
    Any,
    Method(Method),
}

impl CallSelector {
    const GROUPS: [CallSelector; 3] =
        [CallSelector::Writes, CallSelector::Reads, CallSelector::Any];

    /// Returns the selector with exactly this name. Parsing accepts what a user may type instead.
    fn named(name: &str) -> CallSelector {
        let group = CallSelector::GROUPS.into_iter().find(|group| group.name() == name);
        group.unwrap_or_else(|| CallSelector::Method(Method::named(name)))
    }

    pub fn name(&self) -> &str {
        match self {
            CallSelector::Writes => "write",
            CallSelector::Reads => "read",
            CallSelector::Any => "any",
            CallSelector::Method(method) => method.name(),
        }
    }

    /// Returns true if it selects only calls that may go through the log.
    pub(super) fn selects_only_writes(&self) -> bool {
        match self {
            CallSelector::Writes => true,
            CallSelector::Reads | CallSelector::Any => false,
            CallSelector::Method(method) => {
                method.is_proposal() || Verb::of(method).is_some_and(Verb::is_write)
            }
        }
    }
}

impl From<String> for CallSelector {
    fn from(name: String) -> CallSelector {
        CallSelector::named(&name)
    }
}

impl From<CallSelector> for String {
    fn from(selector: CallSelector) -> String {
        selector.name().to_owned()
    }
}

/// Case and separators do not matter.
impl FromStr for CallSelector {
    type Err = String;

    fn from_str(text: &str) -> Result<CallSelector, String> {
        let verbs = Verb::SELECTABLE.map(Verb::method);
        let methods = PROPOSALS.into_iter().chain(QUERIES).chain(verbs).map(CallSelector::Method);
        let all = Vec::from_iter(CallSelector::GROUPS.into_iter().chain(methods));
        match text.replace(['-', '_'], "").to_lowercase().as_str() {
            "get" => Ok(CallSelector::Method(Method::Range)),
            "del" | "delete" => Ok(CallSelector::Method(Method::DeleteRange)),
            "watch" => Err("watches have their own faults, such as stall-watch".to_owned()),
            name => {
                let found = all.iter().find(|selector| selector.name().eq_ignore_ascii_case(name));
                found.cloned().ok_or_else(|| {
                    let names = Vec::from_iter(all.iter().map(CallSelector::name)).join(", ");
                    format!("`{text}` is not a method; there are {names}")
                })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keeps_the_name_of_any_method() {
        let unknown = Method::Other("put".to_owned());
        for (json, method) in [("\"Put\"", Method::Put), ("\"put\"", unknown)] {
            assert_eq!(serde_json::from_str::<Method>(json).unwrap(), method);
            assert_eq!(serde_json::to_string(&method).unwrap(), json);
        }
    }

    #[test]
    fn a_verb_selects_its_own_requests_and_no_others() {
        let verbs = Vec::from_iter(Verb::SELECTABLE.into_iter().chain([Verb::Get, Verb::Delete]));
        for verb in &verbs {
            let Ok(CallSelector::Method(selected)) = verb.as_str().parse() else {
                panic!("{verb}")
            };
            for other in &verbs {
                assert_eq!(selected.is_synonym_of(&other.method()), verb == other, "{verb}");
            }
        }
    }

    #[test]
    fn methods_are_ordered_by_name() {
        assert!(Method::DeleteRange < Method::Put && Method::Put < Method::Range);
        assert!(Method::named("Hash") < Method::Put);
    }

    #[test]
    fn a_user_may_spell_a_selector_freely() {
        for (text, name) in [("lease_grant", "LeaseGrant"), ("GET", "Range"), ("Write", "write")] {
            assert_eq!(text.parse(), Ok(CallSelector::named(name)));
        }
        for text in ["Watch", "WatchEvents", "Alarm", ""] {
            assert!(text.parse::<CallSelector>().is_err(), "{text}");
        }
    }
}
