//! `/livez` and `/readyz`: report whether to restart this member, and whether to send it clients.
//!
//! Each check also has a page of its own, such as `/readyz/linearizable_read`. The set of checks
//! and the contents of the pages are the same as in etcd.

use http::StatusCode;
use http::header::{HeaderValue, X_CONTENT_TYPE_OPTIONS};
use tonic::Status;

use super::http_endpoints::parameters;
use super::{Gateway, HttpResponse, TEXT, reply};
use HealthCheck::{DataCorruption, LinearizableRead, NonLearner, SerializableRead};
use kvraft_schema::pb::etcdserverpb as pb;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum HealthCheck {
    /// No alarm reports that the members' states differ.
    DataCorruption,
    /// The local state can be read.
    SerializableRead,
    /// A majority answers.
    LinearizableRead,
    /// The member has a vote.
    NonLearner,
}

const LIVE: &[HealthCheck] = &[SerializableRead];
const READY: &[HealthCheck] = &[DataCorruption, SerializableRead, LinearizableRead, NonLearner];

impl HealthCheck {
    /// Returns the checks of a page, or `None` if the path is not one of these pages.
    pub fn for_path(path: &str) -> Option<&'static [HealthCheck]> {
        let (checks, one) = match path.strip_prefix("/livez") {
            Some(one) => (LIVE, one),
            None => (READY, path.strip_prefix("/readyz")?),
        };
        match one.strip_prefix('/') {
            Some(name) => checks.chunks(1).find(|check| check[0].name() == name),
            None => one.is_empty().then_some(checks),
        }
    }

    fn name(self) -> &'static str {
        match self {
            DataCorruption => "data_corruption",
            SerializableRead => "serializable_read",
            LinearizableRead => "linearizable_read",
            NonLearner => "non_learner",
        }
    }
}

impl Gateway {
    /// Runs the checks and returns their page. It always lists checks that fail, and lists the
    /// others if the query has `verbose`. The query can `exclude` checks.
    pub async fn check(&self, checks: &[HealthCheck], query: &str) -> HttpResponse {
        let mut lines = String::new();
        let mut status = StatusCode::OK;
        for check in checks {
            let name = check.name();
            if parameters(query).any(|it| it == ("exclude", name)) {
                continue;
            }
            match self.passes(*check).await {
                Ok(()) => lines += &format!("[+]{name} ok\n"),
                Err(why) => {
                    lines += &format!("[-]{name} failed: {}\n", why.message());
                    status = StatusCode::SERVICE_UNAVAILABLE;
                }
            }
        }
        let text = match status {
            StatusCode::OK if parameters(query).any(|(name, _)| name == "verbose") => {
                lines + "ok\n"
            }
            StatusCode::OK => "ok\n".to_owned(),
            _ => lines + "\n",
        };
        let mut answer = reply(status, TEXT, text);
        answer.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        answer
    }

    async fn passes(&self, check: HealthCheck) -> Result<(), Status> {
        let failed =
            |is_failed, why| if is_failed { Err(Status::unavailable(why)) } else { Ok(()) };
        match check {
            DataCorruption => {
                let errors = self.status().await?.errors;
                let is_on = errors.iter().any(|error| error.contains("alarm:CORRUPT"));
                failed(is_on, "alarm activated: CORRUPT")
            }
            SerializableRead => self.read(true).await,
            LinearizableRead => self.read(false).await,
            NonLearner => failed(self.status().await?.is_learner, "not supported for learner"),
        }
    }

    /// Reads a single key, which does not have to exist.
    pub async fn read(&self, serializable: bool) -> Result<(), Status> {
        let (key, keys_only) = (b"\0"[..].into(), true);
        let request = pb::RangeRequest { key, keys_only, serializable, ..Default::default() };
        self.call_internal("/etcdserverpb.KV/Range", &request).await.map(|_: pb::RangeResponse| ())
    }
}
