//! Writes and reads of one key through a chosen node.
//!
//! The console's token gives no right to any key: on a cluster with users, each request carries the
//! name and password of one. The console keeps nothing. It returns the login's token to the page,
//! because a new login needs a quorum, and a stale read in the minority must work without one.

use bytes::Bytes;
use hyper::{Response, StatusCode};
use serde::{Deserialize, Serialize};

use super::Backend;
use super::node_client::{self, token_of, with_token};
use super::response::json;
use crate::store_client::StoreClient;
use kvraft_client::{ClientError, Consistency, KeyValue, Operation, Query, Revision};
use kvraft_host::observe::RouteBody;
use kvraft_kv::auth::AuthError;
use kvraft_net::login::Login;
use kvraft_text::is_terminal_control;
use kvraft_types::NodeId;

/// Maximum number of bytes of a value that the page gets.
const MAX_SHOWN_BYTES: usize = 1024;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PutRequest {
    node: NodeId,
    key: String,
    value: String,
    login: Option<UserLogin>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GetRequest {
    node: NodeId,
    key: String,
    #[serde(default)]
    stale: bool,
    login: Option<UserLogin>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct UserLogin {
    user: String,
    password: String,
    /// Token from an earlier response.
    token: Option<String>,
}

#[derive(Serialize)]
struct DataResponse {
    #[serde(flatten)]
    outcome: Outcome,
    /// Token of the user's login, in hexadecimal.
    token: Option<String>,
}

#[derive(Debug, PartialEq, Serialize)]
#[serde(tag = "outcome", rename_all = "kebab-case")]
enum Outcome {
    Written {
        revision: Revision,
    },
    /// `value` is `None` if the key does not exist at the store's `revision`.
    Read {
        revision: Revision,
        value: Option<ShownValue>,
    },
    #[serde(untagged)]
    Failed(Failure),
}

#[derive(Debug, PartialEq, Serialize)]
#[serde(tag = "outcome", rename_all = "kebab-case")]
pub(super) enum Failure {
    /// The request certainly had no effect.
    Refused { reason: String, needs_login: bool },
    /// The write may or may not take effect, now or later.
    Unknown { reason: String },
}

/// Beginning of a value.
#[derive(Debug, PartialEq, Serialize)]
struct ShownValue {
    text: String,
    /// True if the value is not printable, so that `text` is in hexadecimal.
    is_hex: bool,
    /// True if `text` lacks the end of the value.
    is_cut: bool,
    /// Size of the whole value.
    bytes: usize,
}

pub async fn put(supervisor: &dyn Backend, request: PutRequest) -> Response<RouteBody> {
    let PutRequest { node, key, value, login } = request;
    through_node(supervisor, node, login, async move |client| {
        let written = client.write(Operation::Put { key: key.into(), value: value.into() }).await?;
        Ok(Outcome::Written { revision: written.revision })
    })
    .await
}

pub async fn get(supervisor: &dyn Backend, request: GetRequest) -> Response<RouteBody> {
    let GetRequest { node, key, stale, login } = request;
    let consistency = if stale { Consistency::Stale } else { Consistency::Linearizable };
    through_node(supervisor, node, login, async move |client| {
        let (answer, _) = client.query(&Query::Get { key: key.into() }, consistency).await?;
        let value = answer.items.first().map(|KeyValue { value, .. }| ShownValue::of(value));
        Ok(Outcome::Read { revision: answer.revision, value })
    })
    .await
}

/// Makes `call` with a client of `node`, and responds with its outcome.
async fn through_node(
    supervisor: &dyn Backend,
    node: NodeId,
    user: Option<UserLogin>,
    call: impl AsyncFnOnce(StoreClient) -> Result<Outcome, ClientError>,
) -> Response<RouteBody> {
    let login = match user {
        Some(user) => Some(user.into_login().await),
        None => None,
    };
    let result = match node_client::connect(supervisor, node, login.clone()).await {
        Ok(client) => call(client).await.map_err(|error| failure(error, login.is_some())),
        Err(error) => Err(Failure::refused(error.to_string())),
    };
    let outcome = result.unwrap_or_else(Outcome::Failed);
    let token = match &login {
        Some(login) => token_of(login).await.map(hex::encode),
        None => None,
    };
    json(StatusCode::OK, &DataResponse { outcome, token })
}

pub(super) fn failure(error: ClientError, has_login: bool) -> Failure {
    use AuthError::{InvalidToken, LoginFailed, NoUser};
    let needs_login = matches!(error.auth_error(), Some(NoUser | InvalidToken | LoginFailed));
    match error {
        ClientError::Unknown(details) => Failure::Unknown { reason: details.last.message },
        ClientError::NoQuorum(details) | ClientError::NotProposed(details) => {
            Failure::refused(details.last.message)
        }
        ClientError::Refused(_) if needs_login && !has_login => {
            let reason = "this cluster has users: enter a name and a password".to_owned();
            Failure::Refused { reason, needs_login }
        }
        ClientError::Refused(why) => Failure::Refused { reason: why.message, needs_login },
        other => Failure::refused(other.brief()),
    }
}

impl Failure {
    fn refused(reason: String) -> Failure {
        Failure::Refused { reason, needs_login: false }
    }
}

impl UserLogin {
    pub(super) async fn into_login(self) -> Login {
        let login = Login::new(self.user, self.password);
        match self.token.and_then(|token| hex::decode(token).ok()) {
            Some(token) => with_token(login, Bytes::from(token)).await,
            None => login,
        }
    }
}

impl ShownValue {
    fn of(value: &[u8]) -> ShownValue {
        let start = &value[..value.len().min(MAX_SHOWN_BYTES)];
        let is_hidden = |c: char| is_terminal_control(c) && !matches!(c, '\n' | '\t');
        let is_text = str::from_utf8(value).is_ok_and(|text| !text.contains(is_hidden));
        let text = match start.utf8_chunks().next() {
            // The cut may be inside a character.
            Some(chunk) if is_text => chunk.valid().to_owned(),
            _ => hex::encode(start),
        };
        ShownValue { text, is_hex: !is_text, is_cut: start.len() < value.len(), bytes: value.len() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_value_is_cut_between_characters() {
        let shown = ShownValue::of("€".repeat(1000).as_bytes());
        let text = "€".repeat(MAX_SHOWN_BYTES / 3);
        assert_eq!(shown, ShownValue { text, is_hex: false, is_cut: true, bytes: 3000 });
    }

    #[test]
    fn only_printable_values_are_shown_as_text() {
        assert_eq!(ShownValue::of(b"a\nb").text, "a\nb");
        assert_eq!(ShownValue::of(b"").text, "");
        assert_eq!(ShownValue::of(b"\xff").text, "ff");
        assert_eq!(ShownValue::of(b"a\0").text, "6100");
    }
}
