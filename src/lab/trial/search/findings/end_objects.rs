//! Objects of Kubernetes that end otherwise than without faults.
//!
//! The comparison goes by field, and a field counts only if two runs without faults agree on it.
//! That leaves out UIDs, times and generated names, wherever a controller has copied them. Objects
//! whose names were generated from the same stem are compared as a group.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use xxhash_rust::xxh3::xxh3_64;

use crate::search::kubernetes::resource::Resource;
use crate::search::record::RunRecord;

/// Fields that depend on the number and order of the writes, and not on their result.
const BOOKKEEPING: [&str; 4] =
    ["managedFields", "resourceVersion", "generation", "observedGeneration"];

/// Objects of one resource that have the same stable name.
#[derive(Default)]
struct Group {
    /// `None` if the runs without faults disagree.
    count: Option<usize>,
    /// Sorted hashes of each field's values, or `None` if the runs without faults disagree.
    fields: BTreeMap<String, Option<Vec<u64>>>,
    /// True if the runs without faults have different fields, so that a further one means nothing.
    has_varying_fields: bool,
}

pub struct EndObjects {
    groups: BTreeMap<(Resource, String), Group>,
    /// Resources whose objects have other names in each run.
    with_varying_names: BTreeSet<Resource>,
    /// False if a run without faults lacks changes.
    is_complete: bool,
}

impl EndObjects {
    pub fn of(run: &RunRecord) -> EndObjects {
        let mut groups = BTreeMap::<_, Group>::new();
        if let Some(seen) = &run.kubernetes {
            for (key, json) in &seen.objects {
                let Some(resource) = Resource::of_key(key) else { continue };
                let name = seen.stable_name(&resource, key);
                let group = groups.entry((resource, name)).or_default();
                *group.count.get_or_insert(0) += 1;
                group.add_fields("", &serde_json::from_slice(json).unwrap_or_default());
            }
        }
        EndObjects { groups, with_varying_names: BTreeSet::new(), is_complete: !run.lacks_changes }
    }

    pub fn keep_common(&mut self, control: &RunRecord) {
        let other = EndObjects::of(control);
        self.is_complete &= other.is_complete;
        for id in other.groups.keys() {
            self.groups.entry(id.clone()).or_default();
        }
        for (id @ (resource, _), group) in &mut self.groups {
            match other.groups.get(id).filter(|other| other.count == group.count) {
                Some(other) => group.keep_common(other),
                None => {
                    *group = Group::default();
                    self.with_varying_names.insert(resource.clone());
                }
            }
        }
    }

    /// Describes the first object that differs in `run`.
    pub fn difference(&self, run: &RunRecord) -> Option<String> {
        let actual = EndObjects::of(run);
        if !self.is_complete || !actual.is_complete {
            return None;
        }
        let none = Group { count: Some(0), ..Group::default() };
        let ids = BTreeSet::from_iter(self.groups.keys().chain(actual.groups.keys()));
        let mut differences = ids.into_iter().filter_map(|id @ (resource, name)| {
            let is_unexpected = !self.with_varying_names.contains(resource);
            let expected = self.groups.get(id).or(is_unexpected.then_some(&none))?;
            let how = expected.difference(actual.groups.get(id).unwrap_or(&none))?;
            Some(format!("{resource} {name} {how}"))
        });
        let first = differences.next()?;
        let others = match differences.count() {
            0 => String::new(),
            1 => "; 1 more object differs".to_owned(),
            count => format!("; {count} more objects differ"),
        };
        Some(format!("at the end, {first}, unlike in the runs without faults{others}"))
    }
}

impl Group {
    fn add_fields(&mut self, path: &str, value: &Value) {
        match value {
            Value::Object(fields) => {
                for (name, value) in fields.iter().filter(|it| !BOOKKEEPING.contains(&&**it.0)) {
                    self.add_fields(&format!("{path}.{name}"), value);
                }
            }
            // Controllers put the same conditions or finalizers in another order.
            Value::Array(items) => {
                items.iter().for_each(|item| self.add_fields(&format!("{path}[]"), item));
            }
            _ => {
                let hashes =
                    self.fields.entry(path.to_owned()).or_default().get_or_insert_default();
                let hash = xxh3_64(value.to_string().as_bytes());
                hashes.insert(hashes.partition_point(|other| *other < hash), hash);
            }
        }
    }

    fn keep_common(&mut self, other: &Group) {
        self.has_varying_fields |= !self.fields.keys().eq(other.fields.keys());
        for (path, values) in &mut self.fields {
            if other.fields.get(path) != Some(values) {
                *values = None;
            }
        }
    }

    /// Says how `actual` differs from this group.
    fn difference(&self, actual: &Group) -> Option<String> {
        match (self.count?, actual.count?) {
            (expected, count) if expected == count => {}
            (_, 0) => return Some("was missing".to_owned()),
            (0, _) => return Some("existed".to_owned()),
            (expected, count) => return Some(format!("numbered {count} instead of {expected}")),
        }
        let differs = |path: &&String| match self.fields.get(*path) {
            Some(None) => false,
            Some(values) => actual.fields.get(*path) != Some(values),
            None => !self.has_varying_fields,
        };
        let path = self.fields.keys().chain(actual.fields.keys()).find(differs)?;
        Some(format!("had another `{path}`"))
    }
}
