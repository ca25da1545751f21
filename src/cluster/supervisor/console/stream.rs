//! Updates for the page, sent as server-sent events.
//!
//! ```text
//!   event: history   the latest events, then each new one
//!   event: state     status and faults, at most four times per second (ten times in slow motion)
//! ```
//!
//! Each state is serialised once for all pages. Every page has a task, and a buffer of a few frames
//! between the task and the socket. A page that does not read gets no further frames until there is
//! room, and the server closes a connection that makes no progress.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use hyper::{Response, StatusCode};
use serde::Serialize;
use tokio::sync::{mpsc, watch};

use super::Backend;
use super::actions::WithText;
use super::response::{error_response, json, with_headers};
use crate::diagnosis::{Diagnosis, Headline};
use kvraft_chaos::catalog::Layer;
use kvraft_chaos::client::ClientFault;
use kvraft_chaos::{Fault, FaultSpec};
use kvraft_control::{ClusterStatus, EndedFault, Event};
use kvraft_core_api::Algorithm;
use kvraft_host::observe::RouteBody;
use kvraft_text::unix_millis;
use kvraft_types::NodeId;

/// Minimum interval between two states.
const UPDATE_INTERVAL: Duration = Duration::from_millis(250);

/// Minimum interval in slow motion. From 20x on, it is shorter than the delay of a message, so that
/// the page shows each step.
const SLOW_MOTION_INTERVAL: Duration = Duration::from_millis(100);

/// Interval at which the state is sent without changes, so that the page knows that the connection
/// works.
pub(super) const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);

/// Maximum number of events in one frame.
const MAX_EVENTS: usize = 200;

/// Number of frames buffered between a page's task and its socket.
const BUFFERED_FRAMES: usize = 4;

#[derive(Serialize)]
struct StateUpdate {
    /// Unix time in milliseconds.
    now: u64,
    cluster: ClusterStatus,
    headline: Headline,
    /// Kinds of the nodes' problems, in the order of the headline.
    troubles: Vec<&'static str>,
    /// Problems that the picture of the nodes does not show.
    problems: Vec<String>,
    consensus: Algorithm,
    /// Name and version of the store that the nodes run, unless it is kvraft.
    foreign_engine: Option<String>,
    /// Nodes that have provably lied.
    convicted: Vec<NodeId>,
    /// Size of a quorum, by number of voters.
    quorums: Vec<usize>,
    /// Active faults.
    faults: Vec<LabelledFault>,
    client_faults: Vec<WithText<ClientFault>>,
    /// Recently ended faults.
    ended: Vec<WithText<EndedFault>>,
}

#[derive(Serialize)]
struct LabelledFault {
    #[serde(flatten)]
    fault: WithText<Fault>,
    /// Words for the cards of the affected nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    label: Option<&'static str>,
}

impl From<Fault> for LabelledFault {
    fn from(fault: Fault) -> LabelledFault {
        let label = match &fault.spec {
            FaultSpec::Node { fault, .. }
                if let Layer::Node { label } = fault.description().layer =>
            {
                Some(label)
            }
            _ => None,
        };
        LabelledFault { fault: fault.into(), label }
    }
}

/// Shared state updates for all pages. They are produced only while a page is connected.
pub struct StatePublisher {
    supervisor: Rc<dyn Backend>,
    latest: watch::Sender<Bytes>,
    /// True while a task produces updates.
    is_publishing: Cell<bool>,
}

impl StatePublisher {
    pub fn new(supervisor: Rc<dyn Backend>) -> Rc<StatePublisher> {
        let latest = watch::Sender::new(Bytes::new());
        Rc::new(StatePublisher { supervisor, latest, is_publishing: Cell::new(false) })
    }

    /// Returns a receiver with a current state and all later ones.
    fn subscribe(self: &Rc<Self>) -> watch::Receiver<Bytes> {
        let states = self.latest.subscribe();
        // The state that was sent last may be seconds old.
        self.publish();
        if !self.is_publishing.replace(true) {
            let updates = self.supervisor.updates();
            tokio::task::spawn_local(self.clone().publish_loop(updates));
        }
        states
    }

    fn publish(&self) {
        self.latest.send_replace(frame("state", &state(&*self.supervisor)));
    }

