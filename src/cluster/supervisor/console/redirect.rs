//! Sends the user's browser to an address that contains a token.
//!
//! The address cannot be an argument of the browser, because every user of the machine can read
//! arguments. Nor can it be in a private file, because a browser that is a snap cannot read hidden
//! directories or `/tmp`. So the browser gets the address of a port that redirects it. That port
//! redirects only connections of the same user.
//!
//! The user's own browser can look like another user's, as when WSL 2 forwards the connections of
//! Windows. It is told to use the printed address, and the wait ends.

use std::cell::Cell;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use futures::stream::{self, StreamExt};
use hyper::header::{CACHE_CONTROL, LOCATION};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};

use kvraft_net::socket_owner;

/// Browsers open connections in advance, and leave some of them unused.
const MAX_CONNECTIONS: usize = 16;

const REFUSAL: &str = "kvctl cannot tell that this browser is yours. Open the address that it \
    has printed in your terminal.\n";

/// Port that redirects one request.
pub struct Redirect {
    listener: TcpListener,
    address: SocketAddr,
    /// Random, so that a web page that tries local ports does not use up the redirect.
    path: String,
    user: u32,
}

impl Redirect {
    /// Listens for a browser of the user with this id.
    pub async fn listen(user: u32) -> io::Result<Redirect> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        Ok(Redirect { listener, address, path: format!("/{:016x}", rand::random::<u64>()), user })
    }

    /// Returns the address to open. It is of no use to other users.
    pub fn url(&self) -> String {
        format!("http://{}{}", self.address, self.path)
    }

    /// Returns once a browser has been sent to `target`, or was refused.
    pub async fn send_to(self, target: &str) -> io::Result<()> {
        let serve_next = async |()| {
            let (stream, from) = self.listener.accept().await?;
            let is_ours = socket_owner::of_connected(from, self.address) == Some(self.user);
            let is_answered = self.serve(stream, is_ours.then_some(target)).await;
            if is_answered && !is_ours {
                return Err(io::Error::other("its connection belongs to another user"));
            }
            Ok(is_answered)
        };
        let mut connections = stream::repeat(()).map(serve_next).buffer_unordered(MAX_CONNECTIONS);
        while let Some(is_redirected) = connections.next().await {
            if is_redirected? {
                break;
            }
        }
        Ok(())
    }

    /// Answers one request, and returns true if it had the right path. Refuses it without a target.
    async fn serve(&self, stream: TcpStream, target: Option<&str>) -> bool {
        let has_path = Cell::new(false);
        let service = service_fn(|request: Request<_>| {
            has_path.set(request.uri().path() == self.path);
            let response = Response::builder().header(CACHE_CONTROL, "no-store");
            std::future::ready(match target {
                _ if !has_path.get() => response.status(StatusCode::NOT_FOUND).body(String::new()),
                Some(target) => response
                    .status(StatusCode::SEE_OTHER)
                    .header(LOCATION, target)
                    .body(String::new()),
                None => response.status(StatusCode::FORBIDDEN).body(REFUSAL.to_owned()),
            })
        });
        let connection =
            http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), service);
        connection.await.is_ok() && has_path.get()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    const TARGET: &str = "http://127.0.0.1:1/console#token=secret";

    fn this_user() -> u32 {
        std::fs::metadata("/proc/self").unwrap().uid()
    }

    /// Returns the response, which is empty if the connection was closed without one.
    async fn get(address: SocketAddr, path: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let _ = stream.write_all(format!("GET {path} HTTP/1.1\r\n\r\n").as_bytes()).await;
        let mut response = String::new();
        let _ = stream.read_to_string(&mut response).await;
        response
    }

    #[tokio::test]
    async fn neither_an_unused_connection_nor_another_path_takes_the_redirect() {
        let redirect = Redirect::listen(this_user()).await.unwrap();
        let address = redirect.address;
        let path = redirect.path.clone();
        let browser = async {
            let _unused = TcpStream::connect(address).await.unwrap();
            assert!(get(address, "/").await.starts_with("HTTP/1.1 404"));
            assert!(get(address, &path).await.contains(&format!("location: {TARGET}\r\n")));
        };
        tokio::join!(redirect.send_to(TARGET), browser).0.unwrap();
    }

    #[tokio::test]
    async fn another_user_gets_advice_instead_of_the_token_and_ends_the_wait() {
        let redirect = Redirect::listen(this_user() + 1).await.unwrap();
        let address = redirect.address;
        let path = redirect.path.clone();
        let (sent, response) = tokio::join!(redirect.send_to(TARGET), get(address, &path));
        assert!(sent.unwrap_err().to_string().contains("another user"));
        assert!(response.ends_with(REFUSAL) && !response.contains("secret"), "{response}");
    }
}
