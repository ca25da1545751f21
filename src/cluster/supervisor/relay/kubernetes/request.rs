//! Meaning of a request's method and URL, as in Kubernetes' "API concepts".
//!
//! ```text
//!   request for                        key
//!   /api/v1/namespaces/a/pods/web      pods/a/web
//!   …/pods/web/status                  pods/a/web/status
//!   /apis/apps/v1/deployments          deployments/, and all keys that begin so
//!   /version                           /version
//! ```

use std::time::Duration;

use http::{Method as HttpMethod, Uri};
use percent_encoding::percent_decode_str;

use super::encoding::Metadata;
use crate::relay::call_summary::selects_range;
use kvraft_chaos::client::{CallSelector, ClientFaultSpec, Verb};
use kvraft_text::units::parse_duration;

/// Subresources of a namespace. Any other word after its name is a resource inside of it.
const OF_NAMESPACES: [&str; 2] = ["status", "finalize"];

/// Subresources through which the server only passes bytes, possibly without an end.
const TUNNELS: [&str; 4] = ["attach", "exec", "portforward", "proxy"];

#[derive(Clone, Debug)]
pub struct ApiRequest {
    pub verb: Verb,
    /// Plural, such as `pods`. Empty if the request is for no objects.
    pub resource: String,
    /// Key of the object, or the beginning of the keys of a collection.
    pub key: String,
    is_for_collection: bool,
    pub is_tunnel: bool,
    pub is_dry_run: bool,
    /// Revision after which a watch asks for all events.
    pub resumes_from: Option<i64>,
    /// True for a watch that begins with the current objects, and then a bookmark.
    pub streams_list: bool,
    /// Time after which the server is to give up the request, or to end the watch.
    pub timeout: Option<Duration>,
}

impl ApiRequest {
    pub fn parse(method: &HttpMethod, uri: &Uri) -> ApiRequest {
        let path = percent_decode_str(uri.path()).decode_utf8_lossy();
        let segments = Vec::from_iter(path.split('/').filter(|it| !it.is_empty()));
        let target = Target::parse(&segments);
        let is_for_collection = target.as_ref().is_some_and(|it| it.object.is_empty());
        let is_watch = target.as_ref().is_some_and(|it| it.is_old_watch)
            || (is_for_collection && is_set(uri, "watch"));
        let verb = match *method {
            HttpMethod::POST => Verb::Create,
            HttpMethod::PUT => Verb::Update,
            HttpMethod::PATCH => Verb::Patch,
            HttpMethod::DELETE if is_for_collection => Verb::DeleteCollection,
            HttpMethod::DELETE => Verb::Delete,
            _ if is_watch => Verb::Watch,
            _ if is_for_collection => Verb::List,
            _ => Verb::Get,
        };
        let streams_list = is_set(uri, "sendInitialEvents");
        let revision = parameter(uri, "resourceVersion").and_then(|it| it.parse().ok());
        let seconds = parameter(uri, "timeoutSeconds").and_then(|it| it.parse().ok());
        let timeout = parameter(uri, "timeout").and_then(|it| parse_duration(it).ok());
        let subresource = target.as_ref().and_then(|it| it.object.get(1));
        ApiRequest {
            verb,
            resource: target.as_ref().map_or("", |it| it.resource).to_owned(),
            key: target.as_ref().map_or_else(|| path.to_string(), Target::key),
            is_for_collection,
            is_tunnel: subresource.is_some_and(|it| TUNNELS.contains(it)),
            is_dry_run: parameter(uri, "dryRun").is_some(),
            resumes_from: revision.filter(|it| verb == Verb::Watch && *it > 0 && !streams_list),
            streams_list,
            timeout: seconds.map(Duration::from_secs).or(timeout).filter(|it| !it.is_zero()),
        }
    }

    /// Completes the key of a creation, whose URL names only the collection.
    pub fn name_object(&mut self, object: &Metadata) {
        if self.verb == Verb::Create && self.is_for_collection && !object.name.is_empty() {
            self.key += &object.name;
            self.is_for_collection = false;
        }
    }

    /// Returns the key of an object that a watch reports. A table's row has no name of its own.
    pub fn key_of(&self, object: &Metadata) -> String {
        match (object.namespace.as_str(), object.name.as_str()) {
            (_, "") => self.key.clone(),
            ("", name) => format!("{}/{name}", self.resource),
            (namespace, name) => format!("{}/{namespace}/{name}", self.resource),
        }
    }

    /// Returns the end of the keys that the request touches, in etcd's notation.
    pub fn range_end(&self) -> String {
        let stem = self.key.strip_suffix('/');
        match stem.filter(|_| self.is_for_collection && self.verb != Verb::Create) {
            // The digit follows the slash in ASCII.
            Some(stem) => format!("{stem}0"),
            None => String::new(),
        }
    }

    pub fn touches(&self, spec: &ClientFaultSpec) -> bool {
        selects_range(spec, self.key.as_bytes(), self.range_end().as_bytes())
    }

