//! Derives the mutants from the schema of etcd's API.

use std::collections::BTreeMap;

use kvraft_types::Random;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, ReflectMessage, Value};

use super::traffic::{Content, PART, Traffic};

/// Contents that replace packets, by the index of the packet.
pub type Edit = BTreeMap<usize, Vec<Content>>;

const REFUSALS: [(&str, &str); 9] = [
    ("compacted", "etcdserver: mvcc: required revision has been compacted"),
    ("future", "etcdserver: mvcc: required revision is a future revision"),
    ("no-lease", "etcdserver: requested lease not found"),
    ("lease-exists", "etcdserver: lease already exists"),
    ("no-key", "etcdserver: key not found"),
    ("expired", "mutex: session is expired"),
    ("not-leader", "election: not leader"),
    ("no-candidate", "election: no leader"),
    ("busy", "etcdserver: too many requests"),
];

/// Returns up to `places` edits for each mutant, each of which changes another response.
pub fn of(traffic: &Traffic, places: usize) -> BTreeMap<String, Vec<Edit>> {
    let schema = DescriptorPool::decode(kvraft_schema::DESCRIPTORS).unwrap();
    let mut random = Random::from_seed(1);
    let mut packets = Vec::from_iter(traffic.packets.iter().enumerate());
    packets.retain(|(index, _)| traffic.is_recorded(*index));
    // An edit of an early part is quicker to check.
    packets.sort_by_cached_key(|(index, _)| (index / PART, random.bits()));
    let mut mutants: BTreeMap<String, Vec<Edit>> = BTreeMap::new();
    for (index, packet) in packets {
        let (service, method) = packet.method[1..].split_once('/').unwrap();
        let service = schema.get_service_by_name(service).unwrap();
        let output = service.methods().find(|it| it.name() == method).unwrap().output();
        let message = match &packet.content {
            Content::Request(_) | Content::End => continue,
            Content::Response(bytes) => Some(DynamicMessage::decode(output, &bytes[..]).unwrap()),
            Content::Refusal(_) => None,
        };
        let kind = format!("{method}{}", message.as_ref().map_or("(refused)", kind_of_message));
        let mut add = |name: String, edit: &dyn Fn() -> Edit| {
            let edits = mutants.entry(format!("{kind}{name}")).or_default();
            if edits.len() < places && edits.last().is_none_or(|it| !it.contains_key(&index)) {
                edits.push(edit());
            }
        };
        for (name, edit) in
            of_whole_response(traffic, index, ["Watch", "Observe"].contains(&method))
        {
            add(format!(": {name}"), &|| edit.clone());
        }
        for (name, changed) in message.iter().flat_map(of_fields) {
            add(name, &|| [(index, vec![Content::Response(changed.encode_to_vec())])].into());
        }
    }
    mutants
}

/// Tells the messages of a watch apart.
fn kind_of_message(message: &DynamicMessage) -> &'static str {
    match message.descriptor().name() {
        "WatchResponse" if message.has_field_by_name("events") => "(events)",
        "WatchResponse" if message.has_field_by_name("canceled") => "(canceled)",
        "WatchResponse" if message.has_field_by_name("created") => "(created)",
        "WatchResponse" => "(progress)",
        _ => "",
    }
}

