//! Pages besides the API: version and health of the member.

use std::rc::Rc;

use bytes::Buf;
use bytes::Bytes;
use http::{HeaderMap, Response, StatusCode};
use http_body_util::Full;
use prost::Message;
use serde::Serialize;
use tonic::Status;
use tonic::body::Body;

use super::call::{framed, internal};
use super::descriptors::descriptors;
use super::{Gateway, HttpResponse, JSON, reply};
use crate::maintenance::ETCD_VERSION;
use crate::request_body::PREFIX_BYTES;
use crate::snapshot::CLUSTER_VERSION;
use kvraft_schema::pb::etcdserverpb as pb;

/// Function that creates the page `/metrics`, which the node provides.
pub type MetricsPage = Rc<dyn Fn() -> Response<Full<Bytes>>>;

pub fn version() -> HttpResponse {
    let data = format!(r#""etcdcluster":"{CLUSTER_VERSION}","storage":"{CLUSTER_VERSION}""#);
    let text = format!(r#"{{"etcdserver":"{ETCD_VERSION}",{data}}}"#);
    reply(StatusCode::OK, JSON, text)
}

#[derive(Serialize)]
struct Health<'a> {
    /// Text instead of a bool, as in etcd.
    health: &'a str,
    reason: &'a str,
}

impl Gateway {
    /// Reports whether the member is healthy: no alarm is active, it knows a leader, and a read
    /// succeeds.
    ///
    /// `exclude=NOSPACE` ignores alarms of that kind. With `serializable=true`, only the health of
    /// this member counts: it needs no leader, and the read uses its own state.
    pub async fn health(&self, query: &str) -> HttpResponse {
        let (status, health, reason) = match self.unhealthy_reason(query).await {
            None => (StatusCode::OK, "true", String::new()),
            Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, "false", reason),
        };
        match serde_json::to_string(&Health { health, reason: &reason }) {
            Ok(text) => reply(status, JSON, text),
            Err(error) => self.refused(&internal(error)),
        }
    }

    async fn unhealthy_reason(&self, query: &str) -> Option<String> {
        let member = match self.status().await {
            Ok(member) => member,
            Err(error) => return Some(error.message().to_owned()),
        };
        let serializable = parameters(query).any(|it| it == ("serializable", "true"));
        let excluded = |alarm: &str| parameters(query).any(|it| it == ("exclude", alarm));
        if let Some(alarm) = alarms(&member).find(|alarm| !excluded(alarm)) {
            return Some(format!("ALARM {alarm}"));
        }
        if member.leader == 0 && !serializable {
            return Some("RAFT NO LEADER".to_owned());
        }
        // A learner answers only serializable reads.
        let read = self.read(serializable || member.is_learner).await;
        read.err().map(|error| format!("RANGE ERROR:{}", error.message()))
    }

    pub async fn status(&self) -> Result<pb::StatusResponse, Status> {
        self.call_internal("/etcdserverpb.Maintenance/Status", &pb::StatusRequest {}).await
    }

    /// Makes a call for the gateway itself.
    pub async fn call_internal<A>(&self, path: &str, request: &impl Message) -> Result<A, Status>
    where
        A: Message + Default,
    {
        let method = descriptors().method(path);
        let method = method.ok_or_else(|| internal(format!("no {path} in the schema")))?;
        let body = Body::new(Full::new(framed(&request.encode_to_vec())?));
        let gateway = Gateway { is_internal: true, ..self.clone() };
        let permit = self.admission.admit(path, crate::call::TIMEOUT)?;
        let mut answer = gateway.call(method, &HeaderMap::new(), body, permit).await?;
        answer.advance(PREFIX_BYTES);
        A::decode(answer).map_err(internal)
    }
}

/// Returns the names and values in a URL's query.
pub fn parameters(query: &str) -> impl Iterator<Item = (&str, &str)> {
    query.split('&').map(|word| word.split_once('=').unwrap_or((word, "")))
}

/// Returns the kinds of the active alarms, taken from the member's errors.
fn alarms(member: &pb::StatusResponse) -> impl Iterator<Item = &str> {
    member.errors.iter().filter_map(|error| Some(error.split_once("alarm:")?.1.trim()))
}
