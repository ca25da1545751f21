//! Calls on behalf of a user: the client logs in first, and again when its token is refused.

use bytes::Bytes;
use futures::future::LocalBoxFuture;

use super::{Attempts, ClientError, Denied, EndpointChoice, Message, Reply};
use crate::Client;
use kvraft_kv::protocol::{Request, Response};
use kvraft_net::login::{Login, PLACEHOLDER_TOKEN};
use kvraft_schema::client_capnp::Denial;

impl Client {
    /// Makes all further calls of this client and its clones act as a user. Call it before the
    /// first write, because a session belongs to one user.
    pub fn set_login(&self, login: Option<Login>) {
        *self.inner.login.borrow_mut() = login;
    }

    /// The box makes this crate compile the call. A plain `async fn` is compiled again in each
    /// crate that awaits it, and the quick build does not optimise those crates.
    pub(crate) fn execute<'a>(
        &'a self,
        request: &'a Request,
        choice: EndpointChoice,
        attempts: &'a mut Attempts,
    ) -> LocalBoxFuture<'a, Result<Reply, ClientError>> {
        Box::pin(self.execute_as_user(request, choice, attempts))
    }

    async fn execute_as_user(
        &self,
        request: &Request,
        choice: EndpointChoice,
        attempts: &mut Attempts,
    ) -> Result<Reply, ClientError> {
        let login = self.inner.login.borrow().clone();
        let mut may_log_in_again = true;
        loop {
            let token = match &login {
                Some(login) => {
                    login.token_or_log_in(async || self.log_in(login, attempts).await).await
                }
                None => Ok(Bytes::new()),
            };
            let token = token.map_err(|error| self.unless_in_doubt(error, attempts))?;
            let Denied { denial, cause } =
                match self.send(Message::Request(request, &token), choice, attempts).await? {
                    Ok(reply) => return Ok(reply),
                    Err(denied) => denied,
                };
            match (denial, &login) {
                // The session gives every attempt this answer, so an earlier one had no effect.
                (Denial::Denied, _) => return Err(ClientError::Refused(cause)),
                (_, Some(login)) if std::mem::take(&mut may_log_in_again) => {
                    login.forget_token(&token).await;
                }
                _ => return Err(self.unless_in_doubt(ClientError::Refused(cause), attempts)),
            }
        }
    }

    /// Returns a new token, within the time that `call` has left.
    async fn log_in(&self, login: &Login, call: &Attempts) -> Result<Bytes, ClientError> {
        let mut attempts = Attempts { started_at: call.started_at, ..Attempts::new(false) };
        let sent = self.send(Message::Login(login), EndpointChoice::Leader, &mut attempts).await;
        match sent? {
            Ok(Reply { response: Response::Answer(token), .. }) => Ok(token),
            Ok(_) => Err(ClientError::Refused("the node sent an unexpected response".into())),
            Err(Denied { denial: Denial::NotEnabled, .. }) => Ok(PLACEHOLDER_TOKEN),
            Err(Denied { cause, .. }) => Err(ClientError::Refused(cause)),
        }
    }

    async fn send(
        &self,
        message: Message<'_>,
        choice: EndpointChoice,
        attempts: &mut Attempts,
    ) -> Result<Result<Reply, Denied>, ClientError> {
        super::execute(&self.inner.pool, &self.inner.options, message, choice, attempts).await
    }

    /// Returns an error without effect only if no earlier attempt may have had one.
    fn unless_in_doubt(&self, error: ClientError, attempts: &Attempts) -> ClientError {
        match error {
            error if !attempts.ambiguous => error,
            ClientError::Refused(why) => attempts.in_doubt(&self.inner.pool, why),
            _ => attempts.give_up(&self.inner.pool),
        }
    }
}
