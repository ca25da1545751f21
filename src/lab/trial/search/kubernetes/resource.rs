//! Resources, as the keys of an API server show them.
//!
//! ```text
//!   /registry/secrets/default/web                 a built-in resource
//!   /registry/example.com/websites/default/web    a custom one; its group contains a dot
//! ```

use std::fmt;

use kvraft_control::call_record::CallRecord;
use kvraft_supervisor::kube_apiserver::REGISTRY;

/// Paths below the registry that differ from the name of their resource.
const RENAMED: [(&str, &str); 5] = [
    ("services/specs", "services"),
    ("services/endpoints", "endpoints"),
    ("minions", "nodes"),
    ("controllers", "replicationcontrollers"),
    ("ingress", "ingresses"),
];

/// Paths that the server writes for itself, or that change at times which no test controls. Their
/// objects are not compared.
const HOUSEKEEPING: [&str; 11] = [
    "apiextensions.k8s.io",
    "apiregistration.k8s.io",
    "events",
    "flowschemas",
    "ipaddresses",
    "leases",
    "masterleases",
    "peerserverleases",
    "prioritylevelconfigurations",
    "ranges",
    "servicecidrs",
];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Resource {
    /// Plural, such as `secrets`.
    name: String,
    /// Beginning of all its keys.
    prefix: String,
}

impl Resource {
    /// Returns `None` for a key of the server's housekeeping, or outside the registry.
    pub fn of_key(key: &str) -> Option<Resource> {
        let (first, rest) = key.strip_prefix(REGISTRY)?.split_once('/')?;
        if HOUSEKEEPING.contains(&first) {
            return None;
        }
        let second = rest.split('/').next().unwrap_or_default();
        let is_custom = first.contains('.');
        let path = match is_custom || first == "services" {
            true => format!("{first}/{second}"),
            false => first.to_owned(),
        };
        let name = match RENAMED.into_iter().find(|(renamed, _)| *renamed == path) {
            Some((_, name)) => name,
            None if is_custom => second,
            None => first,
        };
        Some(Resource { name: name.to_owned(), prefix: format!("{REGISTRY}{path}/") })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the object's name, after its namespace if it has one.
    pub fn object_of<'k>(&self, key: &'k str) -> &'k str {
        key.strip_prefix(&self.prefix).unwrap_or(key)
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// Returns false for a call of the server's housekeeping.
pub fn concerns_tested_object(call: &CallRecord) -> bool {
    call.keys.iter().any(|key| Resource::of_key(key).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_name_their_resource_and_object() {
        for (path, name, object) in [
            ("secrets/default/web", "secrets", "default/web"),
            ("secrets/", "secrets", ""),
            ("namespaces/a", "namespaces", "a"),
            ("minions/a", "nodes", "a"),
            ("services/specs/default/web", "services", "default/web"),
            ("services/endpoints/default/web", "endpoints", "default/web"),
            ("example.com/events/default/web", "events", "default/web"),
        ] {
            let key = format!("{REGISTRY}{path}");
            let resource = Resource::of_key(&key).unwrap();
            assert_eq!((&*resource.name, resource.object_of(&key)), (name, object));
        }
        for key in ["/registry/health", "/registry/leases/kube-system/a", "compact_rev_key"] {
            assert_eq!(Resource::of_key(key), None, "{key}");
        }
    }
}
