//! The answer of a proxy to [another user of the machine](kvraft_net::local_users).
//!
//! A closed connection would look like a stopped node, and etcd's clients would retry until their
//! deadline. So each request gets the reason, as a node gives it.

use std::convert::Infallible;
use std::future::ready;
use std::io::{self, Cursor};
use std::time::Duration;

use http::{Response, StatusCode};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic::body::Body;

use super::{http2_builder, speaks_http2};
use crate::access::AccessError;
use crate::status::denied;
use kvraft_net::local_users::OtherUser;
use kvraft_net::tls::{MaybeTlsStream, is_native, native_refusal};

/// Time for which a refused client may keep its connection.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Tells a client why it is not served, in its own protocol.
pub async fn refuse(stream: MaybeTlsStream, user: OtherUser) -> io::Result<()> {
    tokio::time::timeout(TIMEOUT, answer(stream, user)).await?
}

async fn answer(mut stream: MaybeTlsStream, user: OtherUser) -> io::Result<()> {
    let mut preface = Vec::new();
    let is_http2 = speaks_http2(&mut stream, &mut preface).await?;
    if is_native(&preface) {
        stream.write_all(&native_refusal(&user.to_string())).await?;
        // With unread data, the kernel would reset the connection, and the reason could be lost.
        return tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.map(drop);
    }
    let (reader, writer) = tokio::io::split(stream);
    let socket = TokioIo::new(tokio::io::join(Cursor::new(preface).chain(reader), writer));
    let served = if is_http2 {
        let status = move || denied(AccessError::OtherUser(user)).into_http::<Body>();
        let service = service_fn(move |_| ready(Ok::<_, Infallible>(status())));
        http2_builder().serve_connection(socket, service).await
    } else {
        let page = || Response::builder().status(StatusCode::FORBIDDEN).body(format!("{user}\n"));
        http1::Builder::new().serve_connection(socket, service_fn(|_| ready(page()))).await
    };
    served.map_err(io::Error::other)
}
