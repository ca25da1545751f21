//! Client for the HTTP API of a cluster's Prometheus.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::Value;

use crate::support::kvctl_home::Home;

/// Running Prometheus server.
pub struct Prometheus {
    pub address: String,
}

impl Prometheus {
    pub fn of_cluster(home: &Home) -> Prometheus {
        let status = home.json(&["ops", "status"]);
        let all = status["side_cars"].as_array().unwrap();
        let it = all.iter().find(|it| it["name"] == "prometheus").unwrap();
        Prometheus { address: it["address"].as_str().unwrap().to_owned() }
    }

    /// Sends a GET request, and returns the field `data` of the response.
    pub fn get(&self, path: &str) -> Value {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        let (_, body) = answer.split_once("\r\n\r\n").unwrap();
        let body: Value = serde_json::from_str(body).unwrap_or_else(|_| panic!("{path}: {answer}"));
        assert_eq!(body["status"], "success", "{path}: {body}");
        body["data"].clone()
    }

    /// Runs an instant query, and returns its `result`.
    pub fn query(&self, expression: &str) -> Value {
        let escaped: String = expression.bytes().map(|byte| format!("%{byte:02X}")).collect();
        self.get(&format!("/api/v1/query?query={escaped}"))["result"].clone()
    }

    /// Returns the targets that are up: node ids, and `supervisor`.
    pub fn healthy(&self) -> BTreeSet<String> {
        let targets = self.get("/api/v1/targets?state=active");
        let active = targets["activeTargets"].as_array().unwrap().iter();
        let up = active.filter(|target| target["health"] == "up");
        up.map(|it| it["labels"]["node"].as_str().unwrap_or("supervisor").to_owned()).collect()
    }

    /// Returns the names of the firing alerts.
    pub fn firing(&self) -> BTreeSet<String> {
        let alerts = self.get("/api/v1/alerts");
        let firing = alerts["alerts"].as_array().unwrap().iter();
        let firing = firing.filter(|alert| alert["state"] == "firing");
        firing.map(|alert| alert["labels"]["alertname"].as_str().unwrap().to_owned()).collect()
    }
}
