//! Requests of the server's users, from its audit log.

use std::fmt;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use chrono::DateTime;
use serde::Deserialize;

/// Size at which the server begins a new log. Only the newest one is read.
pub(crate) const MAX_MEGABYTES: u32 = 64;

/// Request for objects. Times are Unix microseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiRequest {
    pub user: String,
    pub verb: Verb,
    pub target: Target,
    /// True for a watch, and for a read that accepts any version of the objects.
    pub uses_cache: bool,
    pub status: u16,
    pub began_micros: u64,
    /// For a watch, the time at which it was established.
    pub ended_micros: u64,
}

/// Kubernetes' verb of a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verb {
    Get,
    List,
    Watch,
    Create,
    Delete,
    /// Any other write, such as `patch`.
    #[serde(untagged)]
    Other(String),
}

impl Verb {
    pub fn is_read(&self) -> bool {
        matches!(self, Verb::Get | Verb::List | Verb::Watch)
    }
}

impl fmt::Display for Verb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Verb::Get => "get",
            Verb::List => "list",
            Verb::Watch => "watch",
            Verb::Create => "create",
            Verb::Delete => "delete",
            Verb::Other(verb) => verb,
        })
    }
}

/// Objects that a request names. A part that it does not name is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Target {
    pub api_group: String,
    pub resource: String,
    pub subresource: String,
    pub namespace: String,
    pub name: String,
}

impl ApiRequest {
    /// Returns true if the server could not serve a request that may have been correct.
    pub fn has_server_failed(&self) -> bool {
        self.status >= 500 || self.status == 429
    }
}

/// Formats the request as in `patch pods/status default/web`.
impl fmt::Display for ApiRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Target { resource, subresource, namespace, name, .. } = &self.target;
        write!(f, "{} {resource}", self.verb)?;
        if !subresource.is_empty() {
            write!(f, "/{subresource}")?;
        }
        match (namespace.as_str(), name.as_str()) {
            ("", "") => Ok(()),
            (namespace, "") => write!(f, " in {namespace}"),
            (_, name) if namespace.is_empty() || resource == "namespaces" => write!(f, " {name}"),
            (namespace, name) => write!(f, " {namespace}/{name}"),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Event {
    stage: String,
    verb: Verb,
    #[serde(rename = "requestURI")]
    uri: String,
    user: User,
    object_ref: Target,
    response_status: Status,
    request_received_timestamp: String,
    stage_timestamp: String,
}

#[derive(Deserialize)]
struct User {
    username: String,
}

#[derive(Deserialize)]
struct Status {
    code: u16,
}

/// Returns the requests in the order of their end.
pub fn read(path: &Path) -> io::Result<Vec<ApiRequest>> {
    let mut requests = Vec::new();
    for line in BufReader::new(File::open(path)?).split(b'\n') {
        requests.extend(parse(&line?));
    }
    Ok(requests)
}

/// Returns `None` for a line that is incomplete or about no objects, and for the end of a watch.
fn parse(line: &[u8]) -> Option<ApiRequest> {
    let event: Event = serde_json::from_slice(line).ok()?;
    let is_watch = event.verb == Verb::Watch;
    if event.stage != if is_watch { "ResponseStarted" } else { "ResponseComplete" } {
        return None;
    }
    let micros = |text| DateTime::parse_from_rfc3339(text).ok()?.timestamp_micros().try_into().ok();
    Some(ApiRequest {
        uses_cache: is_watch || event.uri.split(['?', '&']).any(|it| it == "resourceVersion=0"),
        began_micros: micros(&event.request_received_timestamp)?,
        ended_micros: micros(&event.stage_timestamp)?,
        user: event.user.username,
        verb: event.verb,
        target: event.object_ref,
        status: event.response_status.code,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(stage: &str, verb: &str, query: &str) -> Vec<u8> {
        let event = serde_json::json!({
            "stage": stage, "verb": verb, "requestURI": format!("/api/v1/pods{query}"),
            "user": { "username": "a" }, "responseStatus": { "code": 200 },
            "objectRef": { "resource": "pods", "namespace": "default", "apiVersion": "v1" },
            "requestReceivedTimestamp": "1970-01-01T00:00:01.000002Z",
            "stageTimestamp": "1970-01-01T00:00:03.000004Z",
        });
        event.to_string().into_bytes()
    }

    #[test]
    fn a_watch_counts_once_and_only_some_reads_use_the_cache() {
        let watch = parse(&line("ResponseStarted", "watch", "?watch=1")).unwrap();
        assert_eq!((watch.began_micros, watch.ended_micros), (1_000_002, 3_000_004));
        assert_eq!(watch.to_string(), "watch pods in default");
        assert_eq!(parse(&line("ResponseComplete", "watch", "?watch=1")), None);
        let uses_cache =
            |query| parse(&line("ResponseComplete", "list", query)).unwrap().uses_cache;
        assert!(watch.uses_cache && uses_cache("?limit=5&resourceVersion=0"));
        assert!(!uses_cache("") && !uses_cache("?resourceVersion=07"));
    }

    #[test]
    fn any_verb_keeps_its_name() {
        for verb in ["get", "list", "create", "delete", "deletecollection"] {
            assert_eq!(parse(&line("ResponseComplete", verb, "")).unwrap().verb.to_string(), verb);
        }
    }
}
