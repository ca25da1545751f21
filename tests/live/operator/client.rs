//! A client of etcd's JSON API, which every cluster serves, and a thread that keeps writing.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use super::step::PASSWORD;
use crate::support::Caller;
use crate::support::http::{HttpClient, base64};

/// Time limit of a request. A check repeats a request that must succeed.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Hashing a password takes long on purpose.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);

const WRITE_INTERVAL: Duration = Duration::from_millis(25);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Consistency {
    Linearizable,
    /// The node answers from its own state.
    Local,
}

#[derive(Clone)]
pub struct Certificates {
    pub authority: PathBuf,
    /// Directory of the client's certificate and key.
    pub holder: PathBuf,
}

/// By default, a client is anonymous and uses plain text.
#[derive(Clone, Default)]
pub struct Client {
    pub tls: Option<Certificates>,
    pub user: Option<&'static str>,
    /// Empty before the first login.
    pub token: Arc<Mutex<String>>,
}

impl Client {
    /// Returns the body of a successful response.
    fn send(
        &self,
        address: SocketAddr,
        path: &str,
        body: &str,
        timeout: Duration,
    ) -> io::Result<String> {
        let method = if body.is_empty() { "GET" } else { "POST" };
        let token = self.token.lock().unwrap().clone();
        let (is_ok, text) = if let Some(tls) = &self.tls {
            let seconds = timeout.as_secs_f64();
            let options = format!("-qsS --fail-with-body --noproxy * -m {seconds} -X {method}");
            let mut curl = Caller::default().tool("curl", &options);
            curl.arg("--cacert").arg(&tls.authority);
            curl.arg("--cert").arg(tls.holder.join("tls.crt"));
            curl.arg("--key").arg(tls.holder.join("tls.key"));
            curl.args(["-H", &format!("Authorization:{token}"), "-d", body]);
            let output = curl.arg(format!("https://{address}{path}")).output()?;
            let text = [output.stdout, output.stderr].concat();
            (output.status.success(), String::from_utf8_lossy(&text).into_owned())
        } else {
            let mut http = HttpClient { timeout, ..HttpClient::at(&address.to_string()) };
            if !token.is_empty() {
                http = http.with_header("authorization", &token);
            }
            let response = http.send(method, path, body).map_err(io::Error::other)?;
            (response.status == 200, response.body)
        };
        if is_ok { Ok(text) } else { Err(io::Error::other(text)) }
    }

    /// Logs in unless the client has a token, and forgets a token that the node refuses.
    fn call(&self, address: SocketAddr, path: &str, body: &Value) -> io::Result<Value> {
        if let Some(user) = self.user
            && self.token.lock().unwrap().is_empty()
        {
            let login = json!({ "name": user, "password": PASSWORD }).to_string();
            let response = self.send(address, "/v3/auth/authenticate", &login, LOGIN_TIMEOUT)?;
            let response: Value = serde_json::from_str(&response)?;
            *self.token.lock().unwrap() = response["token"].as_str().unwrap().to_owned();
        }
        let response = self.send(address, path, &body.to_string(), TIMEOUT);
        if response.as_ref().is_err_and(|error| error.to_string().contains("invalid auth token")) {
            self.token.lock().unwrap().clear();
        }
        Ok(serde_json::from_str(&response?)?)
    }

    pub fn get(&self, address: SocketAddr, path: &str) -> io::Result<String> {
        self.send(address, path, "", TIMEOUT)
    }

    pub fn put(&self, address: SocketAddr, key: &str) -> io::Result<()> {
        self.call(address, "/v3/kv/put", &json!({ "key": base64(key) })).map(drop)
    }

    /// Uses the token of an earlier call, because a login would outlast the timeout.
    pub fn put_within(&self, address: SocketAddr, key: &str, timeout: Duration) -> io::Result<()> {
        let body = json!({ "key": base64(key) });
        self.send(address, "/v3/kv/put", &body.to_string(), timeout).map(drop)
    }

    /// Returns the keys that begin with `prefix`.
    pub fn keys(
        &self,
        address: SocketAddr,
        prefix: &str,
        consistency: Consistency,
    ) -> io::Result<BTreeSet<String>> {
        let body = json!({
            "key": base64(prefix),
            "range_end": base64(&format!("{prefix}~")),
            "serializable": consistency == Consistency::Local,
        });
        let response = self.call(address, "/v3/kv/range", &body)?;
        let key = |pair: &Value| {
            let bytes = BASE64_STANDARD.decode(pair["key"].as_str().unwrap()).unwrap();
            String::from_utf8(bytes).unwrap()
        };
        Ok(response["kvs"].as_array().into_iter().flatten().map(key).collect())
    }
}

#[derive(Default)]
struct Writes {
    client: Client,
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
                let client = shared.lock().unwrap().client.clone();
                if client.put_within(*address, &key, TIMEOUT / 4).is_ok() {
                    shared.lock().unwrap().acknowledged.insert(key);
                }
            }
        });
        Writer { writes, stop, thread: Some(thread) }
    }

    pub fn write_to(&self, client: &Client, addresses: Vec<SocketAddr>) {
        let mut writes = self.writes.lock().unwrap();
        writes.client = client.clone();
        writes.addresses = addresses;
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
