//! A user's clients. They try every area, whatever their rights, and record each decision.

use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{sleep, timeout};

use super::{AREAS, Ledger};
use crate::credentials::{ClientCredentials, connect};
use crate::node_endpoints::NodeEndpoints;
use kvraft_checker::access::{Decision, Observation, Right};
use kvraft_client::{self as client, Consistency, Operation, Query, RangeRequest};
use kvraft_etcd_client::pb::request_op::Request;
use kvraft_etcd_client::{
    self as etcd_client, Reason, WatchError, WatchOptions, WatchResponse, pb,
};
use kvraft_kv::auth::AuthError;
use kvraft_kv::{PutRequest, RequestOp, Transaction};
use kvraft_types::Random;

/// Time limit of a request. A third of it must suffice for a login, which hashes the password.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Pause between two requests.
const PAUSE: Duration = Duration::from_millis(20);
/// Number of requests after which a client switches nodes.
const REQUESTS_PER_NODE: u32 = 50;
/// Time after which a watch that was not ended moves to another node and area.
const WATCH_TIME: Duration = Duration::from_secs(5);

pub struct Tenant {
    pub user: u8,
    pub credentials: ClientCredentials,
    pub nodes: Vec<NodeEndpoints>,
    pub ledger: Rc<Ledger>,
    pub random: Random,
}

/// Revision of the state that allowed a request, or the text of its error.
type Reply = Result<u64, String>;

impl Tenant {
    fn etcd_client(&self, grpc: Option<SocketAddr>) -> Option<etcd_client::Client> {
        let options =
            etcd_client::Options::default().with_timeout(TIMEOUT).with_attempt_timeout(TIMEOUT / 3);
        self.credentials.etcd_client([grpc?.to_string()], options).ok()
    }

    /// Sends requests until it is aborted.
    pub async fn send_requests(mut self) {
        loop {
            let NodeEndpoints { node, client, grpc } = self.any_node();
            let native = connect(&client, &self.credentials, TIMEOUT, TIMEOUT).await;
            let clients = native.zip(self.etcd_client(grpc));
            for _ in 0..REQUESTS_PER_NODE {
                sleep(PAUSE).await;
                let Some((native, etcd)) = &clients else { break };
                if !self.send_one(node.0, native, etcd).await {
                    break;
                }
            }
        }
    }

    /// Sends a random request. Returns false if the node did not decide on it.
    async fn send_one(
        &mut self,
        node: u64,
        native: &client::Client,
        etcd: &etcd_client::Client,
    ) -> bool {
        let area = self.random.below(AREAS.into()) as u8;
        let read = self.right(area, false);
        let write = self.right(area, true);
        let key = self.ledger.area(area);
        let end = self.ledger.area(area + 1);
        let kind = self.random.below(8);
        let called = self.ledger.now();
        let (request, needs, reply) = match kind {
            0 => ("native get", vec![read], get(native, key, end, Consistency::Linearizable).await),
            1 => ("stale get", vec![read], get(native, key, end, Consistency::Stale).await),
            2 => ("native put", vec![write], put(native, key, false).await),
            3 => ("put with prev_kv", vec![write, read], put(native, key, true).await),
            4 => ("range", vec![read], range(etcd, key, end, 0).await),
            5 => ("nested transaction", vec![read], range(etcd, key, end, 2).await),
            6 => {
                let needs = vec![read, self.right(area + 1, false)];
                let end = self.ledger.area(area + 2);
                ("range of two areas", needs, range(etcd, key, end, 0).await)
            }
            _ => {
                let put = etcd.put(pb::PutRequest { key, ..Default::default() }).await;
                let reply = put.map(|it| revision(it.header) - 1).map_err(|error| error.text);
                ("put", vec![write], reply)
            }
        };
        let decision = match reply {
            Ok(revision) => Decision::Allowed { revision },
            // A stale read may come from a state before the grant.
            Err(text) if is(&text, AuthError::PermissionDenied) && kind == 1 => return true,
            Err(text) if is(&text, AuthError::PermissionDenied) => {
                Decision::Refused { during: called..self.ledger.now() }
            }
            Err(text) => {
                let errors = [AuthError::NoUser, AuthError::InvalidToken, AuthError::LoginFailed];
                if kind != 1 && errors.iter().any(|error| is(&text, *error)) {
                    let what =
                        format!("node {node} refused a user with the right password: {text}");
                    self.ledger.failed_login.borrow_mut().get_or_insert(what);
                }
                return false;
            }
        };
        self.ledger.observe(Observation { request, node, needs, decision });
        true
    }

