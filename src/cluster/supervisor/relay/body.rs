//! Bodies as streams of frames.

use bytes::Bytes;
use futures::{Stream, TryStreamExt, future, stream};
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Frame;
use tokio::sync::mpsc;
use tonic::Status;
use tonic::body::Body;

/// Sender of the frames of a body. An error breaks the body.
pub type Output = mpsc::Sender<Result<Frame<Bytes>, Status>>;

/// Returns the frames of a body, except for empty ones. A peer may end its stream with one of them.
/// Its copy would not end the stream, and h2 takes a hundred of those for an attack.
pub fn frames_of(body: Body) -> impl Stream<Item = Result<Frame<Bytes>, Status>> {
    let is_empty = |frame: &Frame<Bytes>| frame.data_ref().is_some_and(Bytes::is_empty);
    BodyStream::new(body).try_filter(move |frame| future::ready(!is_empty(frame)))
}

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
