//! Compares the generator's requests with the schema of etcd's API.

use std::collections::BTreeSet;

use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage, Value,
};

use super::{Generator, GeneratorOptions, StreamPlan, weights};
use crate::messages::requests;
use crate::{Call, CallKind, WATCH};
use kvraft_checker::history::message::{
    EventKind, Header, Item, Request, Response, WatchEvent, WatchMessage,
};

/// Beginnings of the methods, fields and enum values that no request has, each with the reason.
const NEVER_SENT: [(&str, &str); 10] = [
    ("etcdserverpb.Auth.", "not data: `verify --users` checks rights with a model of its own"),
    ("etcdserverpb.Cluster.", "not data: the faults change the members"),
    ("etcdserverpb.Maintenance.", "not data: the faults and the final checks call it"),
    ("grpc.", "not data: health checks and reflection"),
    ("etcdserverpb.KV.RangeStream RangeRequest.sort_order", NOT_IN_STREAMS),
    ("etcdserverpb.KV.RangeStream RangeRequest.sort_target", NOT_IN_STREAMS),
    ("etcdserverpb.KV.RangeStream RangeRequest.min_mod_revision", NOT_IN_STREAMS),
    ("etcdserverpb.KV.RangeStream RangeRequest.max_mod_revision", NOT_IN_STREAMS),
    ("etcdserverpb.KV.RangeStream RangeRequest.min_create_revision", NOT_IN_STREAMS),
    ("etcdserverpb.KV.RangeStream RangeRequest.max_create_revision", NOT_IN_STREAMS),
];
const NOT_IN_STREAMS: &str = "etcd refuses to sort or filter a stream";

const LARGE_BYTES: u64 = 1 << 20;

fn options() -> GeneratorOptions {
    GeneratorOptions {
        seed: 1,
        prefix: "own/".to_owned(),
        weights: weights::ALL,
        leases: 100..10_000,
        queues: true,
        range_stream: true,
        compaction_interval: Some(100),
        padding: 0,
        large_bytes: LARGE_BYTES,
        max_txn_ops: Some(128),
    }
}

/// Returns enough of a response that the generator can continue.
fn respond(request: Request, rev: i64) -> Response {
    let event = |kind, item| {
        let events = [WatchEvent { kind, item: Item { modified: rev, ..item }, previous: None }];
        Response::Watch(WatchMessage { events: events.into(), ..Default::default() })
    };
    match request {
        Request::Put(put) => event(
            EventKind::Put,
            Item { key: put.key, created: rev, version: 1, ..Item::default() },
        ),
        Request::Delete(it) => event(EventKind::Delete, Item { key: it.key, ..Item::default() }),
        Request::Grant { lease, ttl } => Response::Lease { lease, ttl, error: String::new() },
        Request::Lock { key, .. } => Response::Lock { key },
        Request::Campaign { key, lease, .. } => {
            Response::Elected { name: key.clone(), key, created: rev, lease }
        }
        _ => Response::Done,
    }
}

/// Returns about as many calls as a default run of `kvctl verify` makes.
fn calls(options: GeneratorOptions) -> Vec<Call> {
    let mut generator = Generator::new(options);
    let mut stream = StreamPlan::default();
    let mut calls = Vec::new();
    for rev in 2..3_000 {
        let call = generator.next_call();
        let name = call.method.rsplit('/').next().unwrap();
        let request = requests::convert(name, &call.message).expect("the model knows it");
        generator.learn(Header::at(rev), &respond(request, rev));
        calls.push(call);
        if rev % 10 == 0 {
            let message = generator.next_watch_request(&mut stream);
            calls.push(Call { method: WATCH, kind: CallKind::Stream, message });
        }
    }
    calls
}

fn schema() -> DescriptorPool {
    DescriptorPool::decode(kvraft_schema::DESCRIPTORS).unwrap()
}

fn full_name(call: &Call) -> String {
    call.method[1..].replace('/', ".")
}

/// Returns the fields that a call sets, at any depth, with one value for each item of a list.
fn fields(schema: &DescriptorPool, call: &Call) -> Vec<(FieldDescriptor, Value)> {
    let (service, name) = call.method[1..].split_once('/').unwrap();
    let service = schema.get_service_by_name(service).unwrap();
    let input = service.methods().find(|it| it.name() == name).unwrap().input();
    let mut messages = vec![DynamicMessage::decode(input, &call.message[..]).unwrap()];
    let mut found = Vec::new();
    while let Some(message) = messages.pop() {
        // The first value of an enum is not on the wire.
        let is_set = |it: &FieldDescriptor| message.has_field(it) || it.kind().as_enum().is_some();
        for field in message.descriptor().fields().filter(is_set) {
            let value = message.get_field(&field);
            for item in value.as_list().unwrap_or(std::slice::from_ref(&value)) {
                messages.extend(item.as_message().cloned());
                found.push((field.clone(), item.clone()));
            }
        }
    }
    found
}