    async fn publish_loop(self: Rc<Self>, mut updates: watch::Receiver<()>) {
        let real_time = self.supervisor.config().timings.slow.is_real_time();
        let interval = if real_time { UPDATE_INTERVAL } else { SLOW_MOTION_INTERVAL };
        loop {
            tokio::time::sleep(interval).await;
            // Send a state even without news: only sending reveals that a page is gone.
            let _ = tokio::time::timeout(KEEP_ALIVE_INTERVAL, updates.changed()).await;
            if self.latest.receiver_count() == 0 {
                self.is_publishing.set(false);
                return;
            }
            updates.borrow_and_update();
            self.publish();
        }
    }
}

/// Begins to send updates.
pub fn begin(states: Rc<StatePublisher>) -> Response<RouteBody> {
    let (frames, response) = response();
    tokio::task::spawn_local(send(states, frames));
    response
}

/// Returns a response whose body has the frames that are sent to it.
pub(super) fn response() -> (mpsc::Sender<Bytes>, Response<RouteBody>) {
    let (sender, receiver) = mpsc::channel(BUFFERED_FRAMES);
    let frames = futures::stream::unfold(receiver, |mut receiver| async move {
        let bytes: Bytes = receiver.recv().await?;
        Some((Ok(Frame::data(bytes)), receiver))
    });
    let body = StreamBody::new(frames).boxed_unsync();
    (sender, with_headers(StatusCode::OK, "text/event-stream", body))
}

/// Returns events before the one in `query`: `before=SEQUENCE`.
pub fn history(supervisor: &dyn Backend, query: Option<&str>) -> Response<RouteBody> {
    let before = query.and_then(|query| query.strip_prefix("before=")?.parse::<u64>().ok());
    match before {
        Some(before) => json(StatusCode::OK, &supervisor.events_before(before, MAX_EVENTS)),
        None => error_response(StatusCode::BAD_REQUEST, "the query must be before=SEQUENCE"),
    }
}

/// Sends updates until the page disconnects. A slow page misses states, but no events.
async fn send(states: Rc<StatePublisher>, frames: mpsc::Sender<Bytes>) {
    let mut followed = states.subscribe();
    let mut last = 0;
    loop {
        let state = followed.borrow_and_update().clone();
        let events: Vec<Event> = states.supervisor.events_after(last, MAX_EVENTS);
        last = events.last().map_or(last, |event| event.sequence);
        if !events.is_empty() && frames.send(frame("history", &events)).await.is_err() {
            return;
        }
        if frames.send(state).await.is_err() || followed.changed().await.is_err() {
            return;
        }
    }
}

fn state(supervisor: &dyn Backend) -> StateUpdate {
    let (faults, ended) = supervisor.faults();
    let cluster = supervisor.status();
    let model = supervisor.config().fault_model();
    let now = unix_millis();
    let Diagnosis { headline, details: problems, .. } = Diagnosis::of(&cluster);
    let faults = faults.into_iter().map(LabelledFault::from).collect();
    let ended = ended.into_iter().map(WithText::from).collect();
    let troubles = BTreeSet::from_iter(headline.troubles().values().flatten().copied());
    // A client of the etcd API can add voters that the supervisor does not run.
    let voters = cluster.nodes.iter().filter_map(|node| Some(node.report.as_ref()?.voters.len()));
    let most = voters.fold(cluster.nodes.len(), usize::max);
    let (consensus, convicted) = (supervisor.config().consensus, cluster.convicted());
    let quorums = (0..=most).map(|voters| model.quorum(voters)).collect();
    let client_faults = supervisor.client_faults().into_iter().map(WithText::from).collect();
    let foreign_engine = supervisor.foreign_engine(&cluster);
    StateUpdate {
        now,
        cluster,
        headline,
        troubles: troubles.into_iter().map(Into::into).collect(),
        problems,
        consensus,
        foreign_engine,
        convicted,
        quorums,
        faults,
        client_faults,
        ended,
    }
}

pub(super) fn frame(name: &str, data: &impl Serialize) -> Bytes {
    // Serialising our own types cannot fail, because they have no maps with unusual keys. The JSON
    // has no line breaks.
    let data = serde_json::to_string(data).unwrap_or_default();
    format!("event: {name}\ndata: {data}\n\n").into()
}
