//! Control of a node on another machine, where no supervisor runs.

use std::time::Duration;

use super::client::{NodeClient, SHORT_TIMEOUT, refused};
use super::error::{ControlError, STATUS_PROVES_NOTHING, text};
use super::refusal::ControlRefusal;
use kvraft_kv::protocol::Response;
use kvraft_net::login::Login;
use kvraft_rpc::client_messages::read_response;
use kvraft_rpc::{Connection, Limits, Socket};
use kvraft_schema::client_capnp::{Denial, client};
use kvraft_types::NodeId;

/// Addresses of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberAddress {
    pub node: NodeId,
    /// Address for peers, as in the log.
    pub peer: String,
    /// URL for clients; empty until the member has announced it.
    pub client_url: String,
}

impl NodeClient {
    /// Uses a connection that leads to a control socket. `who` names the node in errors.
    pub fn over_control_socket(who: String, socket: Socket) -> NodeClient {
        NodeClient::over(who, Connection::open(socket, Limits::default()))
    }

    /// Uses a connection to a node's port for clients, where only a part of the calls is allowed.
    /// Has no timeout of its own.
    pub async fn over_client_port(
        who: String,
        socket: Socket,
        login: Option<&Login>,
    ) -> Result<NodeClient, ControlError> {
        let (client, connection) = Connection::open::<client::Client>(socket, Limits::default());
        let admin = async {
            let mut request = client.admin_request();
            if let Some(login) = login {
                request.get().set_token(&log_in(&client, login).await?);
            }
            request.send().promise.await?.get()?.get_node()
        };
        let why = match admin.await {
            Ok(node) => return Ok(NodeClient::over(who, (node, connection))),
            Err(error) if error.extra.ends_with(STATUS_PROVES_NOTHING) => {
                return Err(ControlError::MayLie);
            }
            Err(error) if error.extra.is_empty() => error.to_string(),
            Err(error) => error.extra.replace("remote exception: ", ""),
        };
        Err(ControlError::Refused(ControlRefusal::of_exception(why)))
    }

    /// Returns the members of the node's latest configuration.
    pub async fn members(&self) -> Result<Vec<MemberAddress>, ControlError> {
        let request = self.client().members_request();
        let response = self.call(SHORT_TIMEOUT, request.send().promise).await?;
        let list = response.get().and_then(|it| it.get_members());
        let members = list.map_err(ControlError::malformed("members"))?.iter().map(|member| {
            Ok(MemberAddress {
                node: NodeId(member.get_node()),
                peer: text("peer", member.get_peer())?,
                client_url: text("clientUrl", member.get_client_url())?,
            })
        });
        members.collect()
    }

    /// Makes a standalone node enforce and save `table`, the text of `faults.json`, and keep
    /// `ledger` for [`NodeClient::saved_faults`]. The times in both refer to this machine's clock.
    pub async fn save_faults(
        &self,
        table: &str,
        ledger: &str,
        deadline: Duration,
    ) -> Result<(), ControlError> {
        let mut request = self.client().save_faults_request();
        request.get().set_table(table);
        request.get().set_ledger(ledger);
        request.get().set_now_millis(kvraft_config::steady_clock::steady_millis());
        let response = self.call(deadline, request.send().promise).await?;
        refused(response.get().map_err(ControlError::malformed("saveFaults"))?.get_refused())
    }

    /// Returns the last saved ledger, which may be empty, and the current time on its clock.
    pub async fn saved_faults(&self) -> Result<(String, u64), ControlError> {
        let request = self.client().saved_faults_request();
        let response = self.call(SHORT_TIMEOUT, request.send().promise).await?;
        let answer = response.get().map_err(ControlError::malformed("savedFaults"))?;
        Ok((text("ledger", answer.get_ledger())?, answer.get_now_millis()))
    }
}

/// Returns a token, which is empty if authentication is disabled.
async fn log_in(client: &client::Client, login: &Login) -> capnp::Result<Vec<u8>> {
    let mut request = client.authenticate_request();
    request.get().set_user(login.user());
    request.get().set_password(login.password());
    request.get().set_timeout_millis(SHORT_TIMEOUT.as_millis() as u32);
    let answer = request.send().promise.await?;
    match read_response(answer.get()?.get_response()?) {
        _ if answer.get()?.get_denial() == Ok(Denial::NotEnabled) => Ok(Vec::new()),
        Ok(Response::Answer(token)) => Ok(token.to_vec()),
        Ok(Response::Refused { message, .. } | Response::Unknown(message)) => {
            Err(capnp::Error::failed(format!("cannot log in: {message}")))
        }
        _ => Err(capnp::Error::failed("the answer to the login is malformed".to_owned())),
    }
}
