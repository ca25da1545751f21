//! Shows a checker every message of a client, before the client interprets it.

use std::fmt::Debug;
use std::rc::Rc;

use prost::Message;
use tonic::Status;

use super::Client;
use super::error::{AttemptFailure, classify, describe};
use super::pool::{EndpointChannel, Pool};

/// Receiver of encoded messages. `method` is a path such as `/etcdserverpb.KV/Range`.
pub trait Tap: Debug {
    /// Receives a request before each attempt to send it. Returns a number for its responses, or
    /// `None` to ignore them.
    fn request(&self, endpoint: &str, method: &str, message: &[u8]) -> Option<u64>;

    fn response(&self, id: u64, method: &str, message: &[u8]);

    fn failure(&self, id: u64, text: String, may_take_effect: bool);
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
pub(super) struct TappedCall {
    method: &'static str,
    receiver: Option<(Rc<dyn Tap>, u64)>,
}

impl TappedCall {
    pub fn begin(
        client: &Client,
        target: &EndpointChannel,
        method: &'static str,
        request: &impl Message,
    ) -> TappedCall {
        let receiver = client.tap.clone().and_then(|tap| {
            let id = tap.request(&target.name, method, &request.encode_to_vec())?;
            Some((tap, id))
        });
        TappedCall { method, receiver }
    }

    pub fn response(&self, message: &impl Message) {
        if let Some((tap, id)) = &self.receiver {
            tap.response(*id, self.method, &message.encode_to_vec());
        }
    }

    pub fn failure(&self, status: &Status) {
        if let Some((tap, id)) = &self.receiver {
            tap.failure(*id, describe(status), classify(status) == AttemptFailure::InDoubt);
        }
    }

    /// Passes on the result of reading a stream.
    pub fn streamed(&self, read: &Result<Option<impl Message>, Status>) {
        match read {
            Ok(message) => message.iter().for_each(|it| self.response(it)),
            Err(status) => self.failure(status),
        }
    }
}
