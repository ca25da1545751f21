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
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use hyper::{Response, StatusCode};
use serde::Serialize;
use tokio::sync::{mpsc, watch};

use super::deeds::Told;
use super::{dressed, json, say};
use crate::chaos::Fault;
use crate::control::{ClusterStatus, Event, unix_millis};
use crate::observe::GuestBody;
use crate::supervisor::chaos::Ended;
use crate::supervisor::daemon::Daemon;

/// Minimum interval between two states.
const PACE: Duration = Duration::from_millis(250);

/// Minimum interval in slow motion. From 20x on, it is shorter than the delay of a message, so that
/// the page shows each step.
const SLOW_PACE: Duration = Duration::from_millis(100);

/// Interval at which the state is sent without changes, so that the page knows that the connection
/// works.
const SILENCE: Duration = Duration::from_secs(2);

/// Maximum number of events in one frame.
const MAX_EVENTS: usize = 200;

/// Number of frames buffered between a page's task and its socket.
const ROOM: usize = 4;

#[derive(Serialize)]
struct State {
    /// Unix time in milliseconds.
    now: u64,
    cluster: ClusterStatus,
    /// Active faults.
    faults: Vec<Told<Fault>>,
    /// Recently ended faults.
    ended: Vec<Told<Ended>>,
}

/// Shared state updates for all pages. They are produced only while a page is connected.
pub struct States {
    daemon: Rc<Daemon>,
    latest: watch::Sender<Bytes>,
    /// True while a task produces updates.
    made: Cell<bool>,
}

impl States {
    pub fn new(daemon: Rc<Daemon>) -> Rc<States> {
        let latest = watch::Sender::new(Bytes::new());
        Rc::new(States { daemon, latest, made: Cell::new(false) })
    }

    /// Returns a receiver with a current state and all later ones.
    fn follow(self: &Rc<Self>) -> watch::Receiver<Bytes> {
        let states = self.latest.subscribe();
        // The state that was sent last may be seconds old.
        self.make();
        if !self.made.replace(true) {
            let news = self.daemon.news();
            tokio::task::spawn_local(self.clone().keep_making(news));
        }
        states
    }

    fn make(&self) {
        self.latest.send_replace(frame("state", &state(&self.daemon)));
    }

    async fn keep_making(self: Rc<Self>, mut news: watch::Receiver<u64>) {
        let real_time = self.daemon.config.timings.slow.is_real_time();
        let pace = if real_time { PACE } else { SLOW_PACE };
        loop {
            tokio::time::sleep(pace).await;
            // Send a state even without news: only sending reveals that a page is gone.
            let _ = tokio::time::timeout(SILENCE, news.changed()).await;
            if self.latest.receiver_count() == 0 {
                self.made.set(false);
                return;
            }
            news.borrow_and_update();
            self.make();
        }
    }
}

/// Begins to send updates.
pub fn begin(states: Rc<States>) -> Response<GuestBody> {
    let (frames, taken) = mpsc::channel(ROOM);
    tokio::task::spawn_local(send(states, frames));
    let frames = futures::stream::unfold(taken, |mut taken| async move {
        let bytes: Bytes = taken.recv().await?;
        Some((Ok(Frame::data(bytes)), taken))
    });
    dressed(StatusCode::OK, "text/event-stream", StreamBody::new(frames).boxed_unsync())
}

/// Returns events before the one in `query`: `before=SEQUENCE`.
pub fn history(daemon: &Daemon, query: Option<&str>) -> Response<GuestBody> {
    let before = query.and_then(|query| query.strip_prefix("before=")?.parse::<u64>().ok());
    match before {
        Some(before) => {
            json(StatusCode::OK, &daemon.inner.borrow().events.before(before, MAX_EVENTS))
        }
        None => say(StatusCode::BAD_REQUEST, "the query must be before=SEQUENCE"),
    }
}

/// Sends updates until the page disconnects. A slow page misses states, but no events.
async fn send(states: Rc<States>, frames: mpsc::Sender<Bytes>) {
    let mut followed = states.follow();
    let mut last = 0;
    loop {
        let state = followed.borrow_and_update().clone();
        let events: Vec<Event> = states.daemon.inner.borrow().events.after(last, MAX_EVENTS);
        last = events.last().map_or(last, |event| event.sequence);
        if !events.is_empty() && frames.send(frame("history", &events)).await.is_err() {
            return;
        }
        if frames.send(state).await.is_err() || followed.changed().await.is_err() {
            return;
        }
    }
}

fn state(daemon: &Daemon) -> State {
    let faults = daemon.faults().iter().map(Fault::shown).map(Told::from).collect();
    let ended = daemon.inner.borrow().ended.iter().cloned().map(Told::from).collect();
    State { now: unix_millis(), cluster: daemon.status(), faults, ended }
}

fn frame(name: &str, data: &impl Serialize) -> Bytes {
    // Serialising our own types cannot fail, because they have no maps with unusual keys. The JSON
    // has no line breaks.
    let data = serde_json::to_string(data).unwrap_or_default();
    format!("event: {name}\ndata: {data}\n\n").into()
}
