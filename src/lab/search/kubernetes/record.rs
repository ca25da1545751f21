//! Part of a run's record that only an API server provides.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde_json::Value;

use super::resource::Resource;
use kvraft_control::call_record::CallRecord;
use kvraft_kube_apiserver::REGISTRY;
use kvraft_kube_apiserver::audit::ApiRequest;

#[derive(Clone, Default)]
pub struct KubernetesRecord {
    /// User of the command. The other users are services.
    pub command_user: String,
    /// Requests in the order of their end.
    pub requests: Vec<ApiRequest>,
    /// JSON of each object that has changed in the run and still exists, by its key.
    pub objects: BTreeMap<String, Bytes>,
    /// The `generateName` of each object that has had one, by its key.
    generated: BTreeMap<String, String>,
}

impl KubernetesRecord {
    pub fn new(command_user: &str) -> KubernetesRecord {
        KubernetesRecord { command_user: command_user.to_owned(), ..KubernetesRecord::default() }
    }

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

    /// Returns the users that have made a request.
    pub fn users(&self) -> Vec<String> {
        BTreeSet::from_iter(self.requests.iter().map(|it| it.user.clone())).into_iter().collect()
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

    /// Returns the request for which the server has made a write to the store.
    pub fn request_of(&self, write: &CallRecord) -> Option<&ApiRequest> {
        let key = write.keys.first()?;
        let resource = Resource::of_key(key)?;
        let name = key.rsplit('/').next()?;
        let later = self.requests.partition_point(|it| it.ended_micros < write.began_micros);
        self.requests[later..].iter().find(|request| {
            // The request for a generated name, or for a whole collection, names no object.
            let names_it = request.target.name.is_empty() || request.target.name == name;
            request.began_micros <= write.began_micros
                && !request.verb.is_read()
                && resource.is(&request.target)
                && names_it
        })
    }
}