/// A call that is not a stream has only one response, so it repeats that of the previous call, and
/// changes places with it.
fn of_whole_response(traffic: &Traffic, index: usize, is_stream: bool) -> Vec<(String, Edit)> {
    let packet = &traffic.packets[index];
    let own = || packet.content.clone();
    let mut edits = vec![("drop".to_owned(), Edit::from([(index, Vec::new())]))];
    let previous = traffic.packets[..index].iter().enumerate().rfind(|(_, it)| {
        matches!(it.content, Content::Response(_))
            && if is_stream { it.call == packet.call } else { it.method == packet.method }
    });
    if let Some((before, previous)) = previous {
        let earlier = (index, vec![previous.content.clone()]);
        edits.push(("reorder".to_owned(), [earlier.clone(), (before, vec![own()])].into()));
        edits.extend((!is_stream).then(|| ("repeat".to_owned(), [earlier].into())));
    }
    edits.extend(is_stream.then(|| ("repeat".to_owned(), [(index, vec![own(), own()])].into())));
    // A refusal ends a stream.
    let rest =
        traffic.packets.iter().enumerate().skip(index + 1).filter(|(_, it)| it.call == packet.call);
    let rest = Edit::from_iter(rest.map(|(later, _)| (later, Vec::new())));
    for (name, text) in REFUSALS {
        if !matches!(&packet.content, Content::Refusal(same) if same == text) {
            let mut edit = rest.clone();
            edit.insert(index, vec![Content::Refusal(text.to_owned())]);
            edits.push((format!("refuse {name}"), edit));
        }
    }
    edits
}

/// Returns each change of each field, with its path and its name.
fn of_fields(message: &DynamicMessage) -> Vec<(String, DynamicMessage)> {
    let mut mutants = Vec::new();
    for field in message.descriptor().fields() {
        let value = message.get_field(&field);
        let changes = match &*value {
            Value::Message(_) if !message.has_field(&field) => {
                vec![(": add".to_owned(), value.into_owned())]
            }
            value => of_value(value, &field.kind()),
        };
        for (name, value) in changes {
            let mut changed = message.clone();
            changed.set_field(&field, value);
            mutants.push((format!(".{}{name}", field.name()), changed));
        }
        if message.has_field(&field) {
            let mut cleared = message.clone();
            cleared.clear_field(&field);
            mutants.push((format!(".{}: clear", field.name()), cleared));
        }
    }
    mutants
}

fn of_value(value: &Value, kind: &Kind) -> Vec<(String, Value)> {
    let changes = match value {
        Value::Bool(false) => vec![("set", Value::Bool(true))],
        Value::Bool(true) => Vec::new(),
        Value::I64(it) => vec![("raise", Value::I64(it + 1)), ("lower", Value::I64(it - 1))],
        Value::U64(it) => {
            vec![("raise", Value::U64(it + 1)), ("lower", Value::U64(it.wrapping_sub(1)))]
        }
        Value::EnumNumber(it) => vec![("raise", Value::EnumNumber(it + 1))],
        Value::String(it) => vec![("extend", Value::String(format!("{it}x")))],
        Value::Bytes(it) => vec![("extend", Value::Bytes([it, &b"x"[..]].concat().into()))],
        Value::Message(message) => {
            return of_fields(message)
                .into_iter()
                .map(|(name, it)| (name, Value::Message(it)))
                .collect();
        }
        Value::List(list) => {
            return of_list(list, kind)
                .into_iter()
                .map(|(name, it)| (name, Value::List(it)))
                .collect();
        }
        other => panic!("the schema has a new type of field: {other:?}"),
    };
    changes.into_iter().map(|(name, value)| (format!(": {name}"), value)).collect()
}

fn of_list(list: &[Value], kind: &Kind) -> Vec<(String, Vec<Value>)> {
    let mut mutants = vec![(": add".to_owned(), [list, &[Value::default_value(kind)]].concat())];
    let Some((last, others)) = list.split_last() else { return mutants };
    mutants.push((": repeat".to_owned(), [&list[..1], list].concat()));
    if !others.is_empty() {
        mutants.push((": drop first".to_owned(), list[1..].to_vec()));
        mutants.push((": drop last".to_owned(), others.to_vec()));
        mutants.push((": reorder".to_owned(), list.iter().rev().cloned().collect()));
    }
    let changes = of_value(last, kind).into_iter();
    mutants.extend(changes.map(|(name, it)| (format!("[]{name}"), [others, &[it]].concat())));
    mutants
}
