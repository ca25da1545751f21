//! The HTTP layers of the server without its services, for a proxy of etcd's API.

use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::LocalBoxFuture;
use http::{Request, Response};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::body::Body;

use crate::admission::AdmissionControl;
use crate::frames::FrameFilter;
use crate::gateway::{Gateway, UpgradeTask};
use crate::server::{GrpcLimits, http2_builder};
use crate::unvectored::Unvectored;
use kvraft_observe::origin_policy::OriginPolicy;

pub use crate::gateway::{RawDecoder, descriptors, framed};
pub use crate::server::{CONNECTION_WINDOW, LocalExecutor, STREAM_WINDOW, speaks_http2};
pub use crate::status::{no_leader, timed_out, too_many_requests};

pub type Handler = Rc<dyn Fn(Request<Body>) -> LocalBoxFuture<'static, Response<Body>>>;

/// Serves gRPC until the connection ends.
pub async fn serve_grpc(stream: impl AsyncRead + AsyncWrite + Unpin + 'static, calls: Handler) {
    let service = hyper::service::service_fn(|request: Request<Incoming>| {
        calls(request.map(Body::new)).map(Ok::<_, Infallible>)
    });
    let stream = TokioIo::new(Unvectored(FrameFilter::new(stream)));
    let mut builder = http2_builder(&GrpcLimits::default());
    // Pings would close a connection that a fault is meant to keep silent.
    let _ = builder.keep_alive_interval(None).serve_connection(stream, service).await;
}

/// Serves HTTP/1.1. Methods reach `calls` as gRPC, and other requests reach `pages` unchanged.
pub async fn serve_json(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    scheme: &str,
    policy: OriginPolicy,
    calls: Handler,
    pages: Handler,
) {
    let (limits, upgrade_task) = (GrpcLimits::default(), UpgradeTask::default());
    let gateway = Gateway {
        calls: Rc::new(move |request, _, _| calls(request)),
        admission: Arc::new(AdmissionControl::new(limits.all_streams, limits.unread)),
        limit: limits.call,
        metrics: Rc::new(Response::default),
        is_internal: false,
    };
    let service = hyper::service::service_fn(|request: Request<Incoming>| async {
        let request = request.map(Body::new);
        let path = request.uri().path();
        Ok::<_, Infallible>(match policy.refusal(request.headers(), scheme) {
            Some(refusal) => refusal.map(Body::new),
            None if Gateway::is_probe(path) || !Gateway::is_api(path) => pages(request).await,
            None => gateway.answer_or_upgrade(request, &upgrade_task).await,
        })
    });
    let builder = hyper::server::conn::http1::Builder::new();
    let _ = builder.serve_connection(TokioIo::new(stream), service).with_upgrades().await;
    if let Some(socket) = upgrade_task.take() {
        socket.await;
    }
}
