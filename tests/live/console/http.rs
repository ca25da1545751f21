//! Requests to the console's routes, with or without the headers that its own page sends.

use std::io::BufRead;
use std::time::Instant;

use serde_json::Value;

use crate::support::TestCluster;
use crate::support::http::{HttpClient, HttpStream};
use crate::support::wait::TIMEOUT;

pub struct Console {
    pub address: String,
    pub token: String,
}

/// Returns the address of a cluster's console, with the token.
pub fn url(cluster: &TestCluster) -> String {
    cluster.json("console")["url"].as_str().unwrap().to_owned()
}

impl Console {
    pub fn of(cluster: &TestCluster) -> Console {
        Console::at(&url(cluster))
    }

    pub fn at(url: &str) -> Console {
        let (rest, token) = url.split_once("/console#token=").unwrap();
        let address = rest.strip_prefix("http://").unwrap().to_owned();
        Console { address, token: token.to_owned() }
    }

    /// Sends a request with exactly these headers. Returns the status and the body.
    pub fn request(&self, line: &str, headers: &[(&str, &str)], body: &str) -> (u16, String) {
        let (method, path) = line.split_once(' ').unwrap();
        let headers = headers.iter().map(|(name, value)| (name.to_lowercase(), value.to_string()));
        let client = HttpClient { headers: headers.collect(), ..HttpClient::at(&self.address) };
        let response = client.send(method, path, body).unwrap();
        (response.status, response.body)
    }

    fn client(&self) -> HttpClient {
        HttpClient::at(&self.address)
            .with_header("Authorization", &format!("Bearer {}", self.token))
    }

    /// Posts with the headers that the page sends.
    pub fn post(&self, path: &str, body: &Value) -> (u16, Value) {
        let client = self.client().with_header("Origin", &format!("http://{}", self.address));
        let client = client.with_header("Sec-Fetch-Site", "same-origin");
        let response = client.post(&format!("/console{path}"), &body.to_string());
        (response.status, response.json())
    }

    pub fn get(&self, path: &str) -> (u16, Value) {
        let response = self.client().get(&format!("/console{path}"));
        (response.status, response.json())
    }

    pub fn stream(&self) -> Stream {
        self.follow("GET", "/console/stream", "")
    }

    /// Starts traffic, which ends with the stream. The stream's state is that of the clients.
    pub fn traffic(&self, login: &Value) -> Stream {
        self.follow("POST", "/console/traffic", &serde_json::json!({ "login": login }).to_string())
    }

    fn follow(&self, method: &str, path: &str, body: &str) -> Stream {
        let lines = self.client().open(method, path, body).unwrap().body;
        Stream { lines, state: Value::Null, history: Vec::new() }
    }
}

/// Event stream, with the last state and all history received so far.
pub struct Stream {
    lines: HttpStream,
    pub state: Value,
    pub history: Vec<Value>,
}

impl Stream {
    /// Reads events until `wanted` accepts the stream.
    pub fn until(&mut self, what: &str, wanted: impl Fn(&Stream) -> bool) {
        let end = Instant::now() + TIMEOUT;
        let mut event = String::new();
        while !wanted(self) {
            assert!(Instant::now() < end, "{what}; the last state: {}", self.state);
            let mut line = String::new();
            assert!(self.lines.read_line(&mut line).unwrap() > 0, "the stream ended: {what}");
            if let Some(name) = line.strip_prefix("event: ") {
                event = name.trim().to_owned();
            } else if let Some(data) = line.strip_prefix("data: ") {
                let data: Value = serde_json::from_str(data).unwrap();
                match event.as_str() {
                    "state" | "clients" | "denied" => self.state = data,
                    "history" => self.history.extend(data.as_array().unwrap().iter().cloned()),
                    other => panic!("an event of the kind {other}"),
                }
            }
        }
    }

    pub fn node(&self, id: u64) -> &Value {
        let nodes = self.state["cluster"]["nodes"].as_array();
        let node = nodes.into_iter().flatten().find(|node| node["node"] == id);
        node.unwrap_or(&Value::Null)
    }
}
