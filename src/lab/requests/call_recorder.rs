//! Records the encoded messages of one call.

use prost::Message;

use crate::messages::{Sink, requests, responses};
use crate::watch_recorder::WatchRecorder;
use kvraft_checker::history::message::Header;

/// Ignores a call whose method the model does not know.
#[derive(Debug)]
pub struct CallRecorder<'a> {
    /// Name of the method, without its service.
    name: &'a str,
    /// ID of the request, until its last response.
    id: Option<u64>,
    /// Messages of a RangeStream so far. Decoding them together merges them, as its clients do.
    parts: Vec<u8>,
    watches: WatchRecorder,
}

impl<'a> CallRecorder<'a> {
    /// `method` is a path such as `/etcdserverpb.KV/Range`.
    pub fn new(method: &'a str) -> CallRecorder<'a> {
        let name = method.rsplit_once('/').map_or(method, |(_, name)| name);
        CallRecorder { name, id: None, parts: Vec::new(), watches: WatchRecorder::default() }
    }

    /// Must be called right before the request is sent.
    pub fn request(&mut self, message: &[u8], sink: &mut dyn Sink) {
        match self.name {
            "Watch" => self.watches.request(Message::decode(message).unwrap_or_default(), sink),
            name => self.id = requests::convert(name, message).map(|it| sink.request(it)),
        }
    }

    pub fn response(&mut self, message: &[u8], sink: &mut dyn Sink) {
        match self.name {
            "Watch" => self.watches.response(Message::decode(message).unwrap_or_default(), sink),
            "RangeStream" => self.parts.extend(message),
            "Observe" => self.record(message, sink),
            _ => {
                self.record(message, sink);
                self.id = None;
            }
        }
    }

    /// Records that the server has ended the stream without an error.
    pub fn end(&mut self, sink: &mut dyn Sink) {
        if self.name == "RangeStream" {
            self.record(&self.parts, sink);
        }
        self.id = None;
    }

    pub fn failure(&mut self, text: String, may_take_effect: bool, sink: &mut dyn Sink) {
        let response = responses::failure(text, may_take_effect);
        for id in self.id.take().into_iter().chain(self.watches.open_requests()) {
            sink.response(id, Header::default(), response.clone());
        }
    }

    fn record(&self, message: &[u8], sink: &mut dyn Sink) {
        if let Some(id) = self.id
            && let Some((header, response)) = responses::convert(self.name, message)
        {
            sink.response(id, header, response);
        }
    }
}
