//! Rotation of a client's token, as the kubelet does it for a pod.
//!
//! 1. The client's files get a new token.
//! 2. For a while, both tokens are valid.
//! 3. The old one expires. The relay replaces it by one that the server does not know, so the 401
//!    is the server's own. Open connections and watches continue, as they do in Kubernetes.

use std::rc::Rc;
use std::time::Duration;

use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue};
use tokio::task::spawn_local;
use tokio::time::timeout;

use crate::kube_apiserver::{TOKEN_OVERLAP, Token};
use crate::relay::client::Client;
use crate::relay::faults::Claim;
use kvraft_chaos::FaultId;
use kvraft_chaos::client::ClientFaultKind;
use kvraft_config::steady_clock::steady_millis;
use kvraft_control::relay::API_SERVER;

const SCHEME: &str = "Bearer ";

/// Replaces the request's token by the one that the server knows. If it has expired, returns the
/// fault that is to blame.
pub fn translate(client: &Rc<Client>, headers: &mut HeaderMap) -> Option<FaultId> {
    let header = headers.get_mut(AUTHORIZATION)?;
    let token = Token::parse(header.to_str().ok()?.strip_prefix(SCHEME)?);
    let rotation = client.faults.claim(API_SERVER, |it| it.kind == ClientFaultKind::ExpireToken);
    if let Some(claim) = rotation {
        rotate(client.clone(), claim);
    }
    let newest = client.kubernetes.expired_token.borrow();
    let expired = newest.as_ref().filter(|(newest, _)| token.is_no_newer_than(newest));
    let secret = if expired.is_some() { "expired" } else { &token.secret };
    *header = HeaderValue::try_from(format!("{SCHEME}{secret}")).ok()?;
    header.set_sensitive(true);
    expired.map(|(_, fault)| *fault)
}

fn rotate(client: Rc<Client>, mut claim: Claim) {
    let old = match client.shared.api_server.files.rotate_token(&client.name) {
        Ok(old) => old,
        Err(error) => return claim.active.give_up(format!("cannot write a new token: {error}")),
    };
    claim.fire();
    spawn_local(async move {
        if has_expired(&claim, TOKEN_OVERLAP).await {
            let mut newest = client.kubernetes.expired_token.borrow_mut();
            if !newest.as_ref().is_some_and(|(newest, _)| old.is_no_newer_than(newest)) {
                *newest = Some((old, claim.active.fault.id));
            }
        }
    });
}

/// Waits for the end of the overlap, which a fault with a duration can shorten. Returns false if
/// the fault was healed before, because the client has then had no chance to read the new token.
async fn has_expired(claim: &Claim, overlap: Duration) -> bool {
    timeout(overlap, claim.active.until_off()).await.is_err()
        || claim.active.fault.until_millis.is_some_and(|until| until <= steady_millis())
}
