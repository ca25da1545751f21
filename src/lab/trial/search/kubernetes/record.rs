//! Part of a run's record that only an API server provides.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::Value;

use super::resource::Resource;
use kvraft_supervisor::kube_apiserver::REGISTRY;

#[derive(Clone, Default)]
pub struct KubernetesRecord {
    /// JSON of each object that has changed in the run and still exists, by its key.
    pub objects: BTreeMap<String, Bytes>,
    /// The `generateName` of each object that has had one, by its key.
    generated: BTreeMap<String, String>,
}

impl KubernetesRecord {
    /// Records the new value of an object, or its deletion.
    pub fn note(&mut self, key: &str, value: Option<&Bytes>) {
        let Some(value) = value else {
            self.objects.remove(key);
            return;
        };
        // A copy does not keep the whole response of the watch in memory.
        if self.objects.insert(key.to_owned(), Bytes::copy_from_slice(value)).is_none() {
            let object: Value = serde_json::from_slice(value).unwrap_or_default();
            if let Some(stem) = object["metadata"]["generateName"].as_str() {
                self.generated.insert(key.to_owned(), stem.to_owned());
            }
        }
    }

    pub fn has_generated_name(&self, key: &str) -> bool {
        self.generated.contains_key(key)
    }

    /// Returns a name of the object that is the same in every run. `*` stands for the random end of
    /// a generated name, as in `default/web-*`.
    pub fn stable_name(&self, resource: &Resource, key: &str) -> String {
        let stable = |key: &str, name: &str| match self.generated.get(key) {
            Some(stem) => format!("{stem}*"),
            None => name.to_owned(),
        };
        match resource.object_of(key).split_once('/') {
            Some((namespace, name)) => {
                let namespace = stable(&format!("{REGISTRY}namespaces/{namespace}"), namespace);
                format!("{namespace}/{}", stable(key, name))
            }
            None => stable(key, resource.object_of(key)),
        }
    }
}
