//! The fault that ends the tokens of a client.
//!
//! # The problem
//!
//! etcd forgets its simple tokens when it restarts, and every token expires. A client that logs in
//! only once then fails for ever. No request ends a single token, and the refusal differs from one
//! call and version to the next.
//!
//! # The rule
//!
//! The relay replaces an ended token by one that no node has issued, so the refusal is the node's
//! own. A node checks the token of some streams only when they begin, so the fault also resets the
//! client's connections, as the restart would.
//!
//! A token stays ended after its fault, until a login returns it again. Two JWTs of the same second
//! can be equal.

use std::rc::Rc;

use http::HeaderValue;
use http::request::Parts as Head;

use crate::relay::client::{Client, Connection};
use crate::relay::known_tokens::is_denial;
use crate::relay::upstream::token;
use kvraft_chaos::FaultId;
use kvraft_chaos::client::{ClientFaultKind, Method};
use kvraft_control::call_record::CallRecord;
use kvraft_net::login::PLACEHOLDER_TOKEN;
use kvraft_types::NodeId;

/// Replacement of an ended token. It has the form of no real one, so a node refuses it at once.
const UNKNOWN_TOKEN: &[u8] = b"ended";

/// Headers of gRPC and of the gateway that may carry a token.
const HEADERS: [&str; 4] =
    ["token", "authorization", "grpc-metadata-token", "grpc-metadata-authorization"];

/// Header that carries a token if it begins with [`BEARER`]. A browser has no other way.
const SOCKET_HEADER: &str = "sec-websocket-protocol";

const BEARER: &[u8] = b"Bearer";

/// Token that a request carried before the relay changed it. It is an extension of the request.
#[derive(Clone, Default)]
pub struct Presented {
    pub token: Option<HeaderValue>,
    /// Fault that has ended the token.
    pub ended_by: Option<FaultId>,
}

impl Presented {
    pub fn of(head: &Head) -> Presented {
        head.extensions.get().cloned().unwrap_or_default()
    }

    /// Returns the fault that is to blame if the node has answered with `error`.
    pub fn cause_of(&self, error: &str) -> Option<FaultId> {
        self.ended_by.filter(|_| is_denial(error))
    }

    /// Returns the record of a stream or watch, if the node has refused it for its ended token.
    pub fn refusal(
        &self,
        connection: &Connection,
        method: &Method,
        error: &str,
    ) -> Option<CallRecord> {
        let fault = self.cause_of(error)?;
        let record = connection.new_record(method)?;
        Some(CallRecord { fault: Some(fault), error: Some(error.to_owned()), ..record })
    }
}

/// Replaces the ended tokens of a request, and adds [`Presented`] to it.
///
/// A fault that waits for a token fires here, and not at the login. The reset would otherwise lose
/// the login's response, and the client would never hold the token that has ended.
pub fn examine(connection: &Connection, head: &mut Head) {
    // The request of a WebSocket was examined at its handshake.
    if head.extensions.get::<Presented>().is_some() {
        return;
    }
    let client = &connection.client;
    let mut presented = Presented { token: token(&head.headers), ended_by: None };
    for (name, value) in &mut head.headers {
        let Some((scheme, token)) = split_token(name.as_str(), value.as_bytes()) else { continue };
        let hash = client.tokens.remember(token);
        if client.tokens.fault_of(hash).is_none() {
            end_if_due(client);
        }
        if let Some(fault) = client.tokens.fault_of(hash)
            && let Ok(replacement) = HeaderValue::from_bytes(&[scheme, UNKNOWN_TOKEN].concat())
        {
            *value = replacement;
            presented.ended_by = Some(fault);
        }
    }
    head.extensions.insert(presented);
}

/// Returns what precedes the token in a header, and the token.
fn split_token<'v>(name: &str, value: &'v [u8]) -> Option<(&'v [u8], &'v [u8])> {
    let after_bearer = value.strip_prefix(BEARER).filter(|rest| !separators(rest).is_empty());
    let start = match after_bearer {
        Some(rest) if HEADERS.contains(&name) || name == SOCKET_HEADER => {
            BEARER.len() + separators(rest).len()
        }
        None if HEADERS.contains(&name) => 0,
        _ => return None,
    };
    let (scheme, token) = value.split_at(start);
    (!token.is_empty() && PLACEHOLDER_TOKEN != token).then_some((scheme, token))
}

/// Returns the commas and spaces with which `text` begins.
fn separators(text: &[u8]) -> &[u8] {
    &text[..text.iter().take_while(|byte| b", ".contains(byte)).count()]
}

/// Ends the tokens that the client already has when a fault begins.
pub async fn end_at_faults(client: Rc<Client>) {
    let mut changes = client.faults.changes.subscribe();
    loop {
        end_if_due(&client);
        if changes.changed().await.is_err() {
            return;
        }
    }
}

fn end_if_due(client: &Client) {
    // This fault cannot be limited to nodes, so any node finds it.
    let claim = client.faults.claim(NodeId(0), |spec| spec.kind == ClientFaultKind::ExpireToken);
    let Some(mut claim) = claim else { return };
    if client.tokens.has_valid() {
        claim.fire();
        client.tokens.end_all(claim.active.fault.id);
        client.reset_connections();
    } else {
        claim.active.note.replace(Some("the client has no token".to_owned()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_found_in_each_header_that_a_node_reads() {
        for (name, value, expected) in [
            ("token", "abc.7", Some(("", "abc.7"))),
            ("token", "Bearers.7", Some(("", "Bearers.7"))),
            ("authorization", "Bearer abc.7", Some(("Bearer ", "abc.7"))),
            ("grpc-metadata-token", "abc.7", Some(("", "abc.7"))),
            (SOCKET_HEADER, "Bearer, abc.7", Some(("Bearer, ", "abc.7"))),
            (SOCKET_HEADER, "chat", None),
            ("user-agent", "Bearer abc.7", None),
            ("token", "", None),
            ("token", "none", None),
        ] {
            let expected = expected.map(|(scheme, token)| (scheme.as_bytes(), token.as_bytes()));
            assert_eq!(split_token(name, value.as_bytes()), expected, "{name}: {value}");
        }
    }
}
