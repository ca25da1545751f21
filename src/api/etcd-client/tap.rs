//! Shows a checker every message of a client, before the client interprets it.

use std::cell::RefCell;
use std::fmt::Debug;
use std::rc::Rc;

use prost::Message;
use tonic::Status;

use super::Client;
use super::error::{AttemptFailure, classify, describe};
use super::pool::{EndpointChannel, Pool};

/// Observer of a client's calls.
pub trait Tap: Debug {
    /// Returns the receiver for one attempt. `method` is a path such as `/etcdserverpb.KV/Range`.
    fn begin(&self, endpoint: &str, method: &'static str) -> Box<dyn CallTap>;
}

/// Receiver of the encoded messages of one attempt.
pub trait CallTap: Debug {
    /// Receives a request before it is sent.
    fn request(&mut self, message: &[u8]);

    fn response(&mut self, message: &[u8]);

    /// Tells that a stream has ended without an error.
    fn end(&mut self);

    fn failure(&mut self, text: String, may_take_effect: bool);
}

/// Returns a client with the same connections, whose calls, watches and single keep-alives pass
/// `tap`.
pub fn tapped(client: &Client, tap: Option<Rc<dyn Tap>>) -> Client {
    Client { tap, ..client.clone() }
}

/// Returns a client with new connections that buffer only `bytes` of each stream. A server then
/// notices at once that the client does not read.
pub fn with_window(client: &Client, bytes: u32) -> Client {
    let endpoints = client.pool.endpoints.iter().map(|it| Rc::new(it.with_window(bytes)));
    Client { pool: Rc::new(Pool::new(endpoints.collect())), ..client.clone() }
}

/// Attempt whose responses go to a tap, if there is one.
#[derive(Debug)]
pub(super) struct TappedCall(Option<RefCell<Box<dyn CallTap>>>);

impl TappedCall {
    pub fn new(client: &Client, target: &EndpointChannel, method: &'static str) -> TappedCall {
        TappedCall(client.tap.as_ref().map(|tap| RefCell::new(tap.begin(&target.name, method))))
    }

    /// Same as [`TappedCall::new`], followed by the first request.
    pub fn begin(
        client: &Client,
        target: &EndpointChannel,
        method: &'static str,
        request: &impl Message,
    ) -> TappedCall {
        let call = TappedCall::new(client, target, method);
        call.request(request);
        call
    }

    fn tell(&self, event: impl FnOnce(&mut dyn CallTap)) {
        if let Some(tap) = &self.0 {
            event(&mut **tap.borrow_mut());
        }
    }

    pub fn request(&self, message: &impl Message) {
        self.tell(|tap| tap.request(&message.encode_to_vec()));
    }

    pub fn response(&self, message: &impl Message) {
        self.tell(|tap| tap.response(&message.encode_to_vec()));
    }

    pub fn failure(&self, status: &Status) {
        self.tell(|tap| tap.failure(describe(status), may_take_effect(status)));
    }

    /// Passes on the result of reading a stream.
    pub fn streamed(&self, read: &Result<Option<impl Message>, Status>) {
        match read {
            Ok(Some(message)) => self.response(message),
            Ok(None) => self.tell(|tap| tap.end()),
            Err(status) => self.failure(status),
        }
    }
}

/// True if a call that has failed with `status` may still have an effect.
pub fn may_take_effect(status: &Status) -> bool {
    classify(status) == AttemptFailure::InDoubt
}
