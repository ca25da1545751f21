//! Records of requests and events.

use std::rc::Rc;

use http::StatusCode;

use super::request::ApiRequest;
use crate::relay::client::Connection;
use crate::relay::faults::Claim;
use kvraft_chaos::client::{Method, Verb};
use kvraft_control::call_record::{CallRecord, recorded_text, unix_micros};

/// Record that is written when it is dropped, so also when the client gives up.
pub struct OpenRecord {
    connection: Rc<Connection>,
    pub call: CallRecord,
}

impl OpenRecord {
    pub fn new(connection: &Rc<Connection>, method: Method, request: &ApiRequest) -> OpenRecord {
        let call = CallRecord {
            client: connection.client.name.clone(),
            node: connection.node.0,
            method,
            began_micros: unix_micros(),
            is_write: request.verb.is_write(),
            is_deletion: matches!(request.verb, Verb::Delete | Verb::DeleteCollection),
            range_end: recorded_text(request.range_end().as_bytes()),
            ..CallRecord::default()
        };
        let mut record = OpenRecord { connection: connection.clone(), call };
        record.set_key(&request.key);
        record
    }

    pub fn set_key(&mut self, key: &str) {
        self.call.keys = vec![recorded_text(key.as_bytes())];
    }

    pub fn set_status(&mut self, status: StatusCode) {
        self.call.status = Some(status.as_u16());
        let is_error = status.is_client_error() || status.is_server_error();
        self.call.error = is_error.then(|| status.to_string());
    }

    pub fn fire(&mut self, claim: &mut Claim) {
        claim.fire();
        self.call.fault = Some(claim.active.fault.id);
    }
}

impl Drop for OpenRecord {
    fn drop(&mut self) {
        let mut call = std::mem::take(&mut self.call);
        if let Some(cut) = self.connection.response_cut() {
            call.fault = Some(cut);
            call.is_lost = true;
        }
        let recorder = &self.connection.client.shared.recorder;
        if recorder.is_on() {
            recorder.write(call);
        }
    }
}
