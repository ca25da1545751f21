//! Clients of etcd's API that make one call and then read nothing, as a suspended process does.
//!
//! The benchmarks use this file too. No HTTP library would leave its socket alone.

use std::io::{self, Write};
use std::net::TcpStream;

use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::watch_request::RequestUnion;
use prost::Message;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;

pub fn range(address: &str, request: &pb::RangeRequest) -> io::Result<TcpStream> {
    call(address, "/etcdserverpb.KV/Range", request, END_STREAM)
}

pub fn watch(address: &str, create: pb::WatchCreateRequest) -> io::Result<TcpStream> {
    let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    call(address, "/etcdserverpb.Watch/Watch", &request, 0)
}

/// Sends a small message over a new HTTP/2 connection.
fn call(address: &str, path: &str, request: &impl Message, flags: u8) -> io::Result<TcpStream> {
    let mut headers = Vec::new();
    for (name, value) in [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path),
        (":authority", address),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ] {
        // A literal field without indexing (RFC 7541, 6.2.2).
        headers.push(0);
        for text in [name, value] {
            headers.push(text.len() as u8);
            headers.extend_from_slice(text.as_bytes());
        }
    }
    let mut message = vec![0];
    message.extend((request.encoded_len() as u32).to_be_bytes());
    message.extend(request.encode_to_vec());

    let mut socket = TcpStream::connect(address)?;
    socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")?;
    socket.write_all(&frame(SETTINGS, 0, 0, &[]))?;
    socket.write_all(&frame(HEADERS, END_HEADERS, 1, &headers))?;
    socket.write_all(&frame(DATA, flags, 1, &message))?;
    Ok(socket)
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}
