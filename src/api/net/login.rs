//! Name and password with which a client logs in, and the token that it got.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Mutex;

/// Token that a client sends while authentication is disabled. Nodes ignore it until then and
/// refuse it afterwards, so the client never acts as the user that its certificate names.
pub const PLACEHOLDER_TOKEN: Bytes = Bytes::from_static(b"none");

/// Credentials of a user. Clients log in before their first request, and again when the token is
/// refused. Clones share the token.
#[derive(Clone)]
pub struct Login(Arc<LoginState>);

struct LoginState {
    user: String,
    password: String,
    /// Locked during a login, so that a thousand waiting calls cause only one.
    tokens: Mutex<Tokens>,
}

#[derive(Default)]
struct Tokens {
    newest: Option<Bytes>,
    /// Token that each server has issued, by its address.
    issued: BTreeMap<String, Bytes>,
}

impl Login {
    /// Creates a login. Only a request checks the password.
    pub fn new(user: impl Into<String>, password: impl Into<String>) -> Login {
        let (user, password) = (user.into(), password.into());
        Login(Arc::new(LoginState { user, password, tokens: Mutex::default() }))
    }

    /// Returns the user's name.
    pub fn user(&self) -> &str {
        &self.0.user
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("user", &self.user()).finish_non_exhaustive()
    }
}

#[doc(hidden)]
impl Login {
    pub fn password(&self) -> &str {
        &self.0.password
    }

    /// Returns the token, after running `log_in` if there is none.
    pub async fn token_or_log_in<E>(
        &self,
        log_in: impl AsyncFnOnce() -> Result<Bytes, E>,
    ) -> Result<Bytes, E> {
        let mut tokens = self.0.tokens.lock().await;
        match &tokens.newest {
            Some(token) => Ok(token.clone()),
            // Boxed, because every call contains this future and few run it.
            None => Ok(tokens.newest.insert(Box::pin(log_in()).await?).clone()),
        }
    }

    /// Like [`Login::token_or_log_in`], but prefers the token that `server` itself has issued.
    ///
    /// Members of etcd 3.4 and 3.5 refuse each other's tokens. With a single token, calls to both
    /// would replace it in turn, and do little else than log in.
    pub async fn token_for_server<E>(
        &self,
        server: &str,
        log_in: impl AsyncFnOnce() -> Result<Bytes, E>,
    ) -> Result<Bytes, E> {
        let mut tokens = self.0.tokens.lock().await;
        if let Some(token) = tokens.issued.get(server).or(tokens.newest.as_ref()) {
            return Ok(token.clone());
        }
        let token = Box::pin(log_in()).await?;
        tokens.issued.insert(server.to_owned(), token.clone());
        Ok(tokens.newest.insert(token).clone())
    }

    /// Drops a token that a node refused, unless another call has replaced it.
    pub async fn forget_token(&self, refused: &Bytes) {
        self.0.tokens.lock().await.newest.take_if(|token| token == refused);
    }

    /// Like [`Login::forget_token`], for a token from [`Login::token_for_server`]. If another
    /// server has issued the token, it remains in use there.
    pub async fn forget_token_for_server(&self, server: &str, refused: &Bytes) {
        let mut tokens = self.0.tokens.lock().await;
        tokens.newest.take_if(|token| token == refused);
        if tokens.issued.get(server) == Some(refused) {
            tokens.issued.remove(server);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::convert::Infallible;

    use super::*;

    /// Returns the token for `server`. A new one is the server's name and the number of the login.
    async fn token(login: &Login, server: &str, logins: &Cell<u32>) -> Bytes {
        let log_in = async || {
            logins.set(logins.get() + 1);
            Ok::<_, Infallible>(format!("{server}{}", logins.get()).into())
        };
        let Ok(token) = login.token_for_server(server, log_in).await;
        token
    }

    #[tokio::test]
    async fn servers_that_refuse_each_others_tokens_need_one_login_each() {
        let (login, logins) = (Login::new("root", "secret"), Cell::new(0));
        assert_eq!(token(&login, "a", &logins).await, "a1");
        let foreign = token(&login, "b", &logins).await;
        assert_eq!(foreign, "a1", "a server without a leader could not issue a token");
        login.forget_token_for_server("b", &foreign).await;
        for _ in 0..2 {
            assert_eq!(token(&login, "b", &logins).await, "b2");
            assert_eq!(token(&login, "a", &logins).await, "a1");
        }
    }

    #[tokio::test]
    async fn a_late_refusal_keeps_the_renewed_token() {
        let (login, logins) = (Login::new("root", "secret"), Cell::new(0));
        let expired = token(&login, "a", &logins).await;
        for _ in 0..2 {
            login.forget_token_for_server("a", &expired).await;
            assert_eq!(token(&login, "a", &logins).await, "a2");
        }
    }
}
