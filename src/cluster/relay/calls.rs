//! Dispatch of a client's gRPC calls.

use std::rc::Rc;

use bytes::Bytes;
use futures::stream;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderMap, Request, Response};
use http_body_util::StreamBody;
use hyper::body::Frame;
use prost::Message;
use tokio::sync::mpsc;
use tonic::body::Body;
use tonic::codec::CompressionEncoding;
use tonic::{Status, Streaming};

use crate::call::decode;
use crate::client::{Client, Connection};
use crate::upstream::{GRPC, Head};
use crate::{unary, watch};
use kvraft_config::{CLIENT_PORT, HostPort};
use kvraft_grpc::proxy::{RawDecoder, descriptors, framed};
use kvraft_schema::pb::etcdserverpb as pb;

/// Maximum size of a request. The node's limit is lower, so clients get its error.
const MAX_REQUEST_BYTES: usize = 16 << 20;

pub async fn answer(connection: Rc<Connection>, request: Request<Body>) -> Response<Body> {
    connection.client.traffic.borrow_mut().calls += 1;
    dispatch(connection, request).await.unwrap_or_else(Status::into_http)
}

async fn dispatch(
    connection: Rc<Connection>,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let (parts, body) = request.into_parts();
    let path = parts.uri.path_and_query().ok_or_else(|| Status::unimplemented("no method"))?;
    let mut head = Head { path: path.clone(), headers: parts.headers };
    let method = descriptors().method(path.path()).and_then(|method| {
        let name = method.path.rsplit('/').next()?;
        let is_intercepted = matches!(name, "Watch" | "LeaseKeepAlive") || !method.server_streaming;
        (is_intercepted && !method.path.starts_with("/grpc.")).then_some(name)
    });
    let Some(method) = method else { return connection.upstream.send(head, body).await };

    // Messages travel on without compression.
    let encoding = head.headers.remove("grpc-encoding").filter(|it| it == "gzip");
    let encoding = encoding.map(|_| CompressionEncoding::Gzip);
    head.headers.remove("grpc-accept-encoding");
    head.headers.remove(CONTENT_LENGTH);
    let mut requests = Streaming::new_request(RawDecoder, body, encoding, Some(MAX_REQUEST_BYTES));
    Ok(match method {
        "Watch" => {
            let stream = watch::WatchStream::open(connection, head, requests).await?;
            streaming(async |out| stream.run(out).await)
        }
        // Each renewal is a call of its own, so that a fault can select it.
        "LeaseKeepAlive" => streaming(async move |out| {
            while let Some(request) = requests.message().await? {
                let response = unary::call(&connection, method, head.clone(), request).await?;
                let _ = out.send(Ok(response.into_body())).await;
            }
            Ok(())
        }),
        _ => {
            let request = requests.message().await?;
            let request = request.ok_or_else(|| Status::internal("the request has no message"))?;
            let response = unary::call(&connection, method, head, request).await?;
            let (mut parts, message) = response.into_parts();
            parts.headers.remove(CONTENT_LENGTH);
            let message = rewrite_members(&connection.client, method, message);
            let frames = stream::iter([frame(Ok(message)), frame(Err(Status::ok("")))]);
            Response::from_parts(parts, Body::new(StreamBody::new(frames)))
        }
    })
}

/// Encodes a message, or the status that ends a response.
fn frame(item: Result<Bytes, Status>) -> Result<Frame<Bytes>, Status> {
    let mut trailers = HeaderMap::new();
    match item {
        Ok(message) => framed(&message).map(Frame::data),
        Err(status) => status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)),
    }
}

/// Returns a response with the messages that `produce` sends. It runs until the client leaves.
fn streaming(
    produce: impl AsyncFnOnce(&watch::Output) -> Result<(), Status> + 'static,
) -> Response<Body> {
    let (out, mut messages) = mpsc::channel(1);
    tokio::task::spawn_local(async move {
        tokio::select! {
            ended = produce(&out) => drop(out.send(ended.and(Err(Status::ok("")))).await),
            () = out.closed() => {}
        }
    });
    let frames = stream::poll_fn(move |cx| messages.poll_recv(cx).map(|it| it.map(frame)));
    let mut response = Response::new(Body::new(StreamBody::new(frames)));
    response.headers_mut().insert(CONTENT_TYPE, GRPC);
    response
}

/// Replaces the nodes' URLs by the client's own, so that discovery does not lead past the relay.
fn rewrite_members(client: &Client, method: &str, response: Bytes) -> Bytes {
    let config = client.shared.config.borrow();
    let own_url = |url: &String| {
        let port = HostPort::parse(url, CLIENT_PORT).ok()?.port();
        let (node, _) = config.nodes.iter().find(|(_, address)| address.port() == port)?;
        let address = config.clients.get(&client.name)?.get(node)?;
        Some(format!("{}://{address}", url.split_once("://")?.0))
    };
    let rewrite = |member: &mut pb::Member| {
        member.client_ur_ls = member.client_ur_ls.iter().filter_map(own_url).collect();
    };
    match method {
        "MemberAdd" => {
            let mut response: pb::MemberAddResponse = decode(&response);
            response.members.iter_mut().for_each(rewrite);
            response.encode_to_vec().into()
        }
        "MemberList" | "MemberRemove" | "MemberUpdate" | "MemberPromote" => {
            let mut response: pb::MemberListResponse = decode(&response);
            response.members.iter_mut().for_each(rewrite);
            response.encode_to_vec().into()
        }
        _ => response,
    }
}