    /// Watches one area after another until it is aborted.
    pub async fn watch(mut self) {
        loop {
            sleep(5 * PAUSE).await;
            let NodeEndpoints { node, grpc, .. } = self.any_node();
            let area = self.random.below(AREAS.into()) as u8;
            if let Some(client) = self.etcd_client(grpc) {
                let _ = timeout(WATCH_TIME, self.watch_area(&client, node.0, area)).await;
            }
        }
    }

    async fn watch_area(&self, client: &etcd_client::Client, node: u64, area: u8) {
        let key = self.ledger.area(area);
        let range_end = self.ledger.area(area + 1);
        let mut watcher =
            client.watch(WatchOptions::default().with_key(key).with_range_end(range_end));
        let mut was_created = false;
        loop {
            match watcher.next().await {
                Ok(WatchResponse::Events { revision, .. }) => self.ledger.observe(Observation {
                    request: "watch event",
                    node,
                    needs: vec![self.right(area, false)],
                    decision: Decision::Allowed { revision: revision.0 },
                }),
                Ok(_) => was_created = true,
                Err(WatchError::Canceled { .. }) if was_created => {
                    return self.ledger.ended_watches.update(|count| count + 1);
                }
                Err(_) => return,
            }
        }
    }

    fn any_node(&mut self) -> NodeEndpoints {
        self.nodes[self.random.below(self.nodes.len() as u64) as usize].clone()
    }

    fn right(&self, area: u8, is_write: bool) -> Right {
        Right { user: self.user, area, is_write }
    }
}

fn is(text: &str, error: AuthError) -> bool {
    Reason::of_text(text) == Some(Reason::Auth(error))
}

fn revision(header: Option<pb::ResponseHeader>) -> u64 {
    header.map_or(1, |header| header.revision as u64)
}

async fn get(client: &client::Client, start: Bytes, end: Bytes, consistency: Consistency) -> Reply {
    let query = Query::Range(RangeRequest { start, end, ..RangeRequest::default() });
    let answered = client.query(&query, consistency).await;
    answered.map(|(answer, _)| answer.revision.0).map_err(|error| error.brief())
}

async fn put(client: &client::Client, key: Bytes, prev_kv: bool) -> Reply {
    let success = vec![RequestOp::Put(PutRequest { key, prev_kv, ..PutRequest::default() })];
    let outcome = client
        .write(Operation::Transaction(Transaction { success, ..Transaction::default() }))
        .await;
    outcome.map(|it| it.revision.0 - 1).map_err(|error| error.brief())
}

/// Reads a range inside this many transactions.
async fn range(client: &etcd_client::Client, key: Bytes, range_end: Bytes, depth: u32) -> Reply {
    let wrap = |request| pb::TxnRequest {
        success: vec![pb::RequestOp { request: Some(request) }],
        ..Default::default()
    };
    let range = pb::RangeRequest { key, range_end, ..Default::default() };
    let header = match depth {
        0 => client.range(range).await.map(|it| it.header),
        _ => {
            let innermost = wrap(Request::RequestRange(range));
            let nested = (1..depth).fold(innermost, |inner, _| wrap(Request::RequestTxn(inner)));
            client.txn(nested).await.map(|it| it.header)
        }
    };
    header.map(revision).map_err(|error| error.text)
}
