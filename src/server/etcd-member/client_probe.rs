//! A client of the member, for the [measurement of its health](kvraft_control::service_monitor).

use std::rc::Rc;
use std::time::Duration;

use serde_json::Value;

use crate::http::fetch;
use crate::status::{Member, SCRAPE_INTERVAL};
use kvraft_control::Role;
use kvraft_control::service_monitor::{Activity, PROBE_KEY, ProbeError, Service};
use kvraft_etcd_client::{Client, Kind, Options, Reason, pb};
use kvraft_health::Access;

/// Page that makes a linearizable read, needs no login, and counts in no metric of clients.
const HEALTH_PAGE: &str = "/health?exclude=NOSPACE&exclude=CORRUPT";

/// Measures the health of `member`. Runs forever.
pub async fn run(member: Rc<Member>) {
    member.service.run(&*member).await;
}

impl Member {
    async fn read(&self, timeout: Duration) -> Result<(), ProbeError> {
        let page = fetch(self.client, HEALTH_PAGE, None, timeout).await;
        let page = page.map_err(|error| ProbeError::Failed(error.to_string()))?;
        let page: Value = serde_json::from_slice(&page).unwrap_or_default();
        let reason = page["reason"].as_str().unwrap_or("etcd reports that it is unhealthy");
        match page["health"] == "true" {
            true => Ok(()),
            false => Err(ProbeError::Failed(reason.to_owned())),
        }
    }

    async fn write(&self, timeout: Duration) -> Result<(), ProbeError> {
        let options = Options::default().with_timeout(timeout).with_attempt_timeout(timeout);
        let client = Client::new([self.client.to_string()], options).map_err(ProbeError::Failed)?;
        let put = pb::PutRequest { key: PROBE_KEY.into(), ..Default::default() };
        let put = pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) };
        match client.txn(pb::TxnRequest { failure: vec![put], ..Default::default() }).await {
            Err(error) if Reason::TooManyRequests.caused(&error) => {
                Err(ProbeError::Busy(error.text))
            }
            Err(error) if error.kind != Kind::Refused => Err(ProbeError::Failed(error.text)),
            _ => Ok(()),
        }
    }
}

impl Service for Member {
    const SAMPLE_INTERVAL: Duration = SCRAPE_INTERVAL;

    async fn activity(&self) -> Activity {
        let seen = self.latest_observation().await;
        let condition = self.report(&seen).condition.unwrap_or_default();
        let is_full = condition.database.is_some_and(|size| size.is_full());
        Activity {
            refuses_writes: is_full || !condition.alarms.is_empty(),
            ..seen.metrics.activity
        }
    }

    async fn probe(&self, access: Access, timeout: Duration) -> Result<(), ProbeError> {
        // A learner serves neither.
        if self.status(&*self.latest_observation().await).role == Role::Learner {
            return Ok(());
        }
        match access {
            Access::Read => self.read(timeout).await,
            Access::Write => self.write(timeout).await,
        }
    }
}
