//! No-op gRPC server, which shows the cost of HTTP/2 and the kernel alone.
//!
//! It answers with [prepared bytes](crate::prepared). It runs on one thread in a separate process,
//! and uses HTTP/2 as a node does.

use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::rc::Rc;

use anyhow::{Context, Result, ensure};
use hyper_util::rt::TokioIo;
use kvraft_grpc::proxy::{WriteBatcher, http2_builder};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpListener;

use crate::grpc::{self, Connection};
use crate::prepared::PreparedStore;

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
    pub async fn start(members: usize, keys: u64, value_bytes: usize) -> Result<NoopCluster> {
        let mut servers = Vec::new();
        for _ in 0..members {
            servers
                .push(Server::start(keys, value_bytes).await.context("starting a no-op server")?);
        }
        Ok(NoopCluster { servers })
    }

    pub fn pids(&self) -> Vec<u32> {
        self.servers.iter().map(|server| server.process.id()).collect()
    }

    pub fn addresses(&self) -> Vec<String> {
        self.servers.iter().map(|server| server.address.clone()).collect()
    }

    pub async fn connections(&self, clients: usize) -> Result<Vec<Connection>> {
        grpc::connections(self.addresses(), 0, clients).await
    }
}

impl Server {
    /// Runs this program as a server. It is killed when this thread exits, for whatever reason.
    #[expect(unsafe_code, reason = "runs code between fork and exec")]
    async fn start(keys: u64, value_bytes: usize) -> Result<Server> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--serve-nothing", &value_bytes.to_string()]).stdin(Stdio::null());
        command.args(["--keys", &keys.to_string()]).stdout(Stdio::piped());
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
pub async fn serve(keys: u64, value_bytes: usize) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    println!("{}", listener.local_addr()?);
    std::io::stdout().flush()?;
    let store = Rc::new(PreparedStore::new(keys, value_bytes));
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let store = store.clone();
        let service = hyper::service::service_fn(move |request| store.clone().answer(request));
        let socket = WriteBatcher::new(stream);
        let connection = http2_builder().serve_connection(TokioIo::new(socket.clone()), service);
        tokio::task::spawn_local(async move { socket.drive(connection).await });
    }
}
