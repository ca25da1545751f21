//! Port on which one client reaches one node, or the API server.

use std::cell::RefCell;
use std::io::{self, Cursor};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use futures::FutureExt;
use socket2::SockRef;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::{JoinHandle, JoinSet, spawn_local};
use tokio::time::{Instant, sleep, timeout};

use crate::relay::client::Client;
use crate::relay::downstream;
use crate::relay::link::{Link, is_refused, restarts};
use crate::relay::upstream::Target;
use kvraft_chaos::client::Direction;
use kvraft_control::relay::API_SERVER;
use kvraft_grpc::GrpcLimits;
use kvraft_grpc::proxy::{refuse, speaks_http2};
use kvraft_net::carry::CHUNK_BYTES;
use kvraft_net::local_users::{Ends, LocalUsers};
use kvraft_net::tls::{Protocol, is_native, until_rejected};
use kvraft_types::NodeId;

pub const RETRY_DELAY: Duration = Duration::from_millis(100);
const BACKLOG: u32 = 1024;

fn bind(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(address).map(|()| socket)
}

/// Starts the task that serves `address`.
pub fn open(client: Rc<Client>, node: NodeId, address: SocketAddr) -> io::Result<JoinHandle<()>> {
    let mut listener = Ok(bind(address)?.listen(BACKLOG)?);
    Ok(spawn_local(async move {
        let changes = &client.faults.changes;
        loop {
            match listener {
                Ok(listener) => tokio::select! {
                    () = changes.wait_for(|| is_refused(&client, node)) => {}
                    () = accept(&client, node, listener) => {}
                },
                Err(_) => sleep(RETRY_DELAY).await,
            }
            // A socket that is bound but does not listen refuses connections, and keeps its port.
            let socket = bind(address);
            for restart in restarts(&client, node) {
                client.kubernetes.history.forget(restart.fault.id);
                restart.fire();
            }
            changes.wait_for(|| !is_refused(&client, node)).await;
            listener = socket.and_then(|socket| socket.listen(BACKLOG));
        }
    }))
}

async fn accept(client: &Rc<Client>, node: NodeId, listener: TcpListener) {
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(RETRY_DELAY).await;
            continue;
        };
        client.traffic.borrow_mut().connections += 1;
        let link = Link {
            client: client.clone(),
            node,
            fired: RefCell::default(),
            control: Rc::default(),
        };
        spawn_local(async move {
            if let Err(error) = serve_until_reset(&link, stream).await {
                tracing::debug!(%error, "a connection ended");
            }
        });
    }
}

async fn serve_until_reset(link: &Link, stream: TcpStream) -> io::Result<()> {
    let _permit = link.client.connections.try_acquire().map_err(io::Error::other)?;
    stream.set_nodelay(true)?;
    let socket = SockRef::from(&stream).try_clone()?;
    tokio::select! {
        biased;
        () = link.until_reset() => {}
        () = link.control.reset.notified() => {}
        never = link.drop_packets_while_silenced(&socket) => match never {},
        ended = serve(link, stream) => return ended,
    }
    link.control.was_reset.set(true);
    // The connections of a process that exits are closed, and not reset.
    if !restarts(&link.client, link.node).is_empty() {
        return Ok(());
    }
    socket.set_linger(Some(Duration::ZERO))
}

async fn serve(link: &Link, stream: TcpStream) -> io::Result<()> {
    // The kernel names the owner only while the client is connected, so this precedes any fault.
    let local_users = LocalUsers::for_clients(&link.client.shared.config.borrow().access);
    let other_user = local_users.check_client(Ends::of(&stream)).err();
    // A cut must also stop the TLS handshake, which takes place outside of the link.
    link.admit(Direction::Requests, Instant::now(), 1).await;
    let (client, node) = (link.client.clone(), link.node);
    let (mut stream, tls) = match node {
        API_SERVER => client.shared.api_server.accept(stream).await?,
        _ => client.shared.tls.accept(stream).await?,
    };
    // The nodes see only the relay, which belongs to the cluster's owner.
    if let Some(user) = other_user
        && !stream.is_tls()
    {
        return refuse(stream, user).await;
    }
    let address = client.shared.config.borrow().nodes.get(&node).copied();
    let target = Target { address: address.ok_or(io::ErrorKind::NotFound)?, tls };
    let mut preface = Vec::new();
    let first = speaks_http2(&mut stream, &mut preface);
    let protocol = match timeout(GrpcLimits::default().head, first).await?? {
        true => Protocol::Grpc,
        false if is_native(&preface) => Protocol::CapnProto,
        false => Protocol::Http1,
    };
    let (outer, inner) = tokio::io::duplex(4 * CHUNK_BYTES);
    let mut task = JoinSet::new();
    let control = link.control.clone();
    task.spawn_local(downstream::serve(inner, protocol, target, (client, node), control));

    let certificate = stream.remote();
    let (from_client, to_client) = tokio::io::split(stream);
    let (from_node, to_node) = tokio::io::split(outer);
    let requests =
        link.carry(Direction::Requests, Cursor::new(preface).chain(from_client), to_node);
    tokio::select! {
        biased;
        // The end of the requests closes the node's side, which then ends the responses.
        never = requests.then(|_| std::future::pending()) => never,
        ended = link.carry(Direction::Responses, from_node, to_client) => ended,
        why = until_rejected(certificate) => Err(io::Error::other(why)),
    }
}
