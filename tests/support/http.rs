//! The tests' HTTP client. It blocks, and also works inside a runtime.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, BufReader, Read};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf, Bytes};
use http::Request;
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::sync::oneshot;

use super::wait::{TIMEOUT, block_on};

pub type HttpError = Box<dyn Error + Send + Sync>;

/// Address of a server, and the headers of every request to it.
#[derive(Clone)]
pub struct HttpClient {
    pub address: String,
    /// Names are in lower case. The client adds only the body's length.
    pub headers: BTreeMap<String, String>,
    /// Limit for the head of a response, and for each part of its body.
    pub timeout: Duration,
}

#[derive(Debug)]
pub struct HttpResponse<Body = String> {
    pub status: u16,
    pub headers: BTreeMap<String, String>,
    pub body: Body,
}

/// Body that is still arriving. Dropping it closes the connection.
pub type HttpStream = BufReader<Chunks>;

pub struct Chunks {
    current: Bytes,
    later: mpsc::Receiver<Result<Bytes, hyper::Error>>,
    timeout: Duration,
    _cancel: oneshot::Sender<()>,
}

impl HttpClient {
    pub fn at(address: &str) -> HttpClient {
        let address = address.trim_start_matches("http://").trim_end_matches('/').to_owned();
        let headers = [("host".to_owned(), address.clone())].into();
        HttpClient { address, headers, timeout: TIMEOUT }
    }

    pub fn with_header(&self, name: &str, value: &str) -> HttpClient {
        let mut client = self.clone();
        client.headers.insert(name.to_lowercase(), value.to_owned());
        client
    }

    #[track_caller]
    pub fn get(&self, path: &str) -> HttpResponse {
        self.send("GET", path, "").unwrap()
    }

    #[track_caller]
    pub fn post(&self, path: &str, body: &str) -> HttpResponse {
        self.send("POST", path, body).unwrap()
    }

    pub fn send(&self, method: &str, path: &str, body: &str) -> Result<HttpResponse, HttpError> {
        let HttpResponse { status, headers, mut body } = self.open(method, path, body)?;
        let mut bytes = Vec::new();
        body.read_to_end(&mut bytes)?;
        Ok(HttpResponse { status, headers, body: String::from_utf8_lossy(&bytes).into_owned() })
    }

    /// Returns when the head of the response has arrived.
    pub fn open(
        &self,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<HttpResponse<HttpStream>, HttpError> {
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        let request = request.body(Full::from(body.to_owned()))?;
        let address = self.address.clone();
        let (head_sender, head) = mpsc::channel();
        let (chunk_sender, later) = mpsc::channel();
        let (_cancel, cancelled) = oneshot::channel();
        let receive = async move {
            let (head, mut body) = match exchange(&address, request).await {
                Ok(response) => response.into_parts(),
                Err(error) => return drop(head_sender.send(Err(error))),
            };
            let _ = head_sender.send(Ok(head));
            while let Some(frame) = body.frame().await {
                let _ = chunk_sender.send(frame.map(|it| it.into_data().unwrap_or_default()));
            }
        };
        thread::spawn(|| drop(block_on(futures::future::select(Box::pin(receive), cancelled))));

        let head = head.recv_timeout(self.timeout)??;
        let headers = head.headers.iter().map(|(name, value)| {
            (name.to_string(), String::from_utf8_lossy(value.as_bytes()).into_owned())
        });
        let chunks = Chunks { current: Bytes::new(), later, timeout: self.timeout, _cancel };
        let body = BufReader::new(chunks);
        Ok(HttpResponse { status: head.status.as_u16(), headers: headers.collect(), body })
    }
}

async fn exchange(
    address: &str,
    request: Request<Full<Bytes>>,
) -> Result<http::Response<hyper::body::Incoming>, HttpError> {
    let socket = TokioIo::new(TcpStream::connect(address).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(socket).await?;
    tokio::spawn(connection);
    Ok(sender.send_request(request).await?)
}

impl Read for Chunks {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            match self.later.recv_timeout(self.timeout) {
                Ok(chunk) => self.current = chunk.map_err(io::Error::other)?,
                Err(mpsc::RecvTimeoutError::Disconnected) => break,
                Err(mpsc::RecvTimeoutError::Timeout) => return Err(io::ErrorKind::TimedOut.into()),
            }
        }
        (&mut self.current).reader().read(buffer)
    }
}

impl HttpResponse {
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).expect(&self.body)
    }
}

/// Returns the metrics at an address, in Prometheus's text format.
#[track_caller]
pub fn scrape(address: &str) -> String {
    let response = HttpClient::at(address).get("/metrics");
    assert_eq!(response.status, 200, "{}", response.body);
    response.body
}

pub fn base64(text: &str) -> String {
    STANDARD.encode(text)
}

/// Returns the value of a series in the metrics of a node.
pub fn metric(address: &str, series: &str) -> f64 {
    let text = scrape(address);
    let value = text.lines().find_map(|line| line.strip_prefix(series));
    value.unwrap().trim().parse().unwrap()
}
