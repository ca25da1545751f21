//! Dispatch of a client's requests.

use std::rc::Rc;

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::request::Parts as Head;
use http::{Request, Response};
use tonic::Status;
use tonic::body::Body;

use crate::relay::call_summary::decode;
use crate::relay::client::{Client, Connection, cost};
use crate::relay::errors::{self, Failure};
use crate::relay::pending_call::PendingCall;
use crate::relay::wire::{Codec, Format, Piece, Reply};
use crate::relay::{keep_alive, range_stream, tokens, watch};
use kvraft_chaos::client::Method;
use kvraft_config::operator::OPERATOR;
use kvraft_config::{CLIENT_PORT, HostPort, operator};
use kvraft_grpc::proxy::too_many_requests;
use kvraft_schema::pb::etcdserverpb as pb;

/// Returns an error if the call's stream or connection has broken.
pub async fn answer(
    connection: Rc<Connection>,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let (mut head, body) = request.into_parts();
    tokens::examine(&connection, &mut head);
    let upstream = &connection.upstream;
    let limits = connection.client.shared.config.borrow().limits;
    let codec = Codec::of(upstream.format(), &head, limits);
    let is_call = codec.is_some() || upstream.format() == Format::Grpc;
    connection.client.traffic.borrow_mut().calls += u64::from(is_call);
    let Some(codec) = codec else { return upstream.send(head, body).await };
    let answered = match codec.called_method() {
        Method::Watch => return watch::forward(connection, codec, head, body).await,
        Method::LeaseKeepAlive => keep_alive::forward(&connection, codec, head, body).await,
        Method::RangeStream => forward_call(&connection, codec, head, body).await,
        _ if codec.method.server_streaming => return upstream.send(head, body).await,
        _ => forward_call(&connection, codec, head, body).await,
    };
    match answered {
        Ok(response) => Ok(response),
        Err(Failure::Injected(status)) => errors::response(&upstream.target, codec, status).await,
        Err(Failure::Broken(status)) => Err(status),
    }
}

/// Forwards a call that has a single request.
async fn forward_call(
    connection: &Rc<Connection>,
    codec: Codec,
    head: Head,
    body: Body,
) -> Result<Response<Body>, Failure> {
    let Connection { client, upstream, .. } = &**connection;
    let mut requests = codec.requests(body);
    let first = requests.next().await?;
    // The gateway takes an empty body for an empty message.
    let wire = first.as_ref().map_or(Some(Bytes::new()), |it| Piece::message(it).cloned());
    let message = wire.as_ref().and_then(|wire| codec.decode_request(wire));
    let body = requests.restore(first);
    let Some((wire, message)) = wire.zip(message) else {
        return Ok(upstream.send(head, body).await?);
    };
    let permit = client.shared.request_bytes.try_acquire_many(cost(&wire));
    let _permit = permit.map_err(|_| Failure::Injected(too_many_requests()))?;

    let call = PendingCall::begin(connection, codec, &head, wire, message).await?;
    let reply = match upstream.send(head, body).await {
        Ok(response) if codec.method.server_streaming => {
            return Ok(range_stream::forward(call, codec, response));
        }
        Ok(response) => Reply::collect(response).await,
        Err(broken) => Err(broken),
    };
    let mut reply = match reply {
        Ok(reply) => reply,
        Err(broken) => {
            call.fail(&broken);
            return Err(Failure::Broken(broken));
        }
    };
    match reply.decode(codec) {
        Ok(response) => {
            call.succeed(&response).await?;
            if codec.called_method() == Method::Authenticate {
                client.tokens.issued(&decode::<pb::AuthenticateResponse>(&response).token);
            }
            let rewritten = rewrite_members(client, codec, &response)
                .or_else(|| hide_operator(client, codec, &response));
            if let Some(data) = rewritten {
                reply.data = data?;
                reply.head.headers.remove(CONTENT_LENGTH);
            }
        }
        Err(refusal) => call.fail(&refusal),
    }
    Ok(reply.into_response())
}

/// Removes kvctl's own user from a list of users, so that a test finds only those that it has
/// added. Returns `None` for any other response.
fn hide_operator(client: &Client, codec: Codec, response: &Bytes) -> Option<Result<Bytes, Status>> {
    if codec.called_method() != Method::UserList
        || operator::password(&client.shared.directory).is_none()
    {
        return None;
    }
    let mut response: pb::AuthUserListResponse = decode(response);
    response.users.retain(|name| name != OPERATOR);
    Some(codec.encode_response(&response))
}

/// Replaces the nodes' URLs by the client's own, so that discovery does not lead past the relay.
/// Returns `None` for a response without members.
fn rewrite_members(
    client: &Client,
    codec: Codec,
    response: &Bytes,
) -> Option<Result<Bytes, Status>> {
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
    match codec.called_method() {
        Method::MemberAdd => {
            let mut response: pb::MemberAddResponse = decode(response);
            response.members.iter_mut().for_each(rewrite);
            Some(codec.encode_response(&response))
        }
        Method::MemberList
        | Method::MemberRemove
        | Method::MemberUpdate
        | Method::MemberPromote => {
            let mut response: pb::MemberListResponse = decode(response);
            response.members.iter_mut().for_each(rewrite);
            Some(codec.encode_response(&response))
        }
        _ => None,
    }
}
