//! A client of etcd's JSON API, which every cluster serves, and a thread that keeps writing.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use crate::support::http::{HttpClient, base64};

/// Time limit of a request. A check repeats a request that must succeed.
const TIMEOUT: Duration = Duration::from_secs(1);

const WRITE_INTERVAL: Duration = Duration::from_millis(25);

/// Returns the body of a successful response.
fn request(address: SocketAddr, path: &str, body: &str, timeout: Duration) -> io::Result<String> {
    let client = HttpClient { timeout, ..HttpClient::at(&address.to_string()) };
    let method = if body.is_empty() { "GET" } else { "POST" };
    let response = client.send(method, path, body).map_err(io::Error::other)?;
    if response.status == 200 { Ok(response.body) } else { Err(io::Error::other(response.body)) }
}

pub fn metrics(address: SocketAddr) -> io::Result<String> {
    request(address, "/metrics", "", TIMEOUT)
}

pub fn put(address: SocketAddr, key: &str) -> io::Result<()> {
    put_within(address, key, TIMEOUT)
}

pub fn put_within(address: SocketAddr, key: &str, timeout: Duration) -> io::Result<()> {
    let body = json!({ "key": base64(key) });
    request(address, "/v3/kv/put", &body.to_string(), timeout).map(drop)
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
        "key": base64(prefix),
        "range_end": base64(&format!("{prefix}~")),
        "serializable": consistency == Consistency::Local,
    });
    let response = request(address, "/v3/kv/range", &body.to_string(), TIMEOUT)?;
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
