//! A client of etcd's JSON API, which every cluster serves, and a thread that keeps writing.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

/// Time limit of a request. A check repeats a request that must succeed.
const TIMEOUT: Duration = Duration::from_secs(1);

const WRITE_INTERVAL: Duration = Duration::from_millis(25);

/// Returns the body of a successful response. HTTP/1.0 keeps the body in one piece.
fn request(address: SocketAddr, line: &str, body: &str, timeout: Duration) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    let length = body.len();
    let text =
        format!("{line} HTTP/1.0\r\nHost: {address}\r\nContent-Length: {length}\r\n\r\n{body}");
    stream.write_all(text.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.split(' ').nth(1) == Some("200") => Ok(body.to_owned()),
        Some((_, body)) => Err(io::Error::other(body.trim().to_owned())),
        None => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

pub fn metrics(address: SocketAddr) -> io::Result<String> {
    request(address, "GET /metrics", "", TIMEOUT)
}

pub fn put(address: SocketAddr, key: &str) -> io::Result<()> {
    put_within(address, key, TIMEOUT)
}

pub fn put_within(address: SocketAddr, key: &str, timeout: Duration) -> io::Result<()> {
    let body = json!({ "key": BASE64_STANDARD.encode(key) });
    request(address, "POST /v3/kv/put", &body.to_string(), timeout).map(drop)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Consistency {
    Linearizable,
    /// The node answers from its own state.
    Local,
}

/// Returns the keys that begin with `prefix`.
pub fn keys(
    address: SocketAddr,
    prefix: &str,
    consistency: Consistency,
) -> io::Result<BTreeSet<String>> {
    let body = json!({
        "key": BASE64_STANDARD.encode(prefix),
        "range_end": BASE64_STANDARD.encode(format!("{prefix}~")),
        "serializable": consistency == Consistency::Local,
    });
    let response = request(address, "POST /v3/kv/range", &body.to_string(), TIMEOUT)?;
    let response: Value = serde_json::from_str(&response)?;
    let key = |pair: &Value| {
        let bytes = BASE64_STANDARD.decode(pair["key"].as_str().unwrap()).unwrap();
        String::from_utf8(bytes).unwrap()
    };
    Ok(response["kvs"].as_array().into_iter().flatten().map(key).collect())
}

#[derive(Default)]
struct Writes {
    addresses: Vec<SocketAddr>,
    acknowledged: BTreeSet<String>,
}

/// Writes new keys through one node after the other, until it is dropped.
pub struct Writer {
    writes: Arc<Mutex<Writes>>,
    stop: Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Writer {
    pub const PREFIX: &str = "writer/";

    pub fn start() -> Writer {
        let writes = Arc::<Mutex<Writes>>::default();
        let shared = writes.clone();
        let (stop, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            let mut number = 0;
            while stopped.recv_timeout(WRITE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                number += 1;
                let addresses = shared.lock().unwrap().addresses.clone();
                let Some(address) = addresses.iter().cycle().nth(number) else { continue };
                let key = format!("{}{number}", Writer::PREFIX);
                if put_within(*address, &key, TIMEOUT / 4).is_ok() {
                    shared.lock().unwrap().acknowledged.insert(key);
                }
            }
        });
        Writer { writes, stop, thread: Some(thread) }
    }

    pub fn write_to(&self, addresses: Vec<SocketAddr>) {
        self.writes.lock().unwrap().addresses = addresses;
    }

    pub fn acknowledged(&self) -> BTreeSet<String> {
        self.writes.lock().unwrap().acknowledged.clone()
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
