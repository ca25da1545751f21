//! Relay in front of one node that sees, and may change, the frames of each gRPC call.

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Frame, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::{TcpListener, TcpStream};

pub type Filter = Box<dyn FnMut(Frame<Bytes>) -> Frame<Bytes> + Send + Sync>;

/// Returns the filters for the requests and for the responses of a call with this path.
pub trait Filters: Fn(&str) -> [Filter; 2] + Clone + Send + 'static {}

impl<F: Fn(&str) -> [Filter; 2] + Clone + Send + 'static> Filters for F {}

pub async fn serve(listener: TcpListener, node: String, filters: impl Filters) {
    loop {
        tokio::spawn(relay(listener.accept().await.unwrap().0, node.clone(), filters.clone()));
    }
}

async fn relay(mut client: TcpStream, node: String, filters: impl Filters) -> std::io::Result<()> {
    let mut node = TcpStream::connect(node).await?;
    let mut preface = [0; 3];
    [&client, &node].iter().try_for_each(|socket| socket.set_nodelay(true))?;
    client.peek(&mut preface).await?;
    if &preface != b"PRI" {
        return tokio::io::copy_bidirectional(&mut client, &mut node).await.map(drop);
    }
    let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(node));
    let (sender, connection) = handshake.await.map_err(std::io::Error::other)?;
    tokio::spawn(connection);
    let service = service_fn(move |request: http::Request<Incoming>| {
        let [requests, mut responses] = filters(request.uri().path());
        let response =
            sender.clone().send_request(request.map(|it| it.map_frame(requests).boxed()));
        async move {
            let response = response.await?;
            // A refusal has its trailers among the headers.
            responses(Frame::trailers(response.headers().clone()));
            hyper::Result::Ok(response.map(|it| it.map_frame(responses).boxed()))
        }
    });
    let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    server.serve_connection(TokioIo::new(client), service).await.map_err(std::io::Error::other)
}