fn label(method: &str, field: &FieldDescriptor, number: Option<i32>) -> String {
    let value = number.map(|it| format!(" = {it}")).unwrap_or_default();
    format!("{method} {}.{}{value}", field.parent_message().name(), field.name())
}

fn add_labels(method: &str, message: &MessageDescriptor, labels: &mut BTreeSet<String>) {
    for field in message.fields() {
        if let Kind::Enum(values) = field.kind() {
            labels.extend(values.values().map(|it| label(method, &field, Some(it.number()))));
        } else if labels.insert(label(method, &field, None))
            && let Kind::Message(inner) = field.kind()
        {
            add_labels(method, &inner, labels);
        }
    }
}

fn never_sent(options: GeneratorOptions) -> BTreeSet<String> {
    let schema = schema();
    let mut labels = BTreeSet::new();
    for method in schema.services().flat_map(|it| Vec::from_iter(it.methods())) {
        labels.insert(method.full_name().to_owned());
        add_labels(method.full_name(), &method.input(), &mut labels);
    }
    for call in calls(options) {
        labels.remove(&full_name(&call));
        for (field, value) in fields(&schema, &call) {
            labels.remove(&label(&full_name(&call), &field, value.as_enum_number()));
        }
    }
    labels
}

#[test]
fn each_field_that_no_request_sets_has_a_reason() {
    let mut missing = never_sent(options());
    for (beginning, reason) in NEVER_SENT {
        let before = missing.len();
        missing.retain(|label| !label.starts_with(beginning));
        assert!(missing.len() < before, "{beginning} is sent, so remove its reason: {reason}");
    }
    assert_eq!(missing, BTreeSet::new());
}

#[test]
fn leases_and_compactions_need_permission() {
    let missing =
        never_sent(GeneratorOptions { leases: 0..0, compaction_interval: None, ..options() });
    for label in ["KV.Compact", "Lease.LeaseGrant", "KV.Txn PutRequest.lease"] {
        assert!(missing.contains(&format!("etcdserverpb.{label}")), "{label}");
    }
}

#[test]
fn requests_stay_inside_their_keys_their_leases_and_their_room() {
    let schema = schema();
    let mut large_bytes = 0;
    for (field, value) in calls(options()).iter().flat_map(|it| fields(&schema, it)) {
        match (field.name(), value) {
            ("range_end", Value::Bytes(end)) if end == "own0" => {}
            ("key" | "range_end" | "name", Value::Bytes(key)) => {
                assert!(key.starts_with(b"own/"), "{key:?}");
            }
            ("ID" | "lease", Value::I64(id)) if id != 0 => {
                assert!(options().leases.contains(&id.cast_unsigned()), "{id}");
            }
            ("value", Value::Bytes(value)) if value.len() > 20 => large_bytes += value.len() as u64,
            _ => {}
        }
    }
    assert!((LARGE_BYTES / 2..=LARGE_BYTES).contains(&large_bytes), "{large_bytes}");
}

#[test]
fn the_seed_decides_the_requests() {
    assert!(calls(options()) == calls(options()));
    assert!(calls(options()) != calls(GeneratorOptions { seed: 2, ..options() }));
}

#[test]
fn each_workload_sends_the_requests_of_its_name() {
    let methods = |weights| {
        let plain = GeneratorOptions { compaction_interval: None, max_txn_ops: None, ..options() };
        let calls = calls(GeneratorOptions { weights, range_stream: false, ..plain });
        let names = calls.iter().map(|call| call.method.rsplit('/').next().unwrap());
        let others = ["Range", "DeleteRange", "Watch"];
        let own = names.filter(|name| !others.contains(name));
        let own = own.map(|name| if name.starts_with("Lease") { "Lease" } else { name });
        Vec::from_iter(BTreeSet::from_iter(own))
    };
    assert_eq!(methods(weights::TRANSACTIONS), ["Txn"]);
    assert_eq!(methods(weights::LEASES), ["Lease", "Put", "Txn"]);
    assert_eq!(methods(weights::LOCKS), ["Lease", "Txn"]);
    assert_eq!(methods(weights::LOCK_SERVICE), ["Lease", "Lock", "Unlock"]);
}
