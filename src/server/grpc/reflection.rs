//! `grpc.reflection`: describes the services to tools that do not know them, such as `grpcurl`.
//!
//! The descriptors are those from which the messages were generated. Versions 1 and 1alpha differ
//! only in the name of their package, so the same messages serve both.
//!
//! The library's own reflection server is not used, because its futures must be able to move
//! between threads, like those of all generated servers.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use prost::Message;
use prost_types::{DescriptorProto, FileDescriptorProto, FileDescriptorSet};
use tonic::Code;

use super::call::{Call, reply};
use super::response::GrpcResponse;
use kvraft_schema::pb::grpc::reflection::v1 as pb;
use kvraft_schema::pb::grpc::reflection::v1::server_reflection_request::MessageRequest;
use kvraft_schema::pb::grpc::reflection::v1::server_reflection_response::MessageResponse;

pub struct Reflection;

impl Reflection {
    pub async fn route(self, method: &str, call: Call) -> Option<GrpcResponse> {
        if method != "ServerReflectionInfo" {
            return None;
        }
        let served = call.stream(async |mut requests, replies| {
            while let Some(question) = requests.message().await? {
                if reply(&replies, answer(question)).await.is_err() {
                    break;
                }
            }
            Ok(())
        });
        Some(served.await)
    }
}

/// Descriptors of all files, with an index of their symbols.
struct Index {
    /// Encoded descriptors, by file name.
    files: BTreeMap<String, Vec<u8>>,
    /// Names of the declaring files, by the full name of the symbol.
    symbols: BTreeMap<String, String>,
    services: Vec<String>,
}

impl Index {
    fn get() -> &'static Index {
        static INDEX: OnceLock<Index> = OnceLock::new();
        INDEX.get_or_init(|| {
            // Cannot fail: the bytes are part of the program, and a test decodes them.
            let set = FileDescriptorSet::decode(kvraft_schema::DESCRIPTORS).unwrap_or_default();
            Index::of(&set.file)
        })
    }

    fn of(files: &[FileDescriptorProto]) -> Index {
        let mut index =
            Index { files: BTreeMap::new(), symbols: BTreeMap::new(), services: Vec::new() };
        for file in files {
            let (name, package) = (file.name(), file.package());
            index.files.insert(name.to_owned(), file.encode_to_vec());
            for message in &file.message_type {
                index.declare_message(name, package, message);
            }
            for declared in &file.enum_type {
                index.declare(name, format!("{package}.{}", declared.name()));
            }
            for service in &file.service {
                let full = format!("{package}.{}", service.name());
                for method in &service.method {
                    index.declare(name, format!("{full}.{}", method.name()));
                }
                index.services.push(full.clone());
                index.declare(name, full);
            }
        }
        index
    }

    fn declare(&mut self, file: &str, symbol: String) {
        self.symbols.insert(symbol, file.to_owned());
    }

    fn declare_message(&mut self, file: &str, within: &str, message: &DescriptorProto) {
        let full = format!("{within}.{}", message.name());
        for inner in &message.nested_type {
            self.declare_message(file, &full, inner);
        }
        for declared in &message.enum_type {
            self.declare(file, format!("{full}.{}", declared.name()));
        }
        for field in &message.field {
            self.declare(file, format!("{full}.{}", field.name()));
        }
        self.declare(file, full);
    }

    fn file(&self, name: &str) -> Option<MessageResponse> {
        let file_descriptor_proto = vec![self.files.get(name)?.clone().into()];
        let found = pb::FileDescriptorResponse { file_descriptor_proto };
        Some(MessageResponse::FileDescriptorResponse(found))
    }
}

fn answer(question: pb::ServerReflectionRequest) -> pb::ServerReflectionResponse {
    let index = Index::get();
    let answered = match &question.message_request {
        Some(MessageRequest::FileByFilename(name)) => index.file(name),
        Some(MessageRequest::FileContainingSymbol(symbol)) => {
            let file = index.symbols.get(symbol.trim_start_matches('.'));
            file.and_then(|file| index.file(file))
        }
        Some(MessageRequest::ListServices(_)) => {
            let named = |name: &String| pb::ServiceResponse { name: name.clone() };
            let service = index.services.iter().map(named).collect();
            Some(MessageResponse::ListServicesResponse(pb::ListServiceResponse { service }))
        }
        // No message has extensions.
        Some(MessageRequest::AllExtensionNumbersOfType(name)) => {
            index.symbols.contains_key(name).then(|| {
                let base_type_name = name.clone();
                let none = pb::ExtensionNumberResponse { base_type_name, ..Default::default() };
                MessageResponse::AllExtensionNumbersResponse(none)
            })
        }
        Some(MessageRequest::FileContainingExtension(_)) => None,
        None => Some(refused(Code::InvalidArgument, "the request is empty")),
    };
    pb::ServerReflectionResponse {
        valid_host: question.host.clone(),
        original_request: Some(question),
        message_response: answered.or_else(|| Some(refused(Code::NotFound, "not found"))),
    }
}

fn refused(code: Code, message: &str) -> MessageResponse {
    let (error_code, error_message) = (code as i32, message.to_owned());
    MessageResponse::ErrorResponse(pb::ErrorResponse { error_code, error_message })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(request: MessageRequest) -> MessageResponse {
        let message_request = Some(request);
        let question = pb::ServerReflectionRequest { message_request, ..Default::default() };
        answer(question).message_response.unwrap()
    }

    #[test]
    fn services_are_listed_and_every_symbol_resolves_to_its_file() {
        let MessageResponse::ListServicesResponse(list) =
            ask(MessageRequest::ListServices(String::new()))
        else {
            panic!("no list");
        };
        let names: Vec<_> = list.service.iter().map(|service| service.name.as_str()).collect();
        for name in
            ["etcdserverpb.KV", "grpc.health.v1.Health", "grpc.reflection.v1alpha.ServerReflection"]
        {
            assert!(names.contains(&name), "{names:?}");
        }
        for symbol in [
            "etcdserverpb.KV",
            "etcdserverpb.KV.Range",
            ".etcdserverpb.RangeRequest",
            "etcdserverpb.RangeRequest.SortOrder",
            "etcdserverpb.RangeRequest.limit",
        ] {
            let found = ask(MessageRequest::FileContainingSymbol(symbol.into()));
            let MessageResponse::FileDescriptorResponse(file) = found else {
                panic!("{symbol}: {found:?}");
            };
            let file = FileDescriptorProto::decode(&file.file_descriptor_proto[0][..]).unwrap();
            assert_eq!(file.name(), "rpc.proto");
            for needed in &file.dependency {
                let found = ask(MessageRequest::FileByFilename(needed.clone()));
                assert!(matches!(found, MessageResponse::FileDescriptorResponse(_)), "{needed}");
            }
        }
        let nothing = ask(MessageRequest::FileContainingSymbol("nope.X".into()));
        let MessageResponse::ErrorResponse(error) = nothing else { panic!("{nothing:?}") };
        assert_eq!(error.error_code, Code::NotFound as i32);
    }
}
