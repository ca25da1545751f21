//! Version of a key in the model.

use std::cmp::Ordering;
use std::fmt;

use crate::explanation::quote;
use crate::history::log::Answer;
use crate::history::message::{
    EventKind, Expected, Id, Item, Operand, Relation, Request, Response,
};
use kvraft_types::LeaseId;

/// Same as an [`Item`], but borrows its texts from the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Version<'a> {
    pub key: &'a str,
    pub value: &'a str,
    pub modified: i64,
    pub created: i64,
    pub version: i64,
    pub lease: Id,
}

impl<'a> Version<'a> {
    pub fn of(item: &'a Item) -> Version<'a> {
        let Item { ref key, ref value, modified, created, version, lease } = *item;
        Version { key, value, modified, created, version, lease }
    }

    pub fn deletion(key: &'a str, rev: i64) -> Version<'a> {
        Version { key, modified: rev, ..Version::default() }
    }

    pub fn is_deletion(self) -> bool {
        self == Version::deletion(self.key, self.modified)
    }

    pub fn event_kind(self) -> EventKind {
        if self.is_deletion() { EventKind::Delete } else { EventKind::Put }
    }
}

impl fmt::Display for Version<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Version { key, value, modified, created, version, lease } = self;
        let key = key.escape_debug();
        if self.is_deletion() {
            return write!(f, "the deletion of `{key}` at revision {modified}");
        }
        let value = quote(value.as_bytes());
        write!(
            f,
            "`{key}` = {value} (revision {modified}, created at {created}, version {version}"
        )?;
        if *lease != Id::NONE {
            write!(f, ", lease {}", LeaseId(lease.0))?;
        }
        f.write_str(")")
    }
}

pub(super) fn describe(key: &str, version: Option<Version<'_>>) -> String {
    version.map_or_else(|| format!("no `{}`", key.escape_debug()), |it| it.to_string())
}

pub(super) fn satisfies(version: Option<Version<'_>>, expected: &Expected) -> bool {
    match expected {
        Expected::Absent => version.is_none(),
        Expected::Value(value) => version.is_some_and(|it| it.value == value),
        Expected::Modified(rev) => version.is_some_and(|it| it.modified == *rev),
        Expected::Compared { relation, operand, .. } => {
            compare(version, operand).is_some_and(|order| match relation {
                Relation::Equal => order.is_eq(),
                Relation::NotEqual => order.is_ne(),
                Relation::Less => order.is_lt(),
                Relation::Greater => order.is_gt(),
            })
        }
    }
}

/// An absent key has no value, and all its numbers are 0.
fn compare(version: Option<Version<'_>>, operand: &Operand) -> Option<Ordering> {
    let numbers = version.unwrap_or_default();
    Some(match operand {
        Operand::Version(number) => numbers.version.cmp(number),
        Operand::Created(rev) => numbers.created.cmp(rev),
        Operand::Modified(rev) => numbers.modified.cmp(rev),
        Operand::Lease(id) => numbers.lease.cmp(id),
        Operand::Value(value) => version?.value.cmp(value),
    })
}

/// Visits all deletions that a response shows, and all versions that it shows with their values.
pub(super) fn each_item<'a>(answer: Answer<'a>, mut visit: impl FnMut(&'a Item)) {
    for (step, response) in answer.executed() {
        match response {
            _ if matches!(step, Request::Range(range) if range.keys_only) => {}
            Response::Range { items, .. } | Response::Delete { previous: items, .. } => {
                items.iter().for_each(&mut visit);
            }
            Response::Put { previous: Some(item), .. } | Response::Leader(item) => visit(item),
            Response::Watch(message) => {
                for event in &message.events {
                    event.previous.iter().for_each(|item| visit(item));
                    visit(&event.item);
                }
            }
            _ => {}
        }
    }
}
