//! `grpc.reflection`: describes the services to tools that do not know them, such as `grpcurl`.
//!
//! The descriptors are those from which the messages were generated. Versions 1 and 1alpha differ
//! only in the name of their package, so the same messages serve both.
//!
//! The library's own reflection server is not used, because its futures must be able to move
//! between threads, like those of all generated servers.

use std::sync::LazyLock;

use prost::Message;
use prost_reflect::{DescriptorPool, FileDescriptor, MessageDescriptor, ServiceDescriptor};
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

/// Decoding cannot fail: the bytes are part of the program, and a test decodes them.
static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(kvraft_schema::DESCRIPTORS).unwrap_or_default());

/// Returns the file that declares a message, an enum, a service, a field or a method.
fn declaring_file(symbol: &str) -> Option<FileDescriptor> {
    let (parent, name) = symbol.rsplit_once('.')?;
    let has_field = |message: &MessageDescriptor| message.get_field_by_name(name).is_some();
    let has_method = |service: &ServiceDescriptor| service.methods().any(|m| m.name() == name);
    let message = POOL.get_message_by_name(parent).filter(has_field);
    let service = POOL.get_service_by_name(parent).filter(has_method);
    let message = message.or(POOL.get_message_by_name(symbol)).map(|found| found.parent_file());
    let service = service.or(POOL.get_service_by_name(symbol)).map(|found| found.parent_file());
    message.or(service).or(POOL.get_enum_by_name(symbol).map(|found| found.parent_file()))
}

fn describe(file: FileDescriptor) -> MessageResponse {
    let file_descriptor_proto = vec![file.file_descriptor_proto().encode_to_vec().into()];
    MessageResponse::FileDescriptorResponse(pb::FileDescriptorResponse { file_descriptor_proto })
}

fn answer(question: pb::ServerReflectionRequest) -> pb::ServerReflectionResponse {
    let answered = match &question.message_request {
        Some(MessageRequest::FileByFilename(name)) => POOL.get_file_by_name(name).map(describe),
        Some(MessageRequest::FileContainingSymbol(symbol)) => {
            declaring_file(symbol.trim_start_matches('.')).map(describe)
        }
        Some(MessageRequest::ListServices(_)) => {
            let names = POOL.services().map(|service| service.full_name().to_owned());
            let service = names.map(|name| pb::ServiceResponse { name }).collect();
            Some(MessageResponse::ListServicesResponse(pb::ListServiceResponse { service }))
        }
        // No message has extensions.
        Some(MessageRequest::AllExtensionNumbersOfType(name)) => {
            declaring_file(name).filter(|_| !name.starts_with('.')).map(|_| {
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
    use prost_types::FileDescriptorProto;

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