    pub fn is_selected_by(&self, selector: &CallSelector) -> bool {
        match selector {
            CallSelector::Writes => self.verb.is_write(),
            CallSelector::Reads => !self.verb.is_write(),
            CallSelector::Any => true,
            CallSelector::Method(method) => method.is_synonym_of(&self.verb.method()),
        }
    }
}

/// Objects that a path names.
struct Target<'p> {
    resource: &'p str,
    namespace: Option<&'p str>,
    /// Name and subresource, as far as the path has them.
    object: &'p [&'p str],
    /// True for the deprecated form `/api/v1/watch/pods`.
    is_old_watch: bool,
}

impl<'p> Target<'p> {
    fn parse(segments: &'p [&'p str]) -> Option<Target<'p>> {
        let (["api", _, rest @ ..] | ["apis", _, _, rest @ ..]) = segments else { return None };
        let watched = rest.strip_prefix(&["watch"]);
        let (namespace, rest) = match watched.unwrap_or(rest) {
            all @ ["namespaces", namespace, next, ..] if !OF_NAMESPACES.contains(next) => {
                (Some(*namespace), &all[2..])
            }
            all => (None, all),
        };
        let (resource, object) = rest.split_first()?;
        let object = &object[..object.len().min(2)];
        Some(Target { resource, namespace, object, is_old_watch: watched.is_some() })
    }

    fn key(&self) -> String {
        let namespace = self.namespace.map_or(String::new(), |name| format!("{name}/"));
        format!("{}/{namespace}{}", self.resource, self.object.join("/"))
    }
}

fn parameter<'u>(uri: &'u Uri, name: &str) -> Option<&'u str> {
    let mut pairs = uri.query()?.split('&').map(|it| it.split_once('=').unwrap_or((it, "")));
    pairs.find(|(key, _)| *key == name).map(|(_, value)| value)
}

fn is_set(uri: &Uri, name: &str) -> bool {
    parameter(uri, name).is_some_and(|value| value != "0" && !value.eq_ignore_ascii_case("false"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_chaos::client::ClientFaultKind;

    fn parse(line: &str) -> ApiRequest {
        let (method, uri) = line.split_once(' ').unwrap();
        ApiRequest::parse(&method.parse().unwrap(), &uri.parse().unwrap())
    }

    #[test]
    fn a_request_has_a_verb_and_a_key() {
        for (line, expected) in [
            ("GET /api/v1/namespaces/a/pods/web", "get pods/a/web"),
            ("GET /api/v1/namespaces/a/pods?watch=false", "list pods/a/"),
            ("GET /api/v1/pods?limit=1&watch=True", "watch pods/"),
            ("GET /api/v1/watch/namespaces/a/pods/web", "watch pods/a/web"),
            ("POST /apis/apps/v1/namespaces/a/deployments", "create deployments/a/"),
            ("PATCH /api/v1/namespaces/a/pods/web/status", "patch pods/a/web/status"),
            ("PUT /api/v1/namespaces/a/finalize", "update namespaces/a/finalize"),
            ("DELETE /api/v1/namespaces/a", "delete namespaces/a"),
            ("DELETE /api/v1/namespaces/a/pods", "deletecollection pods/a/"),
            ("GET /apis/g/v1/clusterroles/system%3Aa", "get clusterroles/system:a"),
            ("GET /api/v1/nodes/a/proxy/secret?token=b", "get nodes/a/proxy"),
            ("GET /apis/apps/v1?watch=1", "get /apis/apps/v1"),
            ("GET /", "get /"),
        ] {
            let request = parse(line);
            assert_eq!(format!("{} {}", request.verb, request.key), expected);
        }
    }

    #[test]
    fn only_a_watch_of_past_events_resumes() {
        let watch = |query: &str| parse(&format!("GET /api/v1/pods?watch=1&{query}"));
        assert_eq!(watch("resourceVersion=7").resumes_from, Some(7));
        for query in ["", "resourceVersion=0", "resourceVersion=7&sendInitialEvents=true"] {
            assert_eq!(watch(query).resumes_from, None, "{query}");
        }
        assert_eq!(watch("timeoutSeconds=5").timeout, Some(Duration::from_secs(5)));
        assert_eq!(watch("timeout=1m30s").timeout, Some(Duration::from_secs(90)));
    }

    #[test]
    fn a_key_selects_the_lists_that_contain_it_but_no_other_creation() {
        let mut spec = ClientFaultSpec::new("app", ClientFaultKind::Cut);
        spec.key = Some("pods/a/web".to_owned());
        assert!(parse("GET /api/v1/pods").touches(&spec));
        assert!(!parse("GET /api/v1/namespaces/b/pods").touches(&spec));
        let mut creation = parse("POST /api/v1/namespaces/a/pods");
        assert!(!creation.touches(&spec));
        creation.name_object(&Metadata { name: "web".to_owned(), ..Metadata::default() });
        assert!(creation.touches(&spec));
    }
}
