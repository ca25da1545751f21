//! Light traffic through every node, so that a page can show whose clients succeed.
//!
//! The traffic lasts as long as the response to its request, so it ends with the page, however the
//! page ends. The response is a stream of server-sent events:
//!
//! ```text
//!   event: clients   the state of each node's client, whenever one changes
//!   event: denied    the user may not write the keys; the stream then ends
//! ```
//!
//! Each node has one [client], which writes and reads one key. The [removal] of those keys follows
//! the traffic.

mod client;
mod removal;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use hyper::{Response, StatusCode};
use serde::Deserialize;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use super::Backend;
use super::data::UserLogin;
use super::response::error_response;
use super::stream::{self, KEEP_ALIVE_INTERVAL, frame};
use client::{ClientState, Progress};
use kvraft_host::observe::RouteBody;
use kvraft_net::login::Login;
use kvraft_types::NodeId;

/// Prefix of the traffic's keys.
const PREFIX: &str = "kvraft-console/traffic/";

/// Maximum number of pages with traffic.
const MAX_PAGES: usize = 4;

/// Interval at which the clients' states are compared with those that the page has.
const REPORT_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TrafficRequest {
    login: Option<UserLogin>,
}

/// The traffic of one page.
struct PageTraffic {
    supervisor: Rc<dyn Backend>,
    login: Option<Login>,
    clients: RefCell<BTreeMap<NodeId, Progress>>,
    has_written: Cell<bool>,
}

/// Begins the traffic of a page.
pub(crate) async fn begin(
    supervisor: Rc<dyn Backend>,
    request: TrafficRequest,
) -> Response<RouteBody> {
    let login = match request.login {
        Some(user) => Some(user.into_login().await),
        None => None,
    };
    let activity = &supervisor.traffic().activity;
    if activity.borrow().pages >= MAX_PAGES {
        let why = format!("{MAX_PAGES} pages have traffic already: switch it off in one of them");
        return error_response(StatusCode::CONFLICT, &why);
    }
    activity.send_modify(|it| it.pages += 1);
    let (frames, response) = stream::response();
    let page =
        PageTraffic { supervisor, login, clients: RefCell::default(), has_written: false.into() };
    tokio::task::spawn_local(Rc::new(page).run(frames));
    response
}

impl PageTraffic {
    async fn run(self: Rc<Self>, frames: mpsc::Sender<Bytes>) {
        let traffic = self.supervisor.traffic();
        let mut activity = traffic.activity.subscribe();
        tokio::select! {
            biased;
            _ = activity.wait_for(|it| it.is_closed) => {}
            () = frames.closed() => {}
            () = self.run_clients(&frames) => {}
        }
        let may_have_keys = self.has_written.get() || !traffic.unanswered.borrow().is_empty();
        if may_have_keys {
            // One removal covers the keys of all pages.
            let task = tokio::task::spawn_local(removal::remove_keys(self.clone()));
            traffic.removal.replace(Some(task.abort_handle())).inspect(AbortHandle::abort);
        }
        traffic.activity.send_modify(|it| {
            it.pages -= 1;
            it.has_leftovers |= may_have_keys;
        });
    }

    /// Runs a client for each member, until the user is denied or the page stops reading.
    async fn run_clients(&self, frames: &mpsc::Sender<Bytes>) {
        let mut clients = FuturesUnordered::new();
        let mut reports = tokio::time::interval(REPORT_INTERVAL);
        let mut sent = BTreeMap::new();
        let mut sent_at = Instant::now();
        loop {
            tokio::select! {
                Some(ended) = clients.next() => if let Err(denial) = ended {
                    let _ = frames.try_send(frame("denied", &denial));
                    return;
                },
                _ = reports.tick() => {}
            }
            clients.extend(self.follow_members().into_iter().map(|node| client::run(self, node)));
            let states = self.states();
            if states != sent || sent_at.elapsed() >= KEEP_ALIVE_INTERVAL {
                // A slow page misses states, and must not hold the clients up.
                if frames.try_send(frame("clients", &states)).is_ok() {
                    sent = states;
                    sent_at = Instant::now();
                }
            }
        }
    }

    fn members(&self) -> BTreeSet<NodeId> {
        self.supervisor.status().nodes.iter().map(|node| node.node).collect()
    }

    /// Ends the clients of removed members, and returns the members that have no client yet.
    fn follow_members(&self) -> Vec<NodeId> {
        let members = self.members();
        let mut clients = self.clients.borrow_mut();
        clients.retain(|node, _| members.contains(node));
        let new = Vec::from_iter(members.into_iter().filter(|node| !clients.contains_key(node)));
        clients.extend(new.iter().map(|node| (*node, Progress::default())));
        new
    }

    fn states(&self) -> BTreeMap<NodeId, ClientState> {
        let clients = self.clients.borrow();
        clients.iter().map(|(node, progress)| (*node, progress.state())).collect()
    }
}
