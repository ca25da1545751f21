//! The relay as the server of one connection of a client.
//!
//! Each such connection has one to the node, in the same protocol, and ends as that one ends.

use std::error::Error;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures::{FutureExt, TryStreamExt};
use h2::Reason;
use http::{Request, Response};
use http_body_util::{Either, Empty, StreamBody};
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::DuplexStream;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tonic::body::Body;

use crate::relay::body::frames_of;
use crate::relay::client::{Client, Connection, LinkControl};
use crate::relay::shutdown::{Event, SETTLE_TIME, Shutdown};
use crate::relay::upstream::{REQUEST_TIMEOUT, Target};
use crate::relay::wire::Format;
use crate::relay::{dispatch, kubernetes, websocket};
use kvraft_control::relay::API_SERVER;
use kvraft_grpc::Unvectored;
use kvraft_grpc::proxy::{FrameFilter, http2_builder, is_upgrade_request};
use kvraft_host::observe::origin_policy::OriginPolicy;
use kvraft_net::tls::Protocol;
use kvraft_types::NodeId;

/// Time for which a broken call waits for the end of its connection, before it ends alone.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

pub async fn serve(
    mut stream: DuplexStream,
    protocol: Protocol,
    target: Target,
    (client, node): (Rc<Client>, NodeId),
    control: Rc<LinkControl>,
) -> io::Result<()> {
    if protocol == Protocol::CapnProto {
        let mut upstream = target.dial(protocol).await?;
        return tokio::io::copy_bidirectional(&mut stream, &mut upstream).await.map(drop);
    }
    let format = if protocol == Protocol::Grpc { Format::Grpc } else { Format::Json };
    let shutdown = Rc::new(Shutdown::default());
    let upstream = target.connect_for(format, &shutdown).await?;
    let connection = Connection::new(client, node, upstream, control);
    match format {
        Format::Grpc => serve_http2(stream, connection, shutdown).await,
        Format::Json => serve_http1(stream, connection, &shutdown).await,
    }
    Ok(())
}

async fn answer(
    connection: Rc<Connection>,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    match connection.node {
        API_SERVER => kubernetes::answer(connection, request).await,
        _ => dispatch::answer(connection, request).await,
    }
}

async fn serve_http2(stream: DuplexStream, connection: Rc<Connection>, shutdown: Rc<Shutdown>) {
    let service = service_fn(|request: Request<Incoming>| {
        let (connection, shutdown) = (connection.clone(), shutdown.clone());
        async move {
            let (head, body) = match answer(connection, request.map(Body::new)).await {
                Ok(response) => response.into_parts(),
                Err(broken) => return Err(reset_for(broken, shutdown).await),
            };
            // gRPC needs the end of an empty response in the same frame as its headers.
            if body.is_end_stream() {
                return Ok(Response::from_parts(head, Either::Left(Empty::new())));
            }
            let frames = frames_of(body)
                .or_else(move |broken| reset_for(broken, shutdown.clone()).map(Err).boxed_local());
            Ok(Response::from_parts(head, Either::Right(StreamBody::new(frames))))
        }
        .boxed_local()
    });
    let (reader, writer) = tokio::io::split(stream);
    let stream = FrameFilter::new(tokio::io::join(shutdown.of_client(reader), writer));
    let mut served =
        pin!(http2_builder().serve_connection(TokioIo::new(Unvectored(stream)), service));
    tokio::select! {
        biased;
        _ = &mut served => return,
        () = shutdown.until(Event::Announced) => served.as_mut().graceful_shutdown(),
        () = shutdown.until(Event::Closed) => {}
    }
    let end = async {
        shutdown.until(Event::Closed).await;
        // After an orderly stop, a slow client still gets the responses that the node completed.
        if shutdown.has(Event::Announced) {
            let _ = timeout(REQUEST_TIMEOUT, shutdown.until(Event::CallBroken)).await;
        }
        sleep(SETTLE_TIME).await;
    };
    tokio::select! {
        biased;
        _ = served => {}
        () = end => {}
    }
}

/// Returns the reset that ends the client's stream as the node's has ended.
async fn reset_for(broken: Status, shutdown: Rc<Shutdown>) -> h2::Error {
    if let Some(reason) = reason_of_reset(&broken, &shutdown) {
        return reason.into();
    }
    // A direct client would lose its connection, and get nothing on the stream.
    shutdown.report(Event::CallBroken);
    sleep(CLOSE_TIMEOUT).await;
    Reason::INTERNAL_ERROR.into()
}

/// A client may repeat a refused call, so only one that the node has not begun counts as refused.
fn reason_of_reset(broken: &Status, shutdown: &Shutdown) -> Option<Reason> {
    let mut causes = std::iter::successors(broken.source(), |cause| (*cause).source());
    causes.find_map(|cause| match cause.downcast_ref::<h2::Error>() {
        Some(error) if error.is_reset() => error.reason(),
        Some(error) => {
            let is_orderly = error.is_remote() && error.reason() == Some(Reason::NO_ERROR);
            is_orderly.then_some(Reason::REFUSED_STREAM)
        }
        None => {
            let is_unsent = cause.downcast_ref().is_some_and(hyper::Error::is_canceled);
            (is_unsent && shutdown.has(Event::Announced)).then_some(Reason::REFUSED_STREAM)
        }
    })
}

/// A broken call closes the connection.
async fn serve_http1(stream: DuplexStream, connection: Rc<Connection>, shutdown: &Shutdown) {
    let policy = OriginPolicy::new(&connection.client.shared.config.borrow().access);
    let service = service_fn(|request: Request<Incoming>| async {
        let request = request.map(Body::new);
        let upstream = &connection.upstream;
        if connection.node == API_SERVER {
            kubernetes::answer(connection.clone(), request).await
        } else if is_upgrade_request(&request) {
            websocket::upgrade(&connection, request).await
        } else if policy.refusal(request.headers(), upstream.target.scheme()).is_some() {
            // A foreign web page must not use up a fault.
            let (head, body) = request.into_parts();
            upstream.send(head, body).await
        } else {
            dispatch::answer(connection.clone(), request).await
        }
    });
    let mut builder = http1::Builder::new();
    builder.preserve_header_case(true).auto_date_header(false);
    let mut served = pin!(builder.serve_connection(TokioIo::new(stream), service).with_upgrades());
    tokio::select! {
        biased;
        _ = &mut served => return,
        () = shutdown.until(Event::Closed) => served.as_mut().graceful_shutdown(),
    }
    let _ = served.await;
}
