//! Bodies whose frames a task produces.

use bytes::Bytes;
use futures::stream;
use http_body_util::StreamBody;
use hyper::body::Frame;
use tokio::sync::mpsc;
use tonic::Status;
use tonic::body::Body;

/// Sender of the frames of a body. An error breaks the body.
pub type Output = mpsc::Sender<Result<Frame<Bytes>, Status>>;

/// Returns a body, and the sender of its frames.
pub fn channel() -> (Output, Body) {
    let (out, mut frames) = mpsc::channel(1);
    (out, Body::new(StreamBody::new(stream::poll_fn(move |cx| frames.poll_recv(cx)))))
}

/// Returns a body with the frames that `produce` sends. It runs until the body is dropped.
pub fn streaming(produce: impl AsyncFnOnce(&Output) -> Result<(), Status> + 'static) -> Body {
    let (out, body) = channel();
    tokio::task::spawn_local(async move {
        tokio::select! {
            ended = produce(&out) => if let Err(broken) = ended {
                let _ = out.send(Err(broken)).await;
            },
            () = out.closed() => {}
        }
    });
    body
}
