//! Connections that leave HTTP, as for `kubectl exec`. Only the faults of bytes apply to them.

use http::{Request, Response, StatusCode};
use hyper::upgrade;
use hyper_util::rt::TokioIo;
use tokio::io::copy_bidirectional;
use tokio::task::spawn_local;
use tonic::Status;
use tonic::body::Body;

use crate::relay::client::Connection;
use crate::relay::wire::Format;

pub async fn forward(
    connection: &Connection,
    mut request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let client_side = upgrade::on(&mut request);
    let (head, body) = request.into_parts();
    // An upgrade ends the HTTP connection, which must not look like the server's shutdown.
    let upstream = connection.upstream.target.connect(Format::Json).await?;
    let mut response = upstream.send(head, body).await?;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let server_side = upgrade::on(&mut response);
        spawn_local(async move {
            let mut client = TokioIo::new(client_side.await.ok()?);
            let mut server = TokioIo::new(server_side.await.ok()?);
            copy_bidirectional(&mut client, &mut server).await.ok()
        });
    }
    Ok(response)
}
