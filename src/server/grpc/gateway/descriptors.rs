//! Descriptors of all messages and methods of the schema.
//!
//! The gateway does not use the generated types of messages. It reads the descriptors, which are
//! part of the program, and arranges them to find a field's number by its name, and its name by its
//! number.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, EnumDescriptor};

use kvraft_schema::DESCRIPTORS;

/// Returns the schema of this build.
///
/// # Panics
/// If the schema has a type that the gateway does not support. A test reads the schema, so no such
/// build is released.
pub fn descriptors() -> &'static Descriptors {
    static CATALOG: LazyLock<Descriptors> = LazyLock::new(|| {
        Descriptors::read(DESCRIPTORS)
            .unwrap_or_else(|why| panic!("cannot load the schema in schema/etcd: {why}"))
    });
    &CATALOG
}

/// All messages and methods of the schema.
#[derive(Debug)]
pub struct Descriptors {
    messages: Vec<Message>,
    methods: BTreeMap<String, Method>,
}

/// Index of a message among the descriptors.
pub type MessageIndex = usize;

#[derive(Debug)]
pub struct Message {
    /// Fields in the order of the schema's text, which is also their order in answers.
    pub fields: Vec<Field>,
}

#[derive(Debug)]
pub struct Field {
    /// Name in the schema. Answers use this one.
    pub name: String,
    /// Name in lower camel case. Requests may use either.
    pub json_name: String,
    pub number: u32,
    pub is_list: bool,
    /// Name of the `oneof`. A message has at most one of its fields.
    pub oneof: Option<String>,
    pub kind: Kind,
}

#[derive(Debug)]
pub enum Kind {
    Bool,
    Int32,
    Int64,
    Uint32,
    Uint64,
    Text,
    Bytes,
    Enum(Enumeration),
    Message(MessageIndex),
}

#[derive(Debug)]
pub struct Enumeration {
    /// Go's name for the type, for error texts.
    pub go_name: String,
    pub values: Vec<(i32, String)>,
}

#[derive(Debug)]
pub struct Method {
    /// Path of the gRPC call, such as `/etcdserverpb.KV/Put`.
    pub path: String,
    pub input: MessageIndex,
    pub output: MessageIndex,
    /// True if the client sends a stream of messages.
    pub client_streaming: bool,
    /// True if the server sends a stream of messages.
    pub server_streaming: bool,
}

impl Descriptors {
    fn read(descriptors: &[u8]) -> Result<Descriptors, String> {
        let pool = DescriptorPool::decode(descriptors).map_err(|error| error.to_string())?;
        let names: BTreeMap<String, MessageIndex> = pool
            .all_messages()
            .enumerate()
            .map(|(index, message)| (message.full_name().to_owned(), index))
            .collect();
        let index_of = |name: &str| names.get(name).copied().ok_or(format!("no message {name}"));
        let mut messages = Vec::new();
        for message in pool.all_messages() {
            let mut fields = Vec::new();
            // The library sorts fields by number. Only the descriptor has the order of the text.
            for described in &message.descriptor_proto().field {
                let number = u32::try_from(described.number()).map_err(|e| e.to_string())?;
                let field = message.get_field(number).ok_or("a field has no descriptor")?;
                use prost_reflect::Kind as Its;
                let kind = match field.kind() {
                    Its::Bool => Kind::Bool,
                    Its::Int32 => Kind::Int32,
                    Its::Int64 => Kind::Int64,
                    Its::Uint32 => Kind::Uint32,
                    Its::Uint64 => Kind::Uint64,
                    Its::String => Kind::Text,
                    Its::Bytes => Kind::Bytes,
                    Its::Enum(it) => Kind::Enum(Enumeration::of(&it)),
                    Its::Message(it) if !it.is_map_entry() => {
                        Kind::Message(index_of(it.full_name())?)
                    }
                    other => {
                        return Err(format!("{}: unsupported type {other:?}", field.full_name()));
                    }
                };
                fields.push(Field {
                    name: field.name().to_owned(),
                    json_name: field.json_name().to_owned(),
                    number,
                    is_list: field.is_list(),
                    oneof: field.containing_oneof().map(|it| it.name().to_owned()),
                    kind,
                });
            }
            messages.push(Message { fields });
        }
        let mut methods = BTreeMap::new();
        for service in pool.services() {
            for method in service.methods() {
                let path = format!("/{}/{}", service.full_name(), method.name());
                let described = Method {
                    path: path.clone(),
                    input: index_of(method.input().full_name())?,
                    output: index_of(method.output().full_name())?,
                    client_streaming: method.is_client_streaming(),
                    server_streaming: method.is_server_streaming(),
                };
                methods.insert(path, described);
            }
        }
        Ok(Descriptors { messages, methods })
    }

    pub fn message(&self, index: MessageIndex) -> &Message {
        &self.messages[index]
    }

    /// Returns the method with the given path, such as `/etcdserverpb.KV/Put`.
    pub fn method(&self, path: &str) -> Option<&Method> {
        self.methods.get(path)
    }

    pub fn methods(&self) -> impl Iterator<Item = &Method> {
        self.methods.values()
    }
}

impl Message {
    pub fn field_named(&self, name: &str) -> Option<&Field> {
        self.fields.iter().find(|field| field.name == name || field.json_name == name)
    }
}

impl Enumeration {
    fn of(described: &EnumDescriptor) -> Enumeration {
        let (package, full_name) = (described.package_name(), described.full_name());
        let inside = full_name.strip_prefix(package).unwrap_or(full_name).trim_start_matches('.');
        Enumeration {
            go_name: format!("{package}.{}", inside.replace('.', "_")),
            values: described.values().map(|it| (it.number(), it.name().to_owned())).collect(),
        }
    }

    pub fn number_of(&self, name: &str) -> Option<i32> {
        self.values.iter().find(|(_, it)| it == name).map(|(number, _)| *number)
    }

    pub fn name_of(&self, number: i32) -> Option<&str> {
        self.values.iter().find(|(it, _)| *it == number).map(|(_, name)| name.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descriptors_match_the_schema() {
        let catalog = descriptors();
        let watch = catalog.method("/etcdserverpb.Watch/Watch").unwrap();
        assert!(watch.client_streaming && watch.server_streaming);
        let observe = catalog.method("/v3electionpb.Election/Observe").unwrap();
        assert!(!observe.client_streaming && observe.server_streaming);
        let status = catalog.method("/etcdserverpb.Maintenance/Status").unwrap();
        assert!(!status.client_streaming && !status.server_streaming);
        let names: Vec<&str> =
            catalog.message(status.output).fields.iter().map(|it| it.name.as_str()).collect();
        assert_eq!(names[..4], ["header", "version", "dbSize", "leader"]);
        let compare = catalog.method("/etcdserverpb.KV/Txn").unwrap().input;
        let Kind::Message(compare) = catalog.message(compare).fields[0].kind else { panic!() };
        let compare = catalog.message(compare);
        let end = compare.field_named("rangeEnd").unwrap();
        assert_eq!((end.name.as_str(), end.number, &end.oneof), ("range_end", 64, &None));
        assert_eq!(compare.field_named("mod_revision").unwrap().oneof, Some("target_union".into()));
        assert!(compare.field_named("ModRevision").is_none());
        let Kind::Enum(target) = &compare.field_named("target").unwrap().kind else { panic!() };
        assert_eq!(target.go_name, "etcdserverpb.Compare_CompareTarget");
        assert_eq!((target.number_of("MOD"), target.name_of(2)), (Some(2), Some("MOD")));
    }
}
