//! Messages of kvraft's native API, as their equivalents in etcd's.

use super::{text, value};
use kvraft_checker::history::message::{Expected, Header, Id, Item, Range, Request, Response};
use kvraft_kv::KeyValue;

pub fn get(key: &[u8], stale: bool) -> Request {
    Request::Range(Range { key: text(key), stale, ..Range::default() })
}

pub fn put(key: &[u8], new: &[u8]) -> Request {
    Request::put(text(key), value(new))
}

/// `None` expects an absent key.
pub fn compare_and_swap(key: &[u8], old: Option<&[u8]>, new: &[u8]) -> Request {
    Request::Txn {
        compare: vec![(text(key), old.map_or(Expected::Absent, |it| Expected::Value(value(it))))],
        success: vec![put(key, new)],
        failure: vec![get(key, false)],
    }
}

pub fn item(item: &KeyValue) -> Item {
    let KeyValue { key, value: bytes, create_revision, mod_revision, version, lease } = item;
    Item {
        key: text(key),
        value: value(bytes),
        modified: mod_revision.0.cast_signed(),
        created: create_revision.0.cast_signed(),
        version: version.cast_signed(),
        lease: Id(lease.0),
    }
}

pub fn found(found: Option<&KeyValue>) -> Response {
    let items = found.into_iter().map(item).collect();
    Response::Range { items, count: found.is_some().into(), more: false }
}

pub fn written(existed: bool) -> Response {
    Response::Put { previous: None, existed: Some(existed) }
}

pub fn deleted(existed: bool) -> Response {
    Response::Delete { deleted: existed.into(), previous: Box::default() }
}

pub fn swapped() -> Response {
    transaction(true, [Response::Put { previous: None, existed: None }])
}

pub fn unchanged(current: Option<&KeyValue>) -> Response {
    transaction(false, [found(current)])
}

pub fn transaction(succeeded: bool, steps: impl IntoIterator<Item = Response>) -> Response {
    let responses = steps.into_iter().map(|step| (Header::default(), step)).collect();
    Response::Txn { succeeded, responses }
}
