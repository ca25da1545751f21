//! No-op gRPC server, which shows the cost of HTTP/2 and protobuf alone.
//!
//! It answers every range request with the same value. It runs on one thread in a separate process,
//! and uses the same libraries as a node. No store built on these libraries can be faster.

use std::convert::Infallible;
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use hyper_util::rt::{TokioExecutor, TokioIo};
use kvraft::client::load_generator;
use kvraft::grpc::Unvectored;
use kvraft::grpc::pb::{etcdserverpb as pb, mvccpb};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpListener;
use tonic::body::Body;
use tonic::server::{Grpc, UnaryService};
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;

use crate::grpc::{self, Connection};

/// One no-op server per cluster member.
pub struct NoopCluster {
    servers: Vec<Server>,
}

struct Server {
    process: Child,
    address: String,
}

impl Drop for Server {
    fn drop(&mut self) {
        // Errors are harmless: the process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl NoopCluster {
    pub async fn start(members: usize, value_bytes: usize) -> Result<NoopCluster> {
        let mut servers = Vec::new();
        for _ in 0..members {
            servers.push(Server::start(value_bytes).await.context("starting a no-op server")?);
        }
        Ok(NoopCluster { servers })
    }

    pub fn pids(&self) -> Vec<u32> {
        self.servers.iter().map(|server| server.process.id()).collect()
    }

    pub async fn connections(&self, clients: usize) -> Result<Vec<Connection>> {
        let addresses: Vec<_> = self.servers.iter().map(|it| it.address.clone()).collect();
        grpc::connections(addresses, 0, clients).await
    }
}

impl Server {
    /// Runs this program as a server. It is killed when this thread exits, for whatever reason.
    async fn start(value_bytes: usize) -> Result<Server> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--serve-nothing", &value_bytes.to_string()]).stdin(Stdio::null());
        command.stdout(Stdio::piped());
        // SAFETY: prctl is a plain system call, allowed between fork and exec.
        unsafe {
            command.pre_exec(|| {
                let signal = Some(rustix::process::Signal::KILL);
                Ok(rustix::process::set_parent_process_death_signal(signal)?)
            });
        }
        let mut process = command.spawn()?;
        let output = process.stdout.take().context("the server has no standard output")?;
        let mut server = Server { process, address: String::new() };
        let output = tokio::process::ChildStdout::from_std(output)?;
        BufReader::new(output).read_line(&mut server.address).await?;
        server.address.truncate(server.address.trim_end().len());
        ensure!(
            server.address.parse::<SocketAddr>().is_ok(),
            "invalid address {:?}",
            server.address
        );
        Ok(server)
    }
}

/// Prints the server's address, and serves until it is killed.
pub async fn serve(value_bytes: usize) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    println!("{}", listener.local_addr()?);
    std::io::stdout().flush()?;
    let value = load_generator::value(value_bytes);
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let value = value.clone();
        let service = hyper::service::service_fn(move |request: http::Request<_>| {
            let same = ConstantRange { value: value.clone() };
            async move {
                let mut grpc = Grpc::new(ProstCodec::default());
                Ok::<_, Infallible>(grpc.unary(same, request.map(Body::new)).await)
            }
        });
        let connection = hyper::server::conn::http2::Builder::new(TokioExecutor::new())
            .serve_connection(TokioIo::new(Unvectored(stream)), service);
        tokio::spawn(connection);
    }
}

struct ConstantRange {
    value: Bytes,
}

impl UnaryService<pb::RangeRequest> for ConstantRange {
    type Response = pb::RangeResponse;
    type Future = std::future::Ready<Result<Response<pb::RangeResponse>, Status>>;

    fn call(&mut self, request: Request<pb::RangeRequest>) -> Self::Future {
        let number = 1 << 40;
        let found = mvccpb::KeyValue {
            key: request.into_inner().key,
            create_revision: number,
            mod_revision: number,
            version: 1,
            value: self.value.clone(),
            lease: 0,
        };
        let header = pb::ResponseHeader {
            cluster_id: 1 << 50,
            member_id: 1,
            revision: number,
            raft_term: 1,
        };
        std::future::ready(Ok(Response::new(pb::RangeResponse {
            header: Some(header),
            kvs: vec![found],
            more: false,
            count: 1,
        })))
    }
}
