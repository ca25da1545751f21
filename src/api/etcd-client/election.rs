//! Elections: campaigning, proclaiming a value, resigning, and observing the leader.

use bytes::Bytes;
use tonic::{Status, Streaming};

use super::call::Method;
use super::watch::ReconnectState;
use super::{Client, Error, KeyValue, error, revision};
use kvraft_schema::pb::v3electionpb as election;
use kvraft_types::{LeaseId, Revision};

const CAMPAIGN: Method = Method::wait("/v3electionpb.Election/Campaign");
const PROCLAIM: Method = Method::write("/v3electionpb.Election/Proclaim");
const LEADER: Method = Method::read("/v3electionpb.Election/Leader").with_leader(true);
const OBSERVE: Method = Method::wait("/v3electionpb.Election/Observe");
const RESIGN: Method = Method::write("/v3electionpb.Election/Resign");

/// Proof of leadership. It is valid as long as `key` has this create revision.
#[derive(Clone, Debug, PartialEq)]
pub struct Leadership(election::LeaderKey);

impl Leadership {
    /// Returns the key that represents the leader.
    pub fn key(&self) -> &Bytes {
        &self.0.key
    }

    /// Returns the key's create revision. It grows from leader to leader, so it can serve as a
    /// fencing token.
    pub fn revision(&self) -> Revision {
        revision(self.0.rev)
    }
}

impl Client {
    /// Waits, without a time limit, until the holder of `lease` leads the election `name`, and
    /// proclaims `value`. Drop the future to give up.
    ///
    /// The advice for [`Client::lock`] applies here too: after an error with an unknown outcome,
    /// use another lease.
    pub async fn campaign(
        &self,
        name: Bytes,
        lease: LeaseId,
        value: Bytes,
    ) -> Result<Leadership, Error> {
        let request = election::CampaignRequest { name, lease: lease.0 as i64, value };
        let answer: election::CampaignResponse = self.call(CAMPAIGN, request).await?;
        Ok(Leadership(answer.leader.unwrap_or_default()))
    }

    /// Proclaims another value.
    pub async fn proclaim(&self, leadership: &Leadership, value: Bytes) -> Result<(), Error> {
        let request = election::ProclaimRequest { leader: Some(leadership.0.clone()), value };
        self.call::<_, election::ProclaimResponse>(PROCLAIM, request).await.map(drop)
    }

    /// Returns the leader's key with its value. If there is no leader, fails with `election: no
    /// leader`.
    pub async fn leader(&self, name: Bytes) -> Result<KeyValue, Error> {
        let request = election::LeaderRequest { name };
        let answer: election::LeaderResponse = self.call(LEADER, request).await?;
        Ok(answer.kv.unwrap_or_default())
    }

    /// Gives up the leadership, so that the next candidate leads.
    pub async fn resign(&self, leadership: &Leadership) -> Result<(), Error> {
        let request = election::ResignRequest { leader: Some(leadership.0.clone()) };
        self.call::<_, election::ResignResponse>(RESIGN, request).await.map(drop)
    }

    /// Observes the leaders of an election. Sends nothing before the first [`Observer::next`].
    pub fn observe(&self, name: Bytes) -> Observer {
        let reconnect = ReconnectState::new(self.options.timeout);
        Observer { client: self.clone(), name, stream: None, last: Revision(0), reconnect }
    }
}

/// Output of an observer.
#[derive(Clone, Debug, PartialEq)]
pub enum ElectionEvent {
    /// Current leader, with the value that it proclaims.
    Leader(KeyValue),
    /// The connection broke, and the observer looks for another endpoint. It does not report
    /// leaders that come and go in the meantime.
    Interrupted {
        /// Endpoint that was lost, as `host:port`.
        endpoint: String,
        /// Reason for people.
        why: String,
    },
}

/// Observer of an election, which survives broken connections.
#[derive(Debug)]
pub struct Observer {
    client: Client,
    name: Bytes,
    stream: Option<(String, Streaming<election::LeaderResponse>)>,
    /// Revision at which the last reported value was put.
    last: Revision,
    reconnect: ReconnectState,
}

impl Observer {
    /// Returns the next output. The future can be dropped at any time, and the method called again.
    /// Fails under the same conditions as [`Watcher::next`](super::Watcher::next).
    pub async fn next(&mut self) -> Result<ElectionEvent, Error> {
        loop {
            let Some((endpoint, answers)) = &mut self.stream else {
                self.open().await?;
                continue;
            };
            let endpoint = endpoint.clone();
            let broken = match answers.message().await {
                Ok(Some(answer)) => {
                    let kv = answer.kv.unwrap_or_default();
                    // After an interruption, the server first sends the last reported value again.
                    if std::mem::replace(&mut self.last, revision(kv.mod_revision)) != self.last {
                        return Ok(ElectionEvent::Leader(kv));
                    }
                    continue;
                }
                Ok(None) => Status::unavailable("the server ended the stream"),
                Err(status) => status,
            };
            self.stream = None;
            self.reconnect.failed(&self.client.pool, &endpoint, &broken)?;
            return Ok(ElectionEvent::Interrupted { endpoint, why: error::describe(&broken) });
        }
    }

    async fn open(&mut self) -> Result<(), Error> {
        self.reconnect.wait().await;
        let target = self.client.responsive_endpoint().await;
        let request = election::LeaderRequest { name: self.name.clone() };
        let one = futures::stream::iter([request]);
        match self.client.stream(&target, OBSERVE, one).await {
            Ok(answers) => {
                self.reconnect.mark_established();
                self.stream = Some((target.name.clone(), answers));
            }
            Err(status) => {
                self.reconnect.failed(&self.client.pool, &target.name, &status)?;
            }
        }
        Ok(())
    }
}
